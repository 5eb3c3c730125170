"""Keeps the count and the sum of each block of entries, so that a fingerprint reads few rows."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence

from kukuri_sidecar.node.storage.database import Values
from kukuri_sidecar.node.storage.sqlite_library import Connection
from kukuri_sidecar.proto.history.store import END
from kukuri_sidecar.wire.reconcile import (
    MAX_LISTED,
    MAX_PARTS,
    POSITION_BYTES,
    SUM_MODULUS,
    bound_between,
    term_of,
)

BLOCK_ROWS = 512  # A larger block is split into blocks of half this size.

Query = Callable[[str, Sequence[object]], list[Values]]

_POSITIONS = (
    "SELECT position FROM entries WHERE kind = ? AND position >= ? AND position < ? ORDER BY position"
)
# One row for all, as each further one would hand the interpreter's lock to another thread and back.
_JOINED = (
    "SELECT group_concat(hex(position), ' ') FROM entries WHERE kind = ? AND position >= ? AND position < ?"
)
_BLOCK_AT = "SELECT start, count, sum FROM blocks WHERE kind = ? AND start <= ? ORDER BY start DESC LIMIT 1"
_BLOCKS_IN = "SELECT start, count, sum FROM blocks WHERE kind = ? AND start > ? AND start < ? ORDER BY start"
_NEXT_START = "SELECT min(start) FROM blocks WHERE kind = ? AND start > ?"
_LATER_BLOCKS = "SELECT min(start), total(count) FROM blocks WHERE kind = ? AND start > ?"
_COUNT = "SELECT count(*) FROM entries WHERE kind = ? AND position >= ? AND position < ?"
_NTH_LAST = "SELECT position FROM entries WHERE kind = ? ORDER BY position DESC LIMIT 1 OFFSET ?"


def update_blocks(sql: Connection, changes: list[tuple[int, bytes, int]]) -> None:
    """Follow the rows that were inserted or deleted: (kind, position, 1 or -1)."""
    changes.sort()
    index = 0
    while index < len(changes):
        kind, first, _ = changes[index]
        start, count, raw = sql.execute(_BLOCK_AT, (kind, first)).fetchone() or (b"", 0, b"")
        end, total = sql.execute(_NEXT_START, (kind, start)).fetchone()[0] or END, int.from_bytes(raw)
        own = changes[index : bisect_left(changes, (kind, end), index + 1)]
        index += len(own)
        if end == END and count >= BLOCK_ROWS // 2 and (bound := _bound_before_appended(sql, own)):
            start, count, total = bound, 0, 0  # A new block spares the split, which hashes each row again.
        count += sum([sign for _, _, sign in own])
        if count > BLOCK_ROWS:
            joined = sql.execute(_JOINED, (kind, start, end)).fetchone()[0] or ""
            blocks = _halves(start, sorted(map(bytes.fromhex, joined.split())))
        elif count > 0:
            blocks = [(start, count, total + sum([sign * term_of(position) for _, position, sign in own]))]
        else:
            blocks = []
        if not blocks:
            sql.execute("DELETE FROM blocks WHERE kind = ? AND start = ?", (kind, start))
        rows = [(kind, low, size, (one % SUM_MODULUS).to_bytes(32)) for low, size, one in blocks]
        sql.executemany("REPLACE INTO blocks VALUES (?, ?, ?, ?)", rows)


def sums(query: Query, kind: int, bounds: Sequence[bytes], unsaved: list[bytes]) -> list[tuple[int, int]]:
    """Return (count, sum) for the range between each two of the ascending ``bounds``."""
    low, high = bounds[0], bounds[-1]
    counts, totals = [0] * (len(bounds) - 1), [0] * (len(bounds) - 1)
    loose = unsaved[:]
    blocks = query(_BLOCK_AT, (kind, low)) + query(_BLOCKS_IN, (kind, low, high))
    for (start, count, raw), (end, *_) in zip(blocks, [*blocks[1:], (END,)], strict=False):
        part = bisect_right(bounds, start) - 1
        if 0 <= part < len(counts) and end <= bounds[part + 1]:
            counts[part] += count
            totals[part] += int.from_bytes(raw)
        else:
            loose += (row[0] for row in query(_POSITIONS, (kind, max(start, low), min(end, high))))
    for position in loose:
        part = bisect_right(bounds, position) - 1
        counts[part] += 1
        totals[part] += term_of(position)
    return list(zip(counts, totals, strict=True))


def count_from(query: Query, kind: int, low: bytes) -> int:
    """Return the number of saved entries from ``low`` on. Only the first block's rows are counted."""
    for end, later in query(_LATER_BLOCKS, (kind, low)):
        return int(later + sum(count for (count,) in query(_COUNT, (kind, low, end or END))))
    return 0  # A read that fails gives no row.


def split(query: Query, kind: int, low: bytes, high: bytes, unsaved: list[bytes]) -> list[bytes]:
    """Return bounds inside a range. With several blocks these are their starts, which need no rows."""
    starts = [row[0] for row in query(_BLOCKS_IN, (kind, low, high))]
    if len(starts) >= 3:
        return list(dict.fromkeys(starts[part * len(starts) // MAX_PARTS] for part in range(1, MAX_PARTS)))
    positions = sorted({*unsaved, *(row[0] for row in query(_POSITIONS, (kind, low, high)))})
    cuts = dict.fromkeys(part * len(positions) // MAX_PARTS for part in range(1, MAX_PARTS))
    return [bound_between(positions[cut - 1], positions[cut]) for cut in cuts if cut]


def split_by_content(query: Query, kind: int, low: bytes, high: bytes) -> list[bytes]:
    """Return bounds that depend only on the saved entries of the range, and mostly stay as it grows."""
    most = MAX_PARTS * MAX_LISTED
    positions = [row[0] for row in query(f"{_POSITIONS} LIMIT ?", (kind, low, high, most + 1))]
    if len(positions) <= most:
        parts = max(2, -(-len(positions) // MAX_LISTED))
        cuts = dict.fromkeys(part * len(positions) // parts for part in range(1, parts))
        return [bound_between(positions[cut - 1], positions[cut]) for cut in cuts if cut]
    found = query(f"{_POSITIONS} DESC LIMIT 1", (kind, low, high))
    first, last = (
        int.from_bytes(positions[0]),
        int.from_bytes(max(positions[-1], *(one for (one,) in found), b"")),
    )
    shift = ((first ^ last).bit_length() - 1) // 4 * 4  # to the first hex digit that differs
    digits = range((first >> shift) + 1, (last >> shift) + 1)
    return [(one << shift).to_bytes(POSITION_BYTES).rstrip(b"\0") for one in digits]


def _bound_before_appended(sql: Connection, changes: list[tuple[int, bytes, int]]) -> bytes | None:
    """Return where a new block can start, if the changes only add rows after all others."""
    if any(sign < 0 for _, _, sign in changes):
        return None
    kind, first, _ = changes[0]
    row = sql.execute(_NTH_LAST, (kind, len(changes))).fetchone()
    return bound_between(row[0], first) if row and row[0] < first else None


def _halves(start: bytes, positions: list[bytes]) -> list[tuple[bytes, int, int]]:
    count = max(1, len(positions) // (BLOCK_ROWS // 2))
    blocks = []
    for number in range(count):
        first, end = number * len(positions) // count, (number + 1) * len(positions) // count
        low = bound_between(positions[first - 1], positions[first]) if first else start
        blocks.append((low, end - first, sum(map(term_of, positions[first:end]))))
    return blocks
