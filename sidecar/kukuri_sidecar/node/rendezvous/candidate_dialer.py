"""Dials the addresses that rendezvous found and passes the peers that answer to the topic.

Endpoint ids are passed to the topic without a dial; the topic dials them using the address book.

If both peers are behind NATs, a dial succeeds only within about 30 s after the other peer's dial opened its
NAT mapping. So an address that timed out is redialled when a lookup returns it again. The first redials keep
our mapping open for 80 s. After that we redial once a minute while we have no neighbour, which is often
enough to hit the 80 s window of a peer that has just joined.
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

# Maximum number of tried candidates remembered per topic; a DHT answer may hold hundreds of fake addresses.
MAX_REMEMBERED = 512
# A tried candidate is forgotten after this time, so that it can be tried again.
ASK_AGAIN_S = 300.0
# Maximum number of ports tried per public IP within ASK_AGAIN_S, because anyone can announce a victim's IP.
MAX_PER_HOST = 8
# Length of the dial queue. Addresses that do not fit are dropped; the next lookup finds them again.
MAX_WAITING = 64
# Maximum number of concurrent dials per topic; the peer pool also limits the total over all topics.
PARALLEL_DIALS = 4
FIRST_REDIALS = 3
# Minimum pause before each of the first redials; waiting for the next DHT lookup adds up to 10 s.
FIRST_REDIAL_S = 15.0
LATER_REDIAL_S = 55.0
# Redials allowed per IP address (all ports together) in ASK_AGAIN_S; this is also the burst size.
REDIALS_PER_HOST = 6


class CandidateListener(Protocol):
    """The callbacks that rendezvous needs from the topic service."""

    def met(self, topic_id: TopicId, peer: EndpointId) -> None:
        """Handle a possible topic member that answered our dial or whose endpoint id was discovered."""

    def knows(self, topic_id: TopicId, peer: EndpointId) -> bool:
        """Return whether the peer is our neighbour in the topic."""

    def asked_in_vain(self, peer: EndpointId) -> None:
        """Handle the timeout of a speculative Join, sent to a peer that was not known to be a member."""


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
        """``unanswered(is_first)`` is called on each dial timeout; True means the address's first timeout."""
        self._is_isolated = is_isolated
        self._unanswered = unanswered
        self._topic_id = topic_id
        self._peers = peers
        self._topics = topics
        self._own_addresses = own_addresses
        self._emit = emit
        self._counters = counters
        # Maps each tried candidate to the time when it may be tried again, earliest first.
        self._asked: dict[Candidate, float] = {}
        # Number of addresses in ``_asked`` for each IP address.
        self._per_host: Counter[str] = Counter()
        self._waiting: dict[SocketAddr, None] = {}
        # Maps each unresponsive address to (consecutive dial timeouts, time of the last timeout).
        self._silent: dict[SocketAddr, tuple[int, float]] = {}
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
        """Return whether an address that timed out may be redialled now; if so, charge its rate limit.

        Redials are allowed only while the dial queue is short, so they never crowd out new addresses.
        """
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
        """Return False for our own address or one over the dial limits. Endpoint ids always pass."""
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
        """Dial the queued addresses in turn, in a separate task so that timeouts do not delay lookups."""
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
        except DialTimeout:  # the announced address is stale, or a NAT drops our packets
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
