"""The mDNS state machine: decides when to query, when to answer and when to stay silent.

It follows the Rust crate swarm-discovery (0.6.6, src/sender.rs and updater.rs), except for the query
interval. The crate always queries every 0.7 s; we start at 0.7 s and double the interval up to 40 s, which is
enough because new nodes announce themselves. We still answer Rust nodes at their own query rate.
"""

from __future__ import annotations

from math import inf
from typing import TypeAlias, assert_never

from msgspec import Struct

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.local.cache import Cache
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.local_record import (
    MARK,
    MAX_WANTED,
    TAG_BYTES,
    TTL_S,
    LocalMessage,
    LocalRecord,
    decode,
    encode_goodbye,
    encode_question,
    encode_record,
)

TAU_S = 0.7  # Initial query interval, as in ``Discoverer::new_interactive`` of the swarm-discovery crate.
# A node suppresses its mDNS answer once this many other nodes have answered the same query. The Rust crate
# swarm-discovery uses the same threshold.
ENOUGH_ANSWERS = 2
# Base value of the random delay before an mDNS answer. We scale it with the number of nodes, so that answers
# on a large network do not all come at once. swarm-discovery calls this constant RESPONSE_DELAY.
ANSWER_DELAY_S = 0.1
LEAST_DELAY_S = 0.001  # Minimum delay of an answer, so that simultaneous queries share one answer.
# A node that has just answered an mDNS query delays its next answer, so that other nodes get a turn. The
# extra delay is at most ``MAX_EXTRA_DELAYS * ANSWER_DELAY_S``.
MAX_EXTRA_DELAYS = 10
# The first query after startup or a backoff reset is repeated if nobody answers within this time. iroh nodes
# normally answer within 0.1 s.
REPEAT_S = 0.25
# Duration of an endpoint lookup. All mDNS queries that we send during this time ask for that endpoint.
WANTED_S = 3.0
REST_S = 40.0  # The query interval backs off up to this value, a third of our mDNS record's TTL.
# Rate limit on inbound messages from all senders together. We drop the excess without parsing it.
MESSAGES_PER_S = 32.0
MESSAGES_BURST = 64.0


class MulticastReceived(Struct, frozen=True):
    """A datagram arrived from the IP address ``sender``."""

    data: bytes
    sender: str


class AnnounceRecord(Struct, frozen=True):
    """Announce ``record`` by mDNS and answer queries with it.

    If ``record`` is None, send an mDNS goodbye and stop answering.
    """

    record: LocalRecord | None


class Look(Struct, frozen=True):
    """Tells the state machine to send an mDNS query soon and to reset the query backoff.

    Use this event to look up an endpoint, or after a network change.
    """

    # The endpoint to look up, or None for a general query. Normally only a few nodes answer each query, but
    # the wanted endpoint always answers. Rust iroh nodes do not support this extension.
    wanted: EndpointId | None = None


class Introduce(Struct, frozen=True):
    """Tells the state machine to multicast our mDNS record unasked, so that a new node learns of us."""


class SendMulticast(Struct, frozen=True):
    """Multicast ``data`` over IPv6 or IPv4, or over both if ``is_ipv6`` is None."""

    data: bytes
    is_ipv6: bool | None = None


class EndpointFound(Struct, frozen=True):
    """An endpoint appeared on the local network, or its mDNS record changed."""

    record: LocalRecord


class EndpointGone(Struct, frozen=True):
    """An endpoint sent an mDNS goodbye, or its cached record expired."""

    endpoint_id: EndpointId


LocalInput: TypeAlias = MulticastReceived | AnnounceRecord | Look | Introduce
LocalEffect: TypeAlias = SendMulticast | EndpointFound | EndpointGone


class LocalCounters(Struct):
    """Cumulative counts of mDNS messages."""

    received: int = 0  # Number of received messages that concern iroh and passed the rate limit.
    dropped: int = 0  # Number of received messages that the rate limit dropped.


