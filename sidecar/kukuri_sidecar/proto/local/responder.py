"""The core of local discovery: decides when to query, when to answer and when to stay silent.

The rules are those of swarm-discovery, except that it queries every 0.7 s for ever. We start like that, then
double the interval each time, up to 40 s. That is enough because new nodes announce themselves. Rust nodes
keep querying at their own rate and get answers. Source: swarm-discovery 0.6.6 src/sender.rs, updater.rs.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf
from typing import TypeAlias, assert_never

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

TAU_S = 0.7  # swarm-discovery's ``Discoverer::new_interactive``: a new node is found in this time
ENOUGH_ANSWERS = 2  # swarm-discovery's cutoff, ceil(tau * phi): after so many answers other nodes stay silent
ANSWER_DELAY_S = 0.1  # swarm-discovery's RESPONSE_DELAY: answers of ENOUGH_ANSWERS nodes are spread over it
LEAST_DELAY_S = 0.001  # lets simultaneous questions share one answer
MAX_EXTRA_DELAYS = 10  # a node that answered waits longer next time, by at most so many delays
REPEAT_S = 0.25  # repeat an unanswered first question after this; iroh answers within 0.1 s
WANTED_S = 3.0  # how long our questions keep naming an endpoint that we look for
REST_S = 40.0  # the longest query interval, a third of our record's TTL
MESSAGES_PER_S = 32.0  # from all senders together; messages above this rate are dropped without parsing
MESSAGES_BURST = 64.0


@dataclass(frozen=True, slots=True)
class MulticastReceived:
    """A datagram arrived from the IP address ``sender``."""

    data: bytes
    sender: str


@dataclass(frozen=True, slots=True)
class AnnounceRecord:
    """Announce this record and answer with it from now on. None: say goodbye and stop answering."""

    record: LocalRecord | None


@dataclass(frozen=True, slots=True)
class Look:
    """Query soon, and often at first: an endpoint is wanted, or we are on another network."""

    wanted: EndpointId | None = None  # a sidecar with this id always answers


@dataclass(frozen=True, slots=True)
class Introduce:
    """Announce our record without waiting for a question, because a new node may need it."""


@dataclass(frozen=True, slots=True)
class SendMulticast:
    """Multicast this, in the address family of the question; None means both families."""

    data: bytes
    is_ipv6: bool | None = None


@dataclass(frozen=True, slots=True)
class EndpointFound:
    """An endpoint is new, or its record changed."""

    record: LocalRecord


@dataclass(frozen=True, slots=True)
class EndpointGone:
    """An endpoint left, or was silent for too long."""

    endpoint_id: EndpointId


LocalInput: TypeAlias = MulticastReceived | AnnounceRecord | Look | Introduce
LocalEffect: TypeAlias = SendMulticast | EndpointFound | EndpointGone


@dataclass(slots=True)
class LocalCounters:
    """Counters that only grow."""

    questions: int = 0  # sent
    answers: int = 0  # sent
    received: int = 0  # messages about iroh nodes within the rate limit
    undecodable: int = 0
    dropped: int = 0  # above the rate limit


class LocalCore:
    """The core of local discovery; see ``proto.core.Core``.

    Its first deadline is due at once and sends the first query.
    """

    def __init__(self, own_id: EndpointId, rng: Rng) -> None:
        self.cache = Cache()
        self.counters = LocalCounters()
        self._own_id = own_id
        self._rng = rng
        self._rate = TokenBucket(MESSAGES_PER_S, MESSAGES_BURST)
        self._answer: bytes | None = None  # our record
        self._pause_s = TAU_S
        self._asked_at = self._told_at = -inf
        self._ask_at = -inf  # when to query, unless another node does so first
        self._repeat_at = inf  # when to repeat the query, unless it is answered
        self._answer_at = inf  # when to answer the open question
        self._wanted: dict[EndpointId, float] = {}  # wanted endpoints, and until when
        self._families: dict[bool | None, None] = {}  # address families in which the open question arrived
        self._heard: dict[EndpointId, None] = {}  # endpoints that have answered it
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
                self._open_question(None, now)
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
                self.counters.answers += len(families)
                self._told_at = now
                most = min(len(self.cache) + 1, MAX_EXTRA_DELAYS * ENOUGH_ANSWERS)
                self._extra_delay_s = ANSWER_DELAY_S * (most // ENOUGH_ANSWERS)
            self._close_question(now)
        if now >= self._repeat_at:
            self._repeat_at = inf
            if now < self._ask_at and (self._wanted or not self._heard):
                out.append(self._ask(now))
        if now >= self._ask_at:
            out.append(self._ask(now))
            self._ask_at = inf
            if self._pause_s == TAU_S:  # the first query after a ``Look``
                self._repeat_at = now + REPEAT_S
                self._heard.clear()
            if now >= self._told_at + TAU_S:
                self._open_question(None, now)
            else:  # we have just announced our record; another answer would only silence another node
                self._close_question(now)
        while now >= self._expires_at():  # each removal makes the allowed silence shorter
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
            self.counters.undecodable += 1
            return []
        if message.is_question:
            self._open_question(":" in datagram.sender, now)
            if message.wants(self._own_id):
                self._must_answer = True
                self._answer_at = min(self._answer_at, now + LEAST_DELAY_S)
            return []
        return self._learn(message, datagram.sender, now)

    def _learn(self, message: LocalMessage, sender: str, now: float) -> list[LocalEffect]:
        out: list[LocalEffect] = []
        for record in message.records:
            if record.endpoint_id == self._own_id:
                continue  # our own record: multicast loopback is on for other sidecars on this machine
            self._heard[record.endpoint_id] = None
            self._wanted.pop(record.endpoint_id, None)
            if self.cache.hear(record, sender, now):
                out.append(EndpointFound(record))
        out += [EndpointGone(peer) for peer in message.gone if self.cache.forget(peer)]
        if len(self._heard) >= ENOUGH_ANSWERS and not self._must_answer and self._answer_at < inf:
            self._extra_delay_s = max(0.0, self._extra_delay_s - ANSWER_DELAY_S)
            self._close_question(now)
        return out

    def _say(self, record: LocalRecord | None, now: float) -> list[LocalEffect]:
        had_one = self._answer is not None
        self._answer = None if record is None else encode_record(record)
        if self._answer is not None:
            self.counters.answers += 1
            self._told_at = now
            if self._answer_at < inf:
                self._close_question(now)  # this was the answer
            return [SendMulticast(self._answer)]
        return [SendMulticast(encode_goodbye(self._own_id))] if had_one else []

    def _ask(self, now: float) -> SendMulticast:
        self.counters.questions += 1
        self._asked_at = now
        self._wanted = {peer: until for peer, until in self._wanted.items() if now < until}
        salt = self._rng.getrandbits(8 * TAG_BYTES).to_bytes(TAG_BYTES, "big")
        return SendMulticast(encode_question(self._wanted, salt))

    def _open_question(self, is_ipv6: bool | None, now: float) -> None:
        """Schedule an answer, which is cancelled if enough other nodes answer first.

        Further questions until then count as the same one.
        """
        self._families[is_ipv6] = None
        if self._answer_at == inf:
            self._heard.clear()
            self._answer_at = now + LEAST_DELAY_S + self._patience_s()
            self._ask_at = inf

    def _patience_s(self) -> float:
        """Return how long to let other nodes answer first.

        Unlike in swarm-discovery it is 0 when there are so few nodes that all of them have to answer.
        """
        nodes = len(self.cache) + 1
        if nodes <= ENOUGH_ANSWERS:
            return 0.0
        return self._extra_delay_s + self._rng.random() * ANSWER_DELAY_S * nodes / ENOUGH_ANSWERS

    def _close_question(self, now: float) -> None:
        """Schedule our own query, in case no other node asks first."""
        self._answer_at = inf
        self._families.clear()
        self._must_answer = False
        spread_s = self._pause_s * (len(self.cache) + 1) / 10
        self._ask_at = min(self._ask_at, now + self._pause_s + spread_s * self._rng.random())
        self._pause_s = min(REST_S, 2 * self._pause_s)

    def _life_s(self) -> float:
        """Return how long an endpoint may be silent: three rounds in which it should have answered."""
        return max(TTL_S, 3 * REST_S * (len(self.cache) + 1) / ENOUGH_ANSWERS)

    def _expires_at(self) -> float:
        return self.cache.oldest() + self._life_s()
