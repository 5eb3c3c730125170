"""Dials the addresses of possible topic members, and reports their endpoint ids to the topic service.

If rendezvous found an id instead of an address, we report the id without dialling.

Two peers behind NATs can connect only if they dial each other within about 30 s, the lifetime of a NAT
mapping. So a silent address is dialled again when a lookup returns it, as far as the pool's back-off allows.
Between those dials the pool keeps our NAT open for it (see ``node.peers.absences``).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Literal, Protocol, TypeAlias

import anyio

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.errors import DialTimeout, SidecarError
from kukuri_sidecar.events import Emit, PeerFoundEvent
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.rendezvous.counters import RendezvousCounters
from kukuri_sidecar.node.rendezvous.stopwatch import Stopwatch
from kukuri_sidecar.proto.buckets import BucketPerKey
from kukuri_sidecar.proto.dht.subnets import is_local
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId, TopicId

Candidate: TypeAlias = SocketAddr | EndpointId
"""The socket address or endpoint id of a peer that may be a member of the topic."""

# Per topic, we remember this many peers that we have tried to contact. The limit is needed because a DHT
# response may hold hundreds of fake addresses.
MAX_REMEMBERED = 512
# We wait this long before contacting the same possible topic member again.
ASK_AGAIN_S = 300.0
# At most this many ports of one public IP are dialled within ASK_AGAIN_S. Otherwise an attacker could make us
# flood a victim by announcing many ports at the victim's IP.
MAX_PER_HOST = 8
# Length of the dial queue. Addresses that do not fit are dropped; the next lookup finds them again.
MAX_WAITING = 64
# Maximum number of concurrent dials per topic; the peer pool also limits the total over all topics.
PARALLEL_DIALS = 4
# A new search without a neighbour dials this many at once, for FIRST_S. The DHT keeps the address of every
# member who left in the last 30 minutes, and those who are online must not wait behind them.
FIRST_PARALLEL_DIALS = 32
FIRST_S = 10.0
# We redial one IP address at most this many times every ASK_AGAIN_S seconds, counting all its ports together.
REDIALS_PER_HOST = 6


class CandidateListener(Protocol):
    """The callbacks through which the search for topic members reports the peers that it finds."""

    def met(self, topic_id: TopicId, peer: EndpointId) -> None:
        """Report a newly discovered peer that may be a member of the topic."""

    def knows(self, topic_id: TopicId, peer: EndpointId) -> bool:
        """Return whether the peer is our neighbour in the topic."""

    def on_join_timeout(self, peer: EndpointId) -> None:
        """Forget a peer that has not answered our gossip Join. Does nothing if the peer is a neighbour."""


class CandidateDialer:
    """Dials possible members of one topic, limiting concurrent dials and how often each peer is retried."""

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
        on_silence: Callable[[SocketAddr], None] = lambda _: None,
    ) -> None:
        """Create the dialer for one topic.

        The dialer calls ``unanswered(is_new)`` after each dial timeout, so that the caller can try to reach
        the peer through a relay. ``is_new`` is True if this appears to be the peer's first timeout.
        """
        self._is_isolated = is_isolated
        self._unanswered = unanswered
        self._on_silence = on_silence
        self._topic_id = topic_id
        self._peers = peers
        self._topics = topics
        self._own_addresses = own_addresses
        self._emit = emit
        self._counters = counters
        # Key: an address or endpoint id that we have tried. Value: the earliest time for a retry. Entries are
        # ordered by that time.
        self._asked: dict[Candidate, float] = {}
        # Number of recently dialled ports per IP address.
        self._per_host: Counter[str] = Counter()
        self._waiting: dict[SocketAddr, None] = {}
        # The addresses that ``unanswered`` has been told of.
        self._silent: BoundedMap[SocketAddr, None] = BoundedMap(MAX_REMEMBERED)
        self._redials = BucketPerKey(REDIALS_PER_HOST / ASK_AGAIN_S, REDIALS_PER_HOST, MAX_REMEMBERED)
        # Key: an address that was found. Value: reports the time of that look-up.
        self._unproven: BoundedMap[SocketAddr, Callable[[], None]] = BoundedMap(MAX_REMEMBERED)
        self._running: set[SocketAddr] = set()
        self._dialling = 0
        self._began_at = anyio.current_time()

    @property
    def silent(self) -> list[SocketAddr]:
        """The addresses whose last dial was not answered."""
        return list(self._silent)

    async def run(
        self,
        candidates: AsyncIterator[Candidate],
        counters: RendezvousCounters | None = None,
        stopwatch: Stopwatch | None = None,
        found_by: Literal["dht", "provider"] = "dht",
    ) -> None:
        """Report the endpoint ids of possible topic members, so that gossip can send them a Join.

        If a candidate is an address, we first dial it to learn the id. We skip neighbours and rate-limit
        retries. This method runs until cancelled, and several calls may run concurrently, each with
        ``counters`` and a ``stopwatch`` of its own for the candidates.
        """
        absences = self._peers.absences
        async with anyio.create_task_group() as tasks:
            async for candidate in candidates:
                if stopwatch and not stopwatch.is_stopped:
                    self._time(candidate, stopwatch)
                known = candidate if isinstance(candidate, EndpointId) else self._peers.peer_at(candidate)
                if known and self._peers.knows(known):
                    self._peers.note_found(known, found_by)
                # Whom a full pool would not take is not dialled, but a lonely topic reports what it finds.
                if not (self._is_isolated() or self._peers.shares.takes(self._topic_id, None)):
                    continue
                is_first = self._is_worth_a_try(candidate)
                if is_first:
                    (counters or self._counters).candidates += 1
                    self._report(candidate, found_by)
                if isinstance(candidate, EndpointId):
                    if is_first:  # The join that began this search is news, but reading an id again is not.
                        self._peers.note_found(candidate, found_by)
                        absences.end(candidate, self._began_at)
                        self._meet(candidate)
                    continue
                if not absences.claim_dial(candidate, self._began_at):
                    self._note_silence(candidate)
                    continue
                if not (is_first or self._take_redial(candidate)):
                    continue
                self._waiting[candidate] = None
                if self._dialling < self._parallel_dials():
                    self._dialling += 1
                    tasks.start_soon(self._dial_waiting)

    def _time(self, candidate: Candidate, stopwatch: Stopwatch) -> None:
        """Count an address as found only once it answers, because it may be stale, forged or our own."""
        if isinstance(candidate, EndpointId) or self._peers.peer_at(candidate):
            stopwatch.stop()
        elif candidate not in self._unproven:
            self._unproven.add(candidate, partial(stopwatch.stop, stopwatch.elapsed_s()))

    def _parallel_dials(self) -> int:
        is_first = self._is_isolated() and anyio.current_time() < self._began_at + FIRST_S
        return FIRST_PARALLEL_DIALS if is_first else PARALLEL_DIALS

    def _report(self, candidate: Candidate, found_by: Literal["dht", "provider"]) -> None:
        self._emit(
            PeerFoundEvent(
                endpoint_id=candidate.hex() if isinstance(candidate, EndpointId) else None,
                source="rendezvous",
                found_by=found_by,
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
        if self._is_neighbor(candidate):
            return False
        if len(self._asked) >= MAX_REMEMBERED:
            self._forget_oldest()
        self._asked[candidate] = now + ASK_AGAIN_S
        if not isinstance(candidate, EndpointId):
            self._per_host[candidate.host] += 1
        return True

    def _is_neighbor(self, candidate: Candidate) -> bool:
        known = candidate if isinstance(candidate, EndpointId) else self._peers.peer_at(candidate)
        return known is not None and self._topics.knows(self._topic_id, known)

    def _take_redial(self, address: SocketAddr) -> bool:
        """Return whether an address that timed out may be redialled now; if so, consume a rate limit token.

        Redials are allowed only while the dial queue is short, so they never crowd out new addresses.
        """
        return (
            address in self._silent
            and len(self._waiting) < PARALLEL_DIALS
            and address not in self._waiting
            and address not in self._own_addresses()
            and address not in self._running
            and not self._is_neighbor(address)
            and self._redials.of(address.host).take(anyio.current_time())
        )

    def _can_be_dialled(self, candidate: Candidate) -> bool:
        """Return False if the address is ours, the dial queue is full, or the IP has had too many dials."""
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
        """Dial the queued addresses in turn. This is a separate task, so dials do not delay lookups."""
        try:
            while self._waiting and self._dialling <= self._parallel_dials():
                address = next(iter(self._waiting))
                del self._waiting[address]
                await self._dial(address)
        finally:
            self._dialling -= 1

    async def _dial(self, address: SocketAddr) -> None:
        self._running.add(address)
        try:
            peer = await self._peers.meet(address)
        except DialTimeout:  # the announced address is stale, or a NAT drops our packets
            self._note_silence(address)
        except SidecarError:
            self._silent.pop(address, None)
        else:
            self._silent.pop(address, None)
            if report_time := self._unproven.pop(address, None):
                report_time()
            self._meet(peer)
        finally:
            self._running.discard(address)

    def _note_silence(self, address: SocketAddr) -> None:
        # When a new peer does not answer, the caller tries to reach it through a relay. Normally only a new
        # IP counts as a new peer, because a symmetric NAT gives one peer many ports. While we have no
        # neighbour, a new port counts too.
        is_new = address not in self._silent and (
            self._is_isolated() or all(other.host != address.host for other in self._silent)
        )
        self._silent.add(address, None)
        self._on_silence(address)
        self._unanswered(is_new)

    def _meet(self, peer: EndpointId) -> None:
        self._counters.meetings += 1
        self._topics.met(self._topic_id, peer)
