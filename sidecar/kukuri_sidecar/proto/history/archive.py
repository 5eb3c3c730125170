"""Stores one topic's verified messages in timestamp order. A message's sort key is called its position."""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Iterator
from math import inf

from kukuri_sidecar.proto.history.limits import MAX_TOMBSTONES, HistoryLimits
from kukuri_sidecar.wire.history import (
    MAX_RANGES,
    HistoryRequest,
    SeqRange,
    numbering_of,
    position_at,
    time_of,
)

MS_PER_HOUR = 3_600_000
# This placeholder replaces an evicted message, so that we still recognise duplicates of that message.
TOMBSTONE = b""


class Archive:
    """Stores a topic's newest messages, up to ``limits``, and detects duplicates.

    Gossip may redeliver a message until the message is ``live_ms`` old. An evicted message therefore leaves a
    tombstone, which expires at that age.

    The newest tombstone never expires, because it marks the start of our history. We neither fetch nor store
    messages from before that point.
    """

    def __init__(self, limits: HistoryLimits, live_ms: int, rows: Iterable[tuple[bytes, bytes]] = ()) -> None:
        self.limits = limits
        self._live_ms = live_ms
        self.rows = dict(rows)  # Key: a message's sort key. Value: its signed bytes, or ``TOMBSTONE``.
        self._kept = sorted(position for position, content in self.rows.items() if content)
        self.tombstones = sorted(position for position, content in self.rows.items() if not content)
        self.size_bytes = sum(map(len, self.rows.values()))

    def __len__(self) -> int:
        return len(self._kept)

    def add(self, position: bytes, content: bytes, wall_ms: int) -> bool:
        """Store a verified message under the sort key ``position``.

        Returns False for a duplicate. Otherwise returns True, even if the message is too old to keep.
        """
        if position in self.rows:
            return False
        if self.tombstones and position < self.tombstones[-1]:
            self._bury(position)
        else:
            self.rows[position] = content
            self.size_bytes += len(content)
            insort(self._kept, position)
        self.trim(wall_ms)
        return True

    def trim(self, wall_ms: int) -> None:
        """Evict the messages and tombstones that exceed the limits."""
        kept, limits, start = self._kept, self.limits, self._window_start(wall_ms)
        # Evict future-dated messages first. They were stored while our clock was ahead, and would otherwise
        # displace current messages.
        while len(kept) > limits.max_messages and time_of(kept[-1]) > wall_ms + self._live_ms:
            self.size_bytes -= len(self.rows.pop(kept.pop()))
        while kept and (
            kept[0] < start or len(kept) > limits.max_messages or self.size_bytes > limits.max_bytes
        ):
            self.size_bytes -= len(self.rows[kept[0]])
            self._bury(kept.pop(0))
        tombstones, live_start = self.tombstones, position_at(wall_ms - self._live_ms)
        # Drop future-dated tombstones, which appear when our clock is set back. They would block all current
        # messages, because ``add`` discards any message that is older than a tombstone.
        while tombstones and time_of(tombstones[-1]) > wall_ms + self._live_ms:
            del self.rows[tombstones.pop()]
        while len(tombstones) > MAX_TOMBSTONES or (len(tombstones) > 1 and tombstones[0] < live_start):
            del self.rows[tombstones.pop(0)]

    def floor(self, wall_ms: int) -> bytes:
        """Return the retention cutoff, as a message key.

        Keys sort by timestamp. A message is new enough to store only if its key is greater than the cutoff.
        """
        oldest_if_full = self._kept[:1] if len(self._kept) >= self.limits.max_messages else []
        return max([self._window_start(wall_ms), *self.tombstones[-1:], *oldest_if_full])

    def newest_first(self, before: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        """Yield (position, signed message) pairs, newest first.

        A position is a key that sorts messages by timestamp. If ``before`` is given, yield only the messages
        before that position.
        """
        end = len(self._kept) if before is None else bisect_left(self._kept, before)
        for position in reversed(self._kept[:end]):
            yield position, self.rows[position]

    def numbered(self, source: bytes, first: int, last: int) -> Iterator[tuple[int, bytes]]:
        """Yield (seq, signed message) for the messages of ``source`` from ``first`` to ``last``, ascending."""
        for (one, seq), position in sorted((numbering_of(position), position) for position in self._kept):
            if one == source and first <= seq <= last:
                yield seq, self.rows[position]

    def ranges(self) -> tuple[SeqRange, ...]:
        """Summarise the stored messages, so that a neighbour can skip them when it sends us history.

        Each range is (session, first sequence number, last sequence number). A session identifies one run of
        the author's process. At most ``MAX_RANGES`` ranges are returned, so the neighbour may still send some
        duplicates.
        """
        ranges: list[SeqRange] = []
        for session, seq in sorted(map(numbering_of, self._kept)):
            if ranges and ranges[-1][0] == session and seq <= ranges[-1][2] + 1:
                ranges[-1] = (session, ranges[-1][1], seq)
            else:
                ranges.append((session, seq, seq))
        return tuple(ranges[:MAX_RANGES])

    def missing(self, request: HistoryRequest) -> Iterator[bytes]:
        """Yield the key of each stored message that the requester lacks, newest first.

        Stops at the request's limits on message count and total size.
        """
        held, count, size = sorted(request.held), 0, 0
        for position, content in self.newest_first():
            if time_of(position) > request.until_ms or len(content) > request.max_envelope_bytes:
                continue
            count, size = count + 1, size + len(content)
            if position <= request.after or count > request.max_messages or size > request.max_bytes:
                return
            session, seq = numbering_of(position)
            index = bisect_right(held, (session, seq, inf)) - 1
            if index < 0 or held[index][0] != session or held[index][2] < seq:
                yield position

    def _bury(self, position: bytes) -> None:
        self.rows[position] = TOMBSTONE
        insort(self.tombstones, position)

    def _window_start(self, wall_ms: int) -> bytes:
        return position_at(wall_ms - self.limits.hours * MS_PER_HOUR)