class LocalCore:
    """The sans-IO state machine of mDNS discovery; implements ``proto.core.Core``.

    The first call to ``on_deadline`` is due immediately and sends the first query.
    """

    def __init__(self, own_id: EndpointId, rng: Rng) -> None:
        self.cache = Cache()
        self.counters = LocalCounters()
        self._own_id = own_id
        self._rng = rng
        self._rate = TokenBucket(MESSAGES_PER_S, MESSAGES_BURST)
        # Our encoded mDNS response, or None while we are not advertising ourselves.
        self._answer: bytes | None = None
        self._pause_s = TAU_S
        self._asked_at = self._announced_at = -inf
        # When our next query is due; -inf means immediately. A query from another node postpones ours.
        self._ask_at = -inf
        self._repeat_at = inf  # Our last query is repeated at this time if it is still unanswered.
        # Our answer to the pending query is due at this time, which is inf if no query is pending.
        self._answer_at = inf
        # Key: an endpoint that we are looking up. Value: the time at which that lookup expires.
        self._wanted: dict[EndpointId, float] = {}
        # The address families on which to send our pending answer, as an ordered set. A key is True for IPv6,
        # False for IPv4, or None for both.
        self._families: dict[bool | None, None] = {}
        self._heard: dict[EndpointId, None] = {}  # Endpoints that have answered the latest query.
        self._extra_delay_s = 0.0
        self._must_answer = False

    def handle(self, event: LocalInput, now: float) -> list[LocalEffect]:
        """Process one event; return the effects in order. Invalid datagrams never raise."""
        match event:
            case MulticastReceived():
                return self._receive(event, now)
            case AnnounceRecord(record):
                return self._say(record, now)
            case Look(wanted):
                if wanted is not None and self.cache.get(wanted) is None:
                    self._wanted.pop(wanted, None)
                    self._wanted[wanted] = now + WANTED_S
                    if len(self._wanted) > MAX_WANTED:
                        del self._wanted[next(iter(self._wanted))]
                    self._repeat_at = min(self._repeat_at, max(now, self._asked_at + REPEAT_S))
                self._pause_s = TAU_S
                self._ask_at = min(self._ask_at, max(now, self._asked_at + TAU_S))
            case Introduce():
                self._must_answer = True
                self._schedule_answer(None, now)
            case _:
                assert_never(event)
        return []

    def deadline(self) -> float:
        """Return the next time at which ``on_deadline`` must run."""
        return min(self._answer_at, self._ask_at, self._repeat_at, self._expires_at())

    def on_deadline(self, now: float) -> list[LocalEffect]:
        """Process everything that is due at ``now``; return the effects to carry out, in order."""
        out: list[LocalEffect] = []
        if now >= self._answer_at:
            if self._answer is not None:
                families = [None] if None in self._families else list(self._families)
                out += [SendMulticast(self._answer, family) for family in families]
                self._announced_at = now
                most = min(len(self.cache) + 1, MAX_EXTRA_DELAYS * ENOUGH_ANSWERS)
                self._extra_delay_s = ANSWER_DELAY_S * (most // ENOUGH_ANSWERS)
            self._finish_query(now)
        if now >= self._repeat_at:
            self._repeat_at = inf
            if now < self._ask_at and (self._wanted or not self._heard):
                out.append(self._ask(now))
        if now >= self._ask_at:
            out.append(self._ask(now))
            self._ask_at = inf
            # If the query interval has its initial value, schedule a quick retry in case nobody answers.
            if self._pause_s == TAU_S:
                self._repeat_at = now + REPEAT_S
                self._heard.clear()
            if now >= self._announced_at + TAU_S:
                self._schedule_answer(None, now)
            else:
                # We normally answer our own query, to advertise our record. Skip that step, because we have
                # just multicast the record. A repeat could make another node cancel its answer.
                self._finish_query(now)
        # A smaller cache has a shorter record lifetime (see ``_life_s``), so check again after each removal.
        while now >= self._expires_at():
            out += [EndpointGone(peer) for peer in self.cache.expire(self._life_s(), now)]
        return out

    def _receive(self, datagram: MulticastReceived, now: float) -> list[LocalEffect]:
        if MARK not in datagram.data:
            return []
        if not self._rate.take(now):
            self.counters.dropped += 1
            return []
        self.counters.received += 1
        try:
            message = decode(datagram.data)
        except DecodeError:
            return []
        if message.is_question:
            self._schedule_answer(":" in datagram.sender, now)
            if message.wants(self._own_id):
                self._must_answer = True
                self._answer_at = min(self._answer_at, now + LEAST_DELAY_S)
            return []
        return self._learn(message, datagram.sender, now)

    def _learn(self, message: LocalMessage, sender: str, now: float) -> list[LocalEffect]:
        out: list[LocalEffect] = []
        for record in message.records:
            if record.endpoint_id == self._own_id:
                # Skip our own mDNS record. It reaches us through multicast loopback, which we enable so that
                # nodes on the same machine can find each other.
                continue
            self._heard[record.endpoint_id] = None
            self._wanted.pop(record.endpoint_id, None)
            if self.cache.hear(record, sender, now):
                out.append(EndpointFound(record))
        out += [EndpointGone(peer) for peer in message.gone if self.cache.forget(peer)]
        if len(self._heard) >= ENOUGH_ANSWERS and not self._must_answer and self._answer_at < inf:
            self._extra_delay_s = max(0.0, self._extra_delay_s - ANSWER_DELAY_S)
            self._finish_query(now)
        return out

    def _say(self, record: LocalRecord | None, now: float) -> list[LocalEffect]:
        had_one = self._answer is not None
        self._answer = None if record is None else encode_record(record)
        if self._answer is not None:
            self._announced_at = now
            if self._answer_at < inf:
                self._finish_query(now)  # This announcement also answers the pending query.
            return [SendMulticast(self._answer)]
        return [SendMulticast(encode_goodbye(self._own_id))] if had_one else []

    def _ask(self, now: float) -> SendMulticast:
        self._asked_at = now
        self._wanted = {peer: until for peer, until in self._wanted.items() if now < until}
        salt = self._rng.getrandbits(8 * TAG_BYTES).to_bytes(TAG_BYTES, "big")
        return SendMulticast(encode_question(self._wanted, salt))

    def _schedule_answer(self, is_ipv6: bool | None, now: float) -> None:
        """Schedule our answer to an mDNS query. Queries that arrive in the meantime share this answer.

        To limit multicast traffic, only a few nodes answer each query. We cancel our answer if enough other
        nodes answer first.
        """
        self._families[is_ipv6] = None
        if self._answer_at == inf:
            self._heard.clear()
            self._answer_at = now + LEAST_DELAY_S + self._answer_delay_s()
            self._ask_at = inf

    def _answer_delay_s(self) -> float:
        """Return how long to delay our answer, so that other nodes can answer first.

        We cancel our answer if ``ENOUGH_ANSWERS`` other nodes answer during the delay. If there are too few
        nodes for that, we skip the delay, unlike the crate swarm-discovery.
        """
        nodes = len(self.cache) + 1
        if nodes <= ENOUGH_ANSWERS:
            return 0.0
        return self._extra_delay_s + self._rng.random() * ANSWER_DELAY_S * nodes / ENOUGH_ANSWERS

    def _finish_query(self, now: float) -> None:
        """Clear our scheduled answer, if any, and schedule our next query with exponential backoff."""
        self._answer_at = inf
        self._families.clear()
        self._must_answer = False
        spread_s = self._pause_s * (len(self.cache) + 1) / 10
        self._ask_at = min(self._ask_at, now + self._pause_s + spread_s * self._rng.random())
        self._pause_s = min(REST_S, 2 * self._pause_s)

    def _life_s(self) -> float:
        """Return how long a cached mDNS record stays valid, which is at least ``TTL_S``.

        To limit traffic, only ``ENOUGH_ANSWERS`` nodes answer each query. On a larger network we therefore
        hear from each node less often. The lifetime is three times the expected gap between a node's answers.
        """
        return max(TTL_S, 3 * REST_S * (len(self.cache) + 1) / ENOUGH_ANSWERS)

    def _expires_at(self) -> float:
        return self.cache.oldest() + self._life_s()
