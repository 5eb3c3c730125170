"""Sends a tiny datagram, a nudge, to each address at which we wait for somebody.

That keeps our router open for their call, and an answer shows that they are back. A nudge looks like a packet
of an unknown QUIC connection, so a sidecar answers it with a stateless reset.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable

import anyio
from anyio.abc import TaskGroup
from msgspec import Struct

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.net.hosts import resolve_host
from kukuri_sidecar.net.relay_paths import is_relayed
from kukuri_sidecar.net.udp import Datagram
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.demux import NUDGE_ANSWER_BYTES, NUDGE_BYTES
from kukuri_sidecar.wire.addr import HostPort, SocketAddr, is_ip_literal
from kukuri_sidecar.wire.ids import EndpointId

PAUSE_MIN_S, PAUSE_MAX_S = 20.0, 25.0  # Linux routers forget an unanswered flow after 30 s.
# The rest is ours.
MAX_NUDGED = 32  # These cost 6 MB a day.
ANSWERS_PER_S = 10
ALL_ANSWERED_S = 50.0  # A large keeper answers faster, as after its restart all its peers wait for that.
# Anybody can forge a nudge, so those of one address lead to this many dials, and then to one per pause.
# The first pauses are short, as a keeper that has just started answers but may be too busy for a handshake.
NEWS_BURST, NEWS_PAUSES_S = 3, (30.0, 60.0, 120.0, 240.0, 480.0, 900.0)

Place = SocketAddr | HostPort


class _Wait(Struct, frozen=True):
    peer: EndpointId | None  # None if we know only the address.
    until: float


class Nudges:
    """Calls ``heard`` with an awaited address that has nudged or answered, and with its peer."""

    def __init__(
        self,
        context: NodeContext,
        send: Callable[[list[Datagram]], None],
        heard: Callable[[SocketAddr, EndpointId | None], None],
        may_send: Callable[[EndpointId, Place], bool] = lambda *_: True,
    ) -> None:
        self.tasks: TaskGroup | None = None  # Host names are looked up here.
        self.may_send = may_send
        self._context = context
        self._send = send
        self._heard = heard
        self._waits: dict[Place, _Wait] = {}
        self._names: dict[Place, Place] = {}  # The host name behind each address of the latest round.
        per_s = max(ANSWERS_PER_S, context.config.max_peers / ALL_ANSWERED_S)
        self._answers = TokenBucket(per_s, per_s)
        # For each address, the dials that it has caused and the time of the last one.
        self._news: BoundedMap[Place, tuple[int, float]] = BoundedMap(2 * MAX_NUDGED)

    def __len__(self) -> int:
        return len(self._waits)

    def start(self, address: Place, peer: EndpointId | None, for_s: float) -> None:
        """Nudge the address for this long. If there are too many, the one that ends first is left out."""
        now, waits = anyio.current_time(), self._waits
        if peer is None and self.peer_at(address):
            return
        if not waits:
            self._book(now)
        waits[address] = _Wait(peer, now + for_s)
        if len(waits) > MAX_NUDGED:
            del waits[min(reversed(waits), key=lambda one: waits[one].until)]

    def peer_at(self, address: Place) -> EndpointId | None:
        """Return the peer for which we wait at the address."""
        wait = self._waits.get(address)
        return wait.peer if wait and anyio.current_time() < wait.until else None

    def addresses_of(self, peer: EndpointId) -> list[Place]:
        """Return the addresses at which we wait for a peer."""
        return [address for address, wait in self._waits.items() if wait.peer == peer]

    def stop(self, peer: EndpointId | None) -> None:
        """Stop waiting for a peer, or wherever we know only the address."""
        self._waits = {address: wait for address, wait in self._waits.items() if wait.peer != peer}

    def stop_at(self, address: Place) -> None:
        """Stop waiting at an address, where a handshake has shown who is there."""
        self._waits.pop(address, None)
        self._news.pop(address, None)

    def keep_only(self, peers: Container[EndpointId]) -> None:
        """Stop waiting for anybody else."""
        self._waits = {address: wait for address, wait in self._waits.items() if wait.peer in peers}

    def send(self, addresses: Iterable[Place]) -> None:
        """Nudge these IP addresses once."""
        self._send([(self._noise(NUDGE_BYTES), address) for address in addresses])

    def received(self, batch: Iterable[Datagram]) -> None:
        """Handle nudges and their answers."""
        now = anyio.current_time()
        for data, source in batch:
            if not self._may_use(address := SocketAddr(*source)):
                continue
            if len(data) == NUDGE_BYTES and self._answers.take(now):
                self._send([(self._noise(NUDGE_ANSWER_BYTES), address)])
            place = address if address in self._waits else self._names.get(address, address)
            if (wait := self._waits.get(place)) and self._take_news(place, now):
                self._heard(address, wait.peer)

    def _take_news(self, place: Place, now: float) -> bool:
        dials, last_at = self._news.get(place, (0, now))
        if now >= last_at + NEWS_BURST * NEWS_PAUSES_S[-1]:
            dials = 0
        if dials >= NEWS_BURST and now < last_at + NEWS_PAUSES_S[: dials - NEWS_BURST + 1][-1]:
            return False
        self._news.renew(place, (dials + 1, now))
        return True

    def _may_use(self, place: Place) -> bool:
        config = self._context.config
        return not config.offline and (config.relay.mode != "only" or is_relayed(place))

    def _book(self, now: float) -> None:
        pause_s = PAUSE_MIN_S + (PAUSE_MAX_S - PAUSE_MIN_S) * self._context.rng.random()
        self._context.timer_queue.set(self, now + pause_s, self._nudge)

    def _nudge(self, now: float) -> None:
        self._waits = {address: wait for address, wait in self._waits.items() if now < wait.until}
        self._names = {}
        if self._waits:
            self._book(now)
        addresses = []
        for place in filter(self._may_use, self._waits):
            if (peer := self._waits[place].peer) and not self.may_send(peer, place):
                continue
            if is_ip_literal(host := HostPort(*place)):
                addresses.append(place)
            elif self.tasks:
                self.tasks.start_soon(self._nudge_name, host)
        if addresses:
            self.send(addresses)

    async def _nudge_name(self, name: HostPort) -> None:
        """Look the name up each time, as it may only exist while its machine runs."""
        addresses = [*filter(self._may_use, await resolve_host(name))]
        self._names |= dict.fromkeys(addresses, name)
        self.send(addresses)

    def _noise(self, size: int) -> bytes:
        """Return random bytes that begin with the bits 010: a QUIC short header, but never KRPC's 'd'."""
        bits = 8 * size - 3
        return (0b010 << bits | self._context.rng.getrandbits(bits)).to_bytes(size)
