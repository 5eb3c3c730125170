"""History files of version 1, and spare files, which have the same table.

Every function blocks: call it in a thread.
"""

from __future__ import annotations

import stat
from collections.abc import Iterable
from contextlib import closing, suppress
from pathlib import Path

import msgspec
from msgspec import Struct

from kukuri_sidecar.node.storage.database import ERRORS
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.sqlite_damage import check_pages, is_damage, readable_rows
from kukuri_sidecar.node.storage.sqlite_file import uri_of
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.proto.history.limits import (
    DEFAULT_LIMITS,
    LONGEST_HOURS,
    MAX_BYTES,
    MAX_MESSAGES,
    MS_PER_HOUR,
    HistoryLimits,
)
from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.rooms.history.ledger import Totals
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.history import numbering_of, time_of
from kukuri_sidecar.wire.reconcile import Kind

# We wait only briefly for a lock, because the other topics and the shutdown wait behind us.
LOCK_WAIT_S = 0.05

_SETUP = """
PRAGMA secure_delete = ON;
CREATE TABLE IF NOT EXISTS messages (position BLOB PRIMARY KEY, envelope BLOB, checksum BLOB);
"""


class OldFile(Struct):
    """What a file holds. ``rows`` are (kind, position, envelope), newest first."""

    rows: list[tuple[int, bytes, bytes]]
    tombstones: list[bytes]
    floor_ms: int
    damage: str | None


def read(path: Path) -> OldFile:
    """Return the intact rows of a file. Raises ``ERRORS`` if it is locked or the disk fails."""
    damage, is_regular = None, stat.S_ISREG(path.lstat().st_mode)
    try:
        if not is_regular:
            raise sqlite3.DatabaseError("not a regular file")
        with closing(sqlite3.connect(path, timeout=LOCK_WAIT_S)) as database:
            check_pages(database)
            # A kill right after its creation has left a file without a table.
            has_table = database.execute("SELECT count(*) FROM sqlite_master").fetchall() != [(0,)]
            found = (
                database.execute("SELECT position, envelope, checksum FROM messages").fetchall()
                if has_table
                else []
            )
        rows = list(map(_checked, found))
    except ERRORS as exc:
        if not is_damage(exc):
            raise
        # The error's text could leak a path or a message.
        damage, rows = getattr(exc, "sqlite_errorname", type(exc).__name__), []
        for row in readable_rows(path, "messages", "rowid") if is_regular else ():
            with suppress(sqlite3.DatabaseError):
                rows.append(_checked(row))
    # A row without an envelope is a tombstone, or with the number 0 the floor.
    empty = [position for _, position, content in rows if not content]
    tombstones = [position for position in empty if numbering_of(position)[1]]
    # A sound file without a floor is from the first release with history, whose tombstones held for all.
    floors = [position for position in empty if not numbering_of(position)[1]] or (
        [] if damage else tombstones
    )
    messages = sorted((row for row in rows if row[2]), key=lambda row: row[1], reverse=True)
    return OldFile(messages, tombstones, max(map(time_of, floors), default=0), damage)


def append(profile: Profile, name: str, rows: Iterable[Row]) -> None:
    """Add rows to a spare file. Raises ``ERRORS``."""
    if not (profile.path / name).exists():
        profile.write(name, b"")  # SQLite would make the file readable by other users.
    values = [(row.position, row.content, _checksum(row.kind, row.position, row.content)) for row in rows]
    with closing(sqlite3.connect(profile.path / name, timeout=LOCK_WAIT_S)) as database, database:
        database.executescript(_SETUP)
        database.executemany("REPLACE INTO messages VALUES (?, ?, ?)", values)


def limits_to_hold(path: Path, wall_ms: int) -> HistoryLimits | None:
    """Guess the limits of a file of either version, rather too high than too low; None if unreadable."""
    columns = "count(*), sum(length(envelope)), min(position), max(position)"
    try:
        with closing(sqlite3.connect(uri_of(path, "rw"), uri=True, timeout=LOCK_WAIT_S)) as database:
            is_new = database.execute("PRAGMA user_version").fetchone()[0]
            if is_new and (size := _forever_bytes(database)):
                return HistoryLimits.forever(size)
            query = f"SELECT {columns} FROM {'entries' if is_new else 'messages'} WHERE length(envelope)"  # noqa: S608
            count, size, oldest, newest = database.execute(query).fetchone()
        # A node that stays alone can hold messages of twice its window.
        hours = count and (time_of(newest) - time_of(oldest)) // MS_PER_HOUR // 2
    except (*ERRORS, TypeError):
        return None
    least = DEFAULT_LIMITS
    if not count or (count <= least.max_messages and size <= least.max_bytes and hours < least.hours):
        return least
    return HistoryLimits(
        min(LONGEST_HOURS, max(least.hours, 2 * (wall_ms - time_of(oldest)) // MS_PER_HOUR)),
        min(MAX_MESSAGES, max(least.max_messages, 2 * count)),
        min(MAX_BYTES, max(least.max_bytes, 2 * size)),
    )


def _forever_bytes(database: sqlite3.Connection) -> int:
    return msgspec.json.decode(
        database.execute("SELECT json FROM totals").fetchone()[0], type=Totals
    ).forever_bytes


def _checksum(kind: int, position: bytes, envelope: bytes) -> bytes:
    # Only spare files hold retractions, and a ninth byte marks them.
    return content_hash(position + envelope)[:8] + (b"" if kind == Kind.MESSAGE else bytes([kind]))


def _checked(row: tuple[object, ...]) -> tuple[int, bytes, bytes]:
    """Return (kind, position, envelope), or raise DatabaseError if the checksum is wrong."""
    match row:
        case (bytes(position), bytes(envelope), bytes(checksum)):
            kind = Kind.RETRACTION if len(checksum) > 8 else Kind.MESSAGE
            if checksum == _checksum(kind, position, envelope):
                return kind, position, envelope
    raise sqlite3.DatabaseError("wrong checksum")
