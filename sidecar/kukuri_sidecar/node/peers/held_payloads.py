"""Queue of payloads that cannot be sent to a peer yet. Our own payloads go first, and topics take turns."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from itertools import chain
from typing import Protocol

from msgspec import Struct

from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId

# If we cannot forward a payload within this time, we drop it. The peer can get it elsewhere or request it.
MAX_PASSING_WAIT_S = 2.0
# We tell the application to slow down once a payload that it published has waited this long. The value is
# well above 1 s, because a busy CPU alone can cause a 1 s delay.
LATE_S = 3.0


class Receipt(Protocol):
    """Follows one frame to the peers that it is sent to."""

    def note_sent(self, peer: EndpointId) -> bool:
        """Count ``peer`` as a recipient; return whether ``note_ack`` is wanted."""

    def note_ack(self, peer: EndpointId) -> None:
        """Record that the QUIC stack of ``peer`` has acknowledged the whole frame."""


class HeldPayload(Struct, frozen=True):
    """A payload frame that waits to be sent.

    ``passed_on`` is (message id, hop count) if we are forwarding the message, None if we published it.
    """

    topic_id: TopicId
    frame: bytes
    receipts: Sequence[Receipt]
    since: float
    passed_on: tuple[MessageId, int] | None


class HeldCounters(Struct):
    """Counts the payloads that were delayed or dropped for lack of bandwidth."""

    delayed: int = 0
    shed: int = 0


_Queues = dict[TopicId, deque[HeldPayload]]


class HeldPayloads:
    """Queues unsent payloads. Each topic has two FIFOs: payloads that we published, and payloads to forward.

    The caller must limit ``size``, the total in bytes.
    """

    __slots__ = ("_counters", "_own", "_passing", "dropped", "size")

    def __init__(self, counters: HeldCounters) -> None:
        self.size = 0
        # Payloads that we dropped instead of forwarding. The caller drains this list and sends their ids in
        # an IHave, so that the peer can still request them.
        self.dropped: list[HeldPayload] = []
        self._counters = counters
        self._own: _Queues = {}
        self._passing: _Queues = {}

    def __len__(self) -> int:
        return sum(map(len, chain(self._own.values(), self._passing.values())))

    def add(self, payload: HeldPayload) -> None:
        """Append a payload to its topic's queue."""
        queues = self._own if payload.passed_on is None else self._passing
        queues.setdefault(payload.topic_id, deque()).append(payload)
        self.size += len(payload.frame)
        self._counters.delayed += 1

    def take(self, now: float) -> HeldPayload | None:
        """Pop the next payload to send, or return None. Expired forwarded payloads are dropped."""
        for queues in (self._own, self._passing):
            while queues:
                payload = self._next(queues)
                if payload.passed_on is None or now < payload.since + MAX_PASSING_WAIT_S:
                    return payload
                self._drop(payload)
        return None

    def take_topic(self, topic_id: TopicId) -> list[HeldPayload]:
        """Remove all waiting payloads of a topic; return those that we published and discard the rest."""
        own, passing = (queues.pop(topic_id, ()) for queues in (self._own, self._passing))
        self._counters.shed += len(passing)
        self.size -= sum(len(one.frame) for one in chain(own, passing))
        return list(own)

    def make_room(self, size: int) -> int:
        """Try to free ``size`` bytes by dropping payloads that await forwarding; return the bytes freed."""
        before = self.size
        while self._passing and before - self.size < size:
            self._drop(self._next(self._passing))
        return before - self.size

    def is_late(self, now: float, rtt_s: float | None = None) -> bool:
        """Return whether a payload that we published has waited ``LATE_S``, and some round trips."""
        late_s = patience_s(LATE_S, rtt_s)
        return any(now >= queue[0].since + late_s for queue in self._own.values())

    def topics(self) -> list[TopicId]:
        """Return the topics that have waiting payloads."""
        return list(dict.fromkeys(chain(self._own, self._passing)))

    def _drop(self, payload: HeldPayload) -> None:
        self._counters.shed += 1
        self.dropped.append(payload)

    def _next(self, queues: _Queues) -> HeldPayload:
        topic_id = next(iter(queues))
        queue = queues.pop(topic_id)
        payload = queue.popleft()
        if queue:
            queues[topic_id] = queue  # Reinsert the topic at the end of the dict, so that topics take turns.
        self.size -= len(payload.frame)
        return payload
