"""What one neighbour is still to be told, and how fast."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.core import OrderedSet
from kukuri_sidecar.proto.presence.records import Record
from kukuri_sidecar.wire.delivery import SUSPECTED
from kukuri_sidecar.wire.ids import EndpointId

BYTES_PER_S, BURST_BYTES = 16_384.0, 65_536.0  # towards one neighbour, whatever the members do
CHECKS_PER_S = 400.0  # of one neighbour's signatures; an honest one sends under 150 records a second


class Neighbor:
    """The members whose records a neighbour lacks, and its limits."""

    def __init__(self, most_records: int) -> None:
        self.checks = TokenBucket(CHECKS_PER_S, most_records)
        self.has_greeted = False  # Until then it is sent no records, as it may not take part in presence.
        # News go before what we had when it came.
        self.news: OrderedSet[EndpointId] = OrderedSet()
        self.backlog: OrderedSet[EndpointId] = OrderedSet()
        self._room = TokenBucket(BYTES_PER_S, BURST_BYTES)

    @property
    def is_waiting(self) -> bool:
        """Whether anything is left to send."""
        return bool(self.news or self.backlog)

    def has(self, member: EndpointId) -> None:
        """Note that it needs the member's record no more."""
        self.news.discard(member)
        self.backlog.discard(member)

    def take(self, records: Mapping[EndpointId, Record], now: float) -> Iterator[tuple[int, bytes]]:
        """Yield the (seconds left, record) that may be sent now."""
        for member in (*self.news, *self.backlog):
            record = records.get(member)
            is_waiting = member in self.news or member in self.backlog
            if record and is_waiting and (left_s := self._left_s(record, now)) is not None:
                if not self._room.take(now, len(record.content) + 4):
                    return
                yield left_s, record.content
            self.has(member)

    def _left_s(self, record: Record, now: float) -> int | None:
        if record.suspected_at is not None:
            return SUSPECTED
        left_s = round(record.expires_at - now)
        return left_s if left_s > 0 else None
