"""Keeps a connection open while a protocol or the host needs its peer, and closes it afterwards.

The side that dialled closes a gossip connection, because the other cannot know what it is needed for. The
exceptions are a pool that is nearly full, and Rust nodes, which may never close.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable
from functools import partial

import anyio

from kukuri_sidecar.net.quic import Connection
from kukuri_sidecar.node.peers.dial_scheduler import DialScheduler
from kukuri_sidecar.node.peers.links import Links
from kukuri_sidecar.node.peers.opinions import Opinions
from kukuri_sidecar.node.peers.records import PeerRecords, record_of
from kukuri_sidecar.wire.gossip_messages import ALPN as GOSSIP_ALPN
from kukuri_sidecar.wire.ids import EndpointId

IDLE_S = 30.0  # A connection without a lease stays open this long, so that the next use needs no dial.
LISTENER_IDLE_S = 45.0  # The side that was dialled waits longer, or its close could cross a new stream.
HOST = "host"  # This holder stands for ``peer.connect``.


class Leases:
    """Tracks who needs which peer, for each ALPN. Holding twice or releasing twice changes nothing."""

    def __init__(
        self,
        *,
        records: PeerRecords,
        links: Links,
        dials: DialScheduler,
        opinions: Opinions,
        connections: Callable[[EndpointId], Iterable[Connection]],
        is_crowded: Callable[[], bool],
    ) -> None:
        self._dials = dials
        self._is_crowded = is_crowded
        self._records = records
        self._links = links
        self._opinions = opinions
        self._connections = connections

    def hold(self, endpoint_id: EndpointId, holder: Hashable, alpn: str = GOSSIP_ALPN) -> None:
        """Keep the peer's connections of this ALPN open until ``release``. This does not dial."""
        record_of(self._records, endpoint_id).leases[alpn, holder] = None
        if alpn == GOSSIP_ALPN and (link := self._links.get(endpoint_id)):
            link.is_finishing = False

    def release(
        self, endpoint_id: EndpointId, holder: Hashable, alpn: str = GOSSIP_ALPN, *, lingers: bool = True
    ) -> None:
        """End a lease. If it ``lingers``, the connection stays for ``IDLE_S`` unless its place is needed."""
        if peer := self._records.get(endpoint_id):
            peer.leases.pop((alpn, holder), None)
            if lingers:
                peer.lingers = peer.lingers or alpn == GOSSIP_ALPN
                self.watch(endpoint_id, alpn)
            elif not (peer.connections or peer.leases):
                self._dials.withdraw(peer)
            elif peer.is_ours or any(one.is_iroh for one in peer.connections) or self._is_crowded():
                self.close_unused(endpoint_id)

    def forget(self, endpoint_id: EndpointId, holder: Hashable) -> None:
        """End a lease whose connection has been lost. A spare that remains idles out."""
        if peer := self._records.get(endpoint_id):
            peer.leases.pop((GOSSIP_ALPN, holder), None)
            if peer.connections and not peer.lingers:
                self.watch(endpoint_id, GOSSIP_ALPN)

    def watch(self, endpoint_id: EndpointId, alpn: str) -> None:
        """Close the peer's connections of this ALPN after ``IDLE_S``, unless they have a lease then."""

        def idle_out(is_inbound: bool, _: float) -> None:
            peer = self._records.get(endpoint_id)
            if alpn != GOSSIP_ALPN:
                for connection in self._connections(endpoint_id):
                    is_meant = connection.alpn == alpn and connection.inbound == is_inbound
                    if is_meant and not (peer and peer.is_leased(alpn)):
                        connection.close(0, "idle")
            elif peer:
                peer.lingers = False
                if peer.is_ours and not peer.is_for_host:
                    self.close_unused(endpoint_id)

        timer_queue, now = self._links.timer_queue, anyio.current_time()
        timer_queue.set((self, endpoint_id, alpn), now + IDLE_S, partial(idle_out, False))
        if alpn != GOSSIP_ALPN:
            timer_queue.set((self, endpoint_id, alpn, "in"), now + LISTENER_IDLE_S, partial(idle_out, True))

    def close_unused(self, endpoint_id: EndpointId) -> None:
        """Close the peer's gossip connection now, whoever dialled, unless it is leased, lingers or pinned."""
        peer = self._records.get(endpoint_id)
        is_pinned = self._opinions.of(endpoint_id).pinned
        if peer and peer.connections and not (peer.is_leased() or peer.lingers or is_pinned):
            self._links.finish(endpoint_id)
