"""Per-peer rate limits and cross-topic counters of the gossip state machine.

These classes only count; the caller decides what to drop.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.proto.buckets import BucketPerKey
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId


class GraftAnswers:
    """Limits how many Grafts we answer for each peer.

    The parameter ``per_s`` limits the answers per second. The parameter ``of_one`` limits how often a peer
    may fetch the same payload.
    """

    __slots__ = ("_of_one", "_rate", "_times")

    def __init__(self, *, per_s: float, of_one: int, records: int, peers: int) -> None:
        self._of_one = of_one
        self._rate = BucketPerKey(per_s, per_s, peers)
        # How often each peer has requested each message, least recently requested first.
        self._times: BoundedMap[tuple[EndpointId, MessageId], int] = BoundedMap(records)

    def __len__(self) -> int:
        return len(self._times)

    @property
    def peers(self) -> int:
        """Number of peers whose Graft rate is being tracked."""
        return len(self._rate)

    def take(self, peer: EndpointId, message_id: MessageId, now: float, share: float = 1.0) -> bool:
        """Count a Graft from ``peer``; return whether the limits allow us to answer it with the payload."""
        key = (peer, message_id)
        times = self._times.pop(key, 0)
        self._times.add(key, times + 1)
        return times < self._of_one and self._rate.of(peer).take_up_to(now, 1, share) > 0


class Total(Struct):
    """A count shared by all topics, with an upper limit."""

    limit: int
    used: int = 0

    def full(self) -> bool:
        """Return whether the limit is reached."""
        return self.used >= self.limit


class Places:
    """The limits that all topics share on having peers as neighbors. This base class has none."""

    def is_full(self) -> bool:
        """Return whether to stay calm, as there is no room for more peers."""
        return False

    def takes(self, topic_id: TopicId, peer: EndpointId) -> bool:
        """Return whether the peer may become a neighbor."""
        return True

    def may_ask(self, topic_id: TopicId, peer: EndpointId, now: float) -> bool:
        """Return whether we should approach the peer."""
        return True


class PeerPolicy(Struct):
    """The peers that we must keep as neighbors (``pinned``) or must refuse (``blocked``), in all topics.

    The dicts serve as ordered sets.
    """

    pinned: dict[EndpointId, None]
    blocked: dict[EndpointId, None]
    places: Places = Places()
    rtt_s: Callable[[EndpointId], float] = lambda _peer: 0.0


class TopicCounters(Struct):
    """Counters of one topic since we joined it."""

    joins: int = 0  # Join messages that we accepted.
    joins_refused: int = 0  # Joins refused by the rate limit or because no neighbor could be evicted.
    published: int = 0
    delivered: int = 0
    duplicates: int = 0
    rejected: int = 0  # Payloads that the ``accept`` callback refused; they are not delivered or forwarded.
    spoofed: int = 0  # Payloads dropped because their hash differs from their message id.
    grafts_sent: int = 0
    # Grafts ignored because the peer exceeded its rate or requested the same payload too often.
    grafts_refused: int = 0
    prunes_sent: int = 0
    announced: int = 0  # ids received in IHave messages
    announced_ignored: int = 0  # announced ids that were ignored because a limit was reached
    broken_promises: int = 0  # Grafts that were not answered with the payload in time
    repaired: int = 0  # Missing payloads that we fetched with a Graft.
    probes: int = 0
    probes_answered: int = 0

    def __iadd__(self, other: TopicCounters) -> TopicCounters:
        for name in self.__struct_fields__:
            setattr(self, name, getattr(self, name) + getattr(other, name))
        return self
