"""Stores one topic's verified messages in timestamp order. A message's sort key is called its position."""

from __future__ import annotations

from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Iterator, Mapping
from itertools import islice

from kukuri_sidecar.proto.history.limits import MAX_TOMBSTONES, HistoryLimits
from kukuri_sidecar.proto.history.shares import Shares
from kukuri_sidecar.proto.history.sorted_lists import insert_sorted, remove_sorted
from kukuri_sidecar.proto.history.source import Source
from kukuri_sidecar.wire.history import (
    MAX_RANGES,
    TIME_BYTES,
    HistoryRequest,
    SeqRange,
    numbering_of,
    position_at,
    time_of,
)

MS_PER_HOUR = 3_600_000
# The content of a row that stands for a source's evicted messages, up to the number in its position.
TOMBSTONE = b""


class Archive:
    """Stores a topic's messages within ``limits``, and detects duplicates.

    Eviction for lack of room leaves a tombstone for the source, so that the message is never fetched again.
    Age leaves none, because our date may be wrong: old messages are hidden until ``expire`` deletes them.
    """

    def __init__(self, limits: HistoryLimits) -> None:
        self.limits = limits
        self.rows: dict[bytes, bytes] = {}  # Key: a position. Value: the signed message, or ``TOMBSTONE``.
        self.size_bytes = 0
        self.tombstones: OrderedDict[bytes, Source] = OrderedDict()  # The least recently moved comes first.
        self._kept: list[bytes] = []
        self._sources: dict[bytes, Source] = {}
        self._shares = Shares()
        self._wall_ms = 0
        self._added: dict[bytes, bytes] = {}
        self._removed: list[bytes] = []
        # Nothing before this position is fetched. It replaces the tombstones that we have no room for.
        self._floor = position_at(0)
        self._put(self._floor, TOMBSTONE)

    def __len__(self) -> int:
        return len(self._kept)

    def merge(self, rows: Mapping[bytes, bytes], now: float, wall_ms: int) -> None:
        """Add the saved ``rows`` of another archive."""
        self._wall_ms = wall_ms
        tombstones: list[bytes] = []
        floors: list[bytes] = []
        for position, content in sorted(rows.items()):
            name, seq = numbering_of(position)
            if not content:
                (tombstones if seq else floors).append(position)
            elif not self.holds(name, seq):
                self._store(position, content, name, seq, now)
        for position in tombstones:
            name, seq = numbering_of(position)
            source = self._source(name)
            source.evicted = max(source.evicted, seq)
            self._bury(position, name, source)
        # Rows without a floor are from a released sidecar, whose newest tombstone holds for all sources.
        self._set_floor(max(map(time_of, [self._floor, *(floors or tombstones)])))
        self.trim(wall_ms)

    def add(self, position: bytes, content: bytes, now: float, wall_ms: int) -> bool:
        """Store a verified message. Return False for a duplicate, and True even if it is evicted at once."""
        name, seq = numbering_of(position)
        source = self._sources.get(name)
        if not seq or (source and source.has_seen(seq)):
            return False
        self._wall_ms = wall_ms
        if source and seq <= source.evicted:
            source.evict(seq)
        else:
            self._store(position, content, name, seq, now)
            self.trim(wall_ms)
        return True

    def decline(self, position: bytes) -> None:
        """Stop fetching a source's messages up to this one, without storing it."""
        name, seq = numbering_of(position)
        source = self._source(name)
        source.evict(seq)
        self._bury(position, name, source)

    def trim(self, wall_ms: int) -> None:
        """Hide the messages that are too old at ``wall_ms``, and evict those that exceed count or size."""
        self._wall_ms = wall_ms
        kept, limits = self._kept, self.limits
        while (is_too_many := len(kept) > limits.max_messages) or self.size_bytes > limits.max_bytes:
            if time_of(kept[0]) < wall_ms - limits.hours * MS_PER_HOUR:
                self._delete(*numbering_of(kept[0]))
                continue
            name = self._shares.oldest_of_largest(by_bytes=not is_too_many)[TIME_BYTES:-4]
            source = self._sources[name]
            seq = source.seqs[0]
            source.evict(seq)
            self._bury(self._delete(name, seq), name, source)

    def expire(self, now: float, wall_ms: int, confirmed_ms: int | None) -> None:
        """Delete the hidden messages that are certainly too old.

        That holds if they are too old at ``confirmed_ms``, a time that other clocks have reached too, or if
        we have held them for the whole window.
        """
        self._wall_ms = wall_ms
        window_ms = self.limits.hours * MS_PER_HOUR
        start = position_at((confirmed_ms or 0) - window_ms)
        for position in self._kept[: bisect_left(self._kept, self._window_start)]:
            name, seq = numbering_of(position)
            if position < start or now - self._sources[name].entries[seq][2] >= window_ms / 1000:
                self._delete(name, seq)
        for name in [name for name, source in self.tombstones.items() if source.tombstone < start]:
            self._drop_tombstone(name)
        if confirmed_ms is not None and time_of(self._floor) > wall_ms:
            self._set_floor(0)

    def take_changes(self) -> tuple[dict[bytes, bytes], list[bytes]]:
        """Return (new rows, positions to delete before writing them) since the previous call."""
        changes = self._added, self._removed
        self._added, self._removed = {}, []
        return changes

    def floor(self, wall_ms: int) -> bytes:
        """Return the position after which we fetch messages."""
        self._wall_ms = wall_ms
        # A floor in the future stems from a wrong date.
        return max(self._window_start, self._floor) if time_of(self._floor) <= wall_ms else self._window_start

    def wants(self, position: bytes, wall_ms: int) -> bool:
        """Return whether a fetched message is recent enough to be added."""
        name, seq = numbering_of(position)
        source = self._sources.get(name)
        return position > self.floor(wall_ms) and (source is None or seq > source.evicted)

    def holds(self, name: bytes, seq: int) -> bool:
        """Return whether the message ``seq`` of the source ``name`` is stored, even if it is hidden."""
        return name in self._sources and seq in self._sources[name].entries

    def newest_first(self, before: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        """Yield (position, signed message) for the visible messages before ``before``, newest first."""
        end = len(self._kept) if before is None else bisect_left(self._kept, before)
        for position in reversed(self._kept[bisect_left(self._kept, self._window_start) : end]):
            yield position, self.rows[position]

    def numbered(self, name: bytes, first: int, last: int) -> Iterator[tuple[int, bytes]]:
        """Yield (seq, signed message) for a source's visible messages in a range, ascending."""
        if source := self._sources.get(name):
            start = self._window_start
            for seq in source.between(first, last):
                # The caller may store messages, and so evict others, between two steps.
                if (entry := source.entries.get(seq)) and entry[1] >= start:
                    yield seq, self.rows[entry[1]]

    def ranges(self) -> tuple[SeqRange, ...]:
        """Summarise the stored and evicted messages, so that a neighbour can skip them.

        At most ``MAX_RANGES`` ranges are returned, so the neighbour may still send some duplicates.
        """
        sources = sorted(self._sources.items(), key=lambda item: not item[1].seqs)
        ranges = ((name, *numbers) for name, source in sources for numbers in source.unwanted())
        return tuple(islice(ranges, MAX_RANGES))

    def missing(self, request: HistoryRequest) -> list[bytes]:
        """Return the positions of the messages that the requester lacks and has room for, newest first."""
        rows, start = self.rows, max(request.after, self._window_start)
        end = position_at(min(request.until_ms + 1, (1 << 8 * TIME_BYTES) - 1))

        def size_of(position: bytes) -> int:
            size = len(rows[position])
            return size if start < position < end and size <= request.max_envelope_bytes else 0

        lacking = list(self._not_in(request.held))
        if lacking and (len(self) > request.max_messages or self.size_bytes > request.max_bytes):
            # What the requester holds counts against its limits too.
            part = self._shares.fair_part(size_of, request.max_messages, request.max_bytes)
            return sorted(part.intersection(lacking), reverse=True)
        return sorted(filter(size_of, lacking), reverse=True)

    @property
    def _window_start(self) -> bytes:
        return position_at(self._wall_ms - self.limits.hours * MS_PER_HOUR)

    def _not_in(self, held: tuple[SeqRange, ...]) -> Iterator[bytes]:
        ranges: dict[bytes, list[tuple[int, int]]] = {}
        for name, first, last in sorted(held):
            ranges.setdefault(name, []).append((first, last))
        for name, source in self._sources.items():
            start = 0
            for first, last in (*ranges.get(name, ()), (1 << 32, 0)):
                yield from [source.entries[seq][1] for seq in source.between(start, first - 1)]
                start = max(start, first, last + 1)

    def _source(self, name: bytes) -> Source:
        return self._sources.get(name) or self._sources.setdefault(name, Source())

    def _store(self, position: bytes, content: bytes, name: bytes, seq: int, now: float) -> None:
        # A date in the future must not let a message outlast those that arrive after it.
        entry = (min(time_of(position), self._wall_ms), position, now)
        source = self._source(name)
        source.entries[seq] = entry
        insert_sorted(source.seqs, seq)
        insert_sorted(self._kept, position)
        self._shares.add(entry, len(content))
        self.size_bytes += len(content)
        self._put(position, content)

    def _delete(self, name: bytes, seq: int) -> bytes:
        source = self._sources[name]
        entry = source.entries.pop(seq)
        position = entry[1]
        remove_sorted(source.seqs, seq)
        remove_sorted(self._kept, position)
        size = len(self._drop(position))
        self._shares.remove(entry, size)
        self.size_bytes -= size
        if not source.seqs and not source.evicted:
            del self._sources[name]
        return position

    def _bury(self, position: bytes, name: bytes, source: Source) -> None:
        """Move the source's tombstone to ``source.evicted``, with the latest time that it stands for."""
        tombstone = max(position, source.tombstone)[:-4] + source.evicted.to_bytes(4)
        # A merged tombstone can have the position of a message that is still stored.
        if self.rows.get(source.tombstone) == TOMBSTONE:
            self._drop(source.tombstone)
        if tombstone not in self.rows:
            self._put(tombstone, TOMBSTONE)
        source.tombstone = tombstone
        self.tombstones[name] = source
        self.tombstones.move_to_end(name)
        if len(self.tombstones) > MAX_TOMBSTONES:
            time_ms = time_of(self._drop_tombstone(next(iter(self.tombstones))))
            self._set_floor(max(time_of(self._floor), min(time_ms, self._wall_ms) + 1))

    def _drop_tombstone(self, name: bytes) -> bytes:
        source = self.tombstones.pop(name)
        tombstone = source.tombstone
        if self.rows.get(tombstone) == TOMBSTONE:
            self._drop(tombstone)
        source.forget_evicted()
        if not source.seqs:
            del self._sources[name]
        return tombstone

    def _set_floor(self, time_ms: int) -> None:
        self._drop(self._floor)
        self._floor = position_at(time_ms)
        self._put(self._floor, TOMBSTONE)

    def _put(self, position: bytes, content: bytes) -> None:
        self.rows[position] = self._added[position] = content

    def _drop(self, position: bytes) -> bytes:
        if self._added.pop(position, None) is None:
            self._removed.append(position)
        return self.rows.pop(position)
