"""Finds peers and announces our addresses on the local network. Compatible with iroh's mDNS lookup."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable, Sequence

import anyio

from kukuri_sidecar.errors import NoAddresses, Offline
from kukuri_sidecar.events import Emit
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.net.interfaces import Link, links
from kukuri_sidecar.net.multicast import PORT, Multicast
from kukuri_sidecar.node.discovery.local_topics import LocalTopics
from kukuri_sidecar.node.discovery.provider import MAX_ADDRESSES, Disclosure, Discovered, found_event
from kukuri_sidecar.node.states import LocalFacts
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.local.responder import (
    AnnounceRecord,
    EndpointFound,
    EndpointGone,
    Introduce,
    LocalCore,
    LocalEffect,
    LocalInput,
    Look,
    MulticastReceived,
    SendMulticast,
)
from kukuri_sidecar.proto.tally import Tally
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import is_valid_endpoint_id
from kukuri_sidecar.wire.local_record import TTL_S, LocalRecord, is_question

# A lookup lasts this long, enough for four mDNS queries; a live endpoint answers the first within 0.3 s.
PATIENCE_S = 3.0
# After joining or leaving a topic, wait this long so that one mDNS announcement covers a burst of changes.
SETTLE_S = 0.05


class LocalNetwork:
    """Finds endpoints and announces our own addresses by mDNS.

    It uses every network interface that has one of our addresses. If ``interfaces`` is not empty, the
    interface's name must also be listed there.
    """

    def __init__(
        self,
        own_id: EndpointId,
        own_addresses: Callable[[], tuple[SocketAddr, ...]],
        nearby: LocalTopics,
        tally: Tally,
        interfaces: tuple[str, ...],
        *,
        timer_queue: TimerQueue,
        emit: Emit,
        rng: Rng,
    ) -> None:
        self._own_id = own_id
        self._own_addresses = own_addresses
        self._nearby = nearby
        self._interfaces = interfaces
        self._tally = tally
        self._timer_queue = timer_queue
        self._emit = emit
        self._core = LocalCore(own_id, rng)
        self._multicast = Multicast(self._received)
        self._data = EndpointData()
        self._reached = 0  # Counts the network interfaces on which the last datagram was sent.
        self._is_deaf = False  # True from a send until anything arrives, normally our own copy.
        self._is_running = anyio.Event()
        self._news = Bell()

    @property
    def name(self) -> str:
        """The name of this discovery source in events and results."""
        return "local"

    def disclosure(self) -> Disclosure:
        """Describe for the privacy report what mDNS reveals.

        Anyone on the local network can read our record. Only those who already know an endpoint's id can tell
        that we are querying for that endpoint.
        """
        return Disclosure(
            observable="everybody on the local network sees that an iroh node is here, and who knows an"
            " endpoint id, whether we look for it",
            visible_to="everybody on the local network, with the number of our topics; who knows a topic sees"
            " that we are in it",
            kept_s=float(TTL_S),
        )

    async def run(self) -> None:
        """Send and answer mDNS queries until cancelled, then withdraw our mDNS record."""
        try:
            async with anyio.create_task_group() as tasks:
                await tasks.start(self._multicast.run)
                self._multicast.follow(self._wanted_links())
                self._nearby.announcer = self
                self._is_running.set()
                self._say()
                self._feed(Look())
                await anyio.sleep_forever()
        finally:
            self._is_running = anyio.Event()
            # Withdraw our mDNS record, unless a newer ``LocalNetwork`` object is now announcing it.
            if self._nearby.announcer is self:
                self._nearby.announcer = None
                self._feed(AnnounceRecord(None))
            self._timer_queue.cancel(self)
            self._timer_queue.cancel(("tags", self))
            self._multicast.close()

    async def resolve(self, endpoint_id: EndpointId) -> AsyncIterator[Discovered]:
        """Query mDNS for the endpoint, and yield its record and any updates for ``PATIENCE_S`` seconds."""
        until = anyio.current_time() + PATIENCE_S
        self._feed(Look(endpoint_id))
        last: LocalRecord | None = None
        while True:
            record = self._core.cache.get(endpoint_id)
            if record is not None and record != last:
                last = record
                yield self._discovered(record)
            if not await self._news.next(deadline=until):
                return

    async def publish(self, data: EndpointData) -> int:
        """Announce our record by mDNS and return the number of interfaces it was sent on.

        Later queries are answered with this record. Raises Offline if no interface accepts multicast, and
        NoAddresses if the record has no addresses.
        """
        await self._is_running.wait()
        self._multicast.follow(self._wanted_links())
        self._data = data
        self._say()
        if data.addresses and not self._reached:
            taken = f"another program keeps UDP port {PORT} for itself"
            raise Offline(
                taken if self.is_port_taken else "no local network supports multicast"
            ) from self._multicast.last_error
        if data != EndpointData() and not data.addresses:
            raise NoAddresses("the local network keeps no record without addresses", source_errors={})
        return self._reached

    def facts(self) -> LocalFacts:
        """Return the number of multicast interfaces, the number of messages received, and any error.

        The message count includes our own looped-back messages.
        """
        error = Offline.kind if self._multicast.last_error else None
        return LocalFacts(
            len(self._multicast.links), self._core.counters.received, error, self._is_deaf, self.is_port_taken
        )

    @property
    def is_port_taken(self) -> bool:
        """Return whether another program holds the multicast port exclusively."""
        return self._multicast.is_port_taken

    @property
    def is_forbidden(self) -> bool:
        """Return whether the operating system denies this app access to the local network."""
        return self._multicast.is_forbidden

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the usage of the record cache and multicast limits, as name -> (used, limit)."""
        return self._core.cache.fill() | self._multicast.fill()

    # --- events that trigger a new mDNS announcement ---------------------------------------------------

    def topics_changed(self) -> None:
        """Announce a new mDNS record soon, because our topics have changed."""
        self._timer_queue.set(("tags", self), anyio.current_time() + SETTLE_S, lambda _: self._say())

    def introduce(self) -> None:
        """Announce our mDNS record at once. Call this when a new local peer appears in one of our topics."""
        self._feed(Introduce())

    def network_changed(self) -> None:
        """Switch to the current network interfaces, announce our record on them and query for endpoints."""
        self._multicast.follow(self._wanted_links())
        # Skip the announcement if our record lists an address that this machine no longer has. ``publish``
        # will soon be called with the new addresses.
        if set(self._data.addresses) <= set(self._own_addresses()):
            self._say()
        self._feed(Look())

    # --- input and output of the mDNS state machine ----------------------------------------------------

    def _say(self) -> None:
        record = None
        if self._data.addresses:
            record = LocalRecord(
                self._own_id, self._data.addresses, self._data.relay_urls[:1], self._nearby.tags()
            )
        self._feed(AnnounceRecord(record))

    def _received(self, data: bytes, sender: str) -> None:
        self._is_deaf = False
        self._feed(MulticastReceived(data, sender))

    def _feed(self, event: LocalInput) -> None:
        now = anyio.current_time()
        self._perform(self._core.handle(event, now))
        if self._is_running.is_set():
            self._timer_queue.set(self, self._core.deadline(), self._on_time)

    def _on_time(self, now: float) -> None:
        self._perform(self._core.on_deadline(now))
        self._timer_queue.set(self, self._core.deadline(), self._on_time)

    def _perform(self, effects: Sequence[LocalEffect]) -> None:
        for effect in effects:
            match effect:
                case SendMulticast(data, is_ipv6):
                    self._reached, self._is_deaf = self._multicast.send(data, is_ipv6), True
                    if is_question(data):
                        self._tally.asked()
                        if not self._reached:
                            self._tally.missed(self.name, Offline.kind)
                case EndpointFound(record):
                    self._found(record)
                case EndpointGone(endpoint_id):
                    self._nearby.gone(endpoint_id)

    def _found(self, record: LocalRecord) -> None:
        discovered = self._discovered(record)
        if not discovered.addresses or not is_valid_endpoint_id(record.endpoint_id):
            return
        self._tally.answered(self.name, anyio.current_time())
        self._news.ring()
        self._emit(found_event(discovered))
        self._nearby.found(discovered, record.topic_tags)

    def _discovered(self, record: LocalRecord) -> Discovered:
        """Convert an mDNS record to a lookup result.

        Off-link addresses are dropped, so a forged record cannot make us dial remote hosts.
        """
        here = self._multicast.links
        near = [one for one in record.addresses if one.port and any(link.reaches(one.host) for link in here)]
        return Discovered(record.endpoint_id, tuple(near[:MAX_ADDRESSES]), record.relay_urls, self.name)

    def _wanted_links(self) -> Iterable[Link]:
        own = [address.host for address in self._own_addresses()]
        return [
            link
            for link in links()
            if any(str(one.ip) in own for one in link.addresses)
            and (not self._interfaces or link.name in self._interfaces)
        ]
