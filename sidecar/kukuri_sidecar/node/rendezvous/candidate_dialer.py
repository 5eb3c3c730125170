"""Dials the addresses that rendezvous found and passes the peers that answer to the topic.

Endpoint ids are passed on as they are: the topic's join supervisor dials them at the addresses in the address
book.

Between two routers a dial succeeds only within about 30 s after the other side's dial, which opened its
router. So a silent address is dialled again when a lookup returns it: at first often enough to keep our
router open for 80 s, then once a minute while we have no neighbour, which falls into a newcomer's 80 s.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Callable
from math import inf
from typing import Protocol, TypeAlias

import anyio

from kukuri_sidecar.errors import DialTimeout, SidecarError
from kukuri_sidecar.events import Emit, PeerFoundEvent
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.rendezvous.counters import RendezvousCounters
from kukuri_sidecar.proto.buckets import BucketPerKey
from kukuri_sidecar.proto.dht.subnets import is_local
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId, TopicId

Candidate: TypeAlias = SocketAddr | EndpointId
"""The address or the id of a possible member."""

MAX_REMEMBERED = 512  # candidates per topic; a DHT answer may hold hundreds of false ones
ASK_AGAIN_S = 300.0  # a candidate that did not help counts as a new one after this time
MAX_PER_HOST = 8  # addresses at one public IP in that time: anyone may announce a third party's
MAX_WAITING = 64  # further ones are dropped, and the next lookup finds them again
PARALLEL_DIALS = 4  # per topic; the pool has a limit over all topics
FIRST_REDIALS = 3
FIRST_REDIAL_S = 15.0  # least pause before each of them; waiting for the next lookup adds up to 10 s
LATER_REDIAL_S = 55.0
REDIALS_PER_HOST = 6  # at once, and as many per ASK_AGAIN_S, however many of its ports are announced


class CandidateListener(Protocol):
    """What rendezvous tells the topic service and asks it."""

    def met(self, topic_id: TopicId, peer: EndpointId) -> None:
        """Handle a possible member: it answered at a candidate's address, or was named by its id."""

    def knows(self, topic_id: TopicId, peer: EndpointId) -> bool:
        """Return whether the peer is our neighbour in the topic."""

    def asked_in_vain(self, peer: EndpointId) -> None:
        """Handle a peer that was asked on a guess and has had enough time to join."""


class CandidateDialer:
    """Tries the candidates of one topic, ``PARALLEL_DIALS`` at once and each candidate only at intervals."""

    def __init__(
        self,
        topic_id: TopicId,
        peers: PeerPool,
        topics: CandidateListener,
        own_addresses: Callable[[], tuple[SocketAddr, ...]],
        emit: Emit,
        counters: RendezvousCounters,
        *,
        is_isolated: Callable[[], bool],
        unanswered: Callable[[bool], None],
    ) -> None:
        """``unanswered`` is called after each dial that timed out, with True for an address's first."""
        self._is_isolated = is_isolated
        self._unanswered = unanswered
        self._topic_id = topic_id
        self._peers = peers
        self._topics = topics
        self._own_addresses = own_addresses
        self._emit = emit
        self._counters = counters
        self._asked: dict[Candidate, float] = {}  # candidate -> when it may be tried again, ascending
        self._per_host: Counter[str] = Counter()  # of the addresses in ``_asked``
        self._waiting: dict[SocketAddr, None] = {}
        self._silent: dict[SocketAddr, tuple[int, float]] = {}  # -> timeouts in a row, time of the last
        self._redials = BucketPerKey(REDIALS_PER_HOST / ASK_AGAIN_S, REDIALS_PER_HOST, MAX_REMEMBERED)
        self._dialling = 0

    async def run(self, candidates: AsyncIterator[Candidate]) -> None:
        """Try every useful candidate until cancelled; several sources may run at once."""
        async with anyio.create_task_group() as tasks:
            async for candidate in candidates:
                if self._is_worth_a_try(candidate):
                    self._report(candidate)
                elif isinstance(candidate, EndpointId) or not self._take_redial(candidate):
                    continue
                if isinstance(candidate, EndpointId):
                    self._meet(candidate)
                    continue
                self._waiting[candidate] = None
                if self._dialling < PARALLEL_DIALS:
                    self._dialling += 1
                    tasks.start_soon(self._dial_waiting)

    def _report(self, candidate: Candidate) -> None:
        self._counters.candidates += 1
        self._emit(
            PeerFoundEvent(
                endpoint_id=candidate.hex() if isinstance(candidate, EndpointId) else None,
                source="rendezvous",
                addresses=[] if isinstance(candidate, EndpointId) else [str(candidate)],
                relay_urls=[],
                topic_id=self._topic_id.hex(),
                request_id=None,
            )
        )

    def _is_worth_a_try(self, candidate: Candidate) -> bool:
        now = anyio.current_time()
        while self._asked and now >= next(iter(self._asked.values())):
            self._forget_oldest()
        if candidate in self._asked or not self._can_be_dialled(candidate):
            return False
        known = candidate if isinstance(candidate, EndpointId) else self._peers.peer_at(candidate)
        if known and self._topics.knows(self._topic_id, known):
            return False
        if len(self._asked) >= MAX_REMEMBERED:
            self._forget_oldest()
        self._asked[candidate] = now + ASK_AGAIN_S
        if not isinstance(candidate, EndpointId):
            self._per_host[candidate.host] += 1
        return True

    def _take_redial(self, address: SocketAddr) -> bool:
        """Return whether a silent address is due again, and count that. Redials never fill the queue."""
        now = anyio.current_time()
        timeouts, last_at = self._silent.get(address, (0, inf))
        later_s = LATER_REDIAL_S if self._is_isolated() else inf
        return (
            now >= last_at + (FIRST_REDIAL_S if timeouts <= FIRST_REDIALS else later_s)
            and len(self._waiting) < PARALLEL_DIALS
            and address not in self._waiting
            and address not in self._own_addresses()
            and self._peers.peer_at(address) is None
            and self._redials.of(address.host).take(now)
        )

    def _can_be_dialled(self, candidate: Candidate) -> bool:
        """Return whether an address is within the limits and not our own. The pool dials ids."""
        if isinstance(candidate, EndpointId):
            return True
        host = candidate.host
        if len(self._waiting) >= MAX_WAITING or (self._per_host[host] >= MAX_PER_HOST and not is_local(host)):
            return False
        return candidate not in self._own_addresses()

    def _forget_oldest(self) -> None:
        candidate = next(iter(self._asked))
        del self._asked[candidate]
        if not isinstance(candidate, EndpointId):
            self._per_host[candidate.host] -= 1
            if not self._per_host[candidate.host]:
                del self._per_host[candidate.host]

    async def _dial_waiting(self) -> None:
        """Dial the waiting addresses in turn, in a task of its own: dead ones must not delay the search."""
        try:
            while self._waiting:
                address = next(iter(self._waiting))
                del self._waiting[address]
                await self._dial(address)
        finally:
            self._dialling -= 1

    async def _dial(self, address: SocketAddr) -> None:
        timeouts, _ = self._silent.pop(address, (0, inf))
        try:
            peer = await self._peers.meet(address)
        except DialTimeout:  # the announce is stale, or a router is in the way
            if len(self._silent) >= MAX_REMEMBERED:
                del self._silent[next(iter(self._silent))]
            self._silent[address] = timeouts + 1, anyio.current_time()
            self._unanswered(not timeouts)
        except SidecarError:
            return
        else:
            self._meet(peer)

    def _meet(self, peer: EndpointId) -> None:
        self._counters.meetings += 1
        self._topics.met(self._topic_id, peer)
