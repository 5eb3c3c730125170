"""Dials the addresses that rendezvous found and passes the peers that answer to the topic.

Endpoint ids are passed on as they are: the topic's join supervisor dials them at the addresses in the address
book.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Callable
from typing import Protocol, TypeAlias

import anyio

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.events import Emit, PeerFoundEvent
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.rendezvous.counters import RendezvousCounters
from kukuri_sidecar.proto.dht.subnets import is_local
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId, TopicId

Candidate: TypeAlias = SocketAddr | EndpointId
"""The address or the id of a possible member."""

MAX_REMEMBERED = 512  # candidates per topic; a DHT answer may hold hundreds of false ones
ASK_AGAIN_S = 300.0  # a candidate that did not help is not tried again earlier
MAX_PER_HOST = 8  # addresses at one public IP in that time: anyone may announce a third party's
MAX_WAITING = 64  # further ones are dropped, and the next lookup finds them again
PARALLEL_DIALS = 4  # per topic; the pool has a limit over all topics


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
    ) -> None:
        self._topic_id = topic_id
        self._peers = peers
        self._topics = topics
        self._own_addresses = own_addresses
        self._emit = emit
        self._counters = counters
        self._asked: dict[Candidate, float] = {}  # candidate -> when it may be tried again, ascending
        self._per_host: Counter[str] = Counter()  # of the addresses in ``_asked``
        self._waiting: dict[SocketAddr, None] = {}
        self._dialling = 0

    async def run(self, candidates: AsyncIterator[Candidate]) -> None:
        """Try every useful candidate until cancelled; several sources may run at once."""
        async with anyio.create_task_group() as tasks:
            async for candidate in candidates:
                if not self._is_worth_a_try(candidate):
                    continue
                self._report(candidate)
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
        try:
            peer = await self._peers.meet(address)
        except SidecarError:
            return  # most announces in a public DHT are stale
        self._meet(peer)

    def _meet(self, peer: EndpointId) -> None:
        self._counters.meetings += 1
        self._topics.met(self._topic_id, peer)
