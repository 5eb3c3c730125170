"""Learns our public address from the home relay, where neither the DHT nor an interface tells it."""

from __future__ import annotations

import logging
from math import inf
from urllib.parse import urlsplit

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.net.hosts import resolve_host
from kukuri_sidecar.net.own_line import own_line
from kukuri_sidecar.net.quic import QuicEndpoint
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.lower_layers import proxy_of
from kukuri_sidecar.node.reachability.home_relay import HomeRelay
from kukuri_sidecar.node.reachability.local_endpoint import LocalEndpoint
from kukuri_sidecar.node.service import NetworkChange, NodeContext, Service
from kukuri_sidecar.proto.quic.address_discovery import MAX_DATAGRAMS, PORT, AddressQuery
from kukuri_sidecar.wire.addr import HostPort, SocketAddr, is_public

QUERY_S = 3.0  # Timeout of a query, as in iroh.
FRESH_S = 20.0  # Routers forget an unused port after 30 s or more, so an older answer may be wrong.
SILENT_S = (
    300.0  # Many relays do not offer the service, so one that has not answered is left alone this long.
)
_NEWS = NetworkChange.MOVED | NetworkChange.HOME_RELAY | NetworkChange.REBOUND | NetworkChange.UDP_RETURNED

_log = logging.getLogger(__name__)


class AddressDiscovery(Service):
    """Asks after each change of network or relay, and again when hole punching needs a fresh address."""

    def __init__(
        self, context: NodeContext, endpoint: QuicEndpoint, home: HomeRelay, local: LocalEndpoint
    ) -> None:
        self._context = context
        self._endpoint = endpoint
        self._home = home
        self._local = local
        self._wanted = Bell()
        self._next_at = -inf

    def refresh(self) -> None:
        """Ask again, unless the last answer is still fresh."""
        if anyio.current_time() >= self._next_at:
            self._wanted.ring()

    def configure(self, config: Config) -> None:
        """Ask if the new configuration needs it, as when the DHT is switched off."""
        self.refresh()

    def network_changed(self, change: NetworkChange) -> None:
        """Ask again, because the last answer was for another network, relay or port."""
        if change & _NEWS:
            self._wanted.ring()

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Ask whenever that is wanted, until cancelled."""
        task_status.started()
        while True:
            await self._wanted.wait()
            self._next_at = inf
            seen: list[SocketAddr] = []
            relays = await self._relays()
            async with anyio.create_task_group() as tasks:
                for relay, name in relays:
                    tasks.start_soon(self._ask, relay, name, seen)
            self._next_at = anyio.current_time() + (SILENT_S if relays and not seen else FRESH_S)
            if not self._wanted.is_rung:  # Otherwise the network has changed meanwhile.
                self._local.seen_by_relay = tuple(sorted(seen))
                self._local.check()

    async def _relays(self) -> list[tuple[SocketAddr, str | None]]:
        """Return the home relay's address and name for each IP version in which we lack a public address."""
        url, config = self._home.url, self._context.config
        # Behind a proxy the relay is not meant to learn our address.
        if url is None or proxy_of(config, url) or self._local.is_udp_blocked:
            return []
        others = (one for one in self._local.addresses() if one not in self._local.seen_by_relay)
        lacking = {one.is_ipv6 for one in self._local.addresses()}
        lacking -= {one.is_ipv6 for one in others if is_public(one.host)}
        host = (urlsplit(url).hostname or "").removesuffix(".")
        found = await resolve_host(HostPort(host, PORT)) if lacking else ()
        chosen = {one.is_ipv6: one for one in found if one.is_ipv6 in lacking and is_public(one.host)}
        return [(one, None if one.host == host else host) for one in chosen.values()]

    async def _ask(self, relay: SocketAddr, name: str | None, seen: list[SocketAddr]) -> None:
        sender, receiver = anyio.create_memory_object_stream[bytes](MAX_DATAGRAMS)

        def arrived(datagram: bytes) -> None:
            if sender.statistics().current_buffer_used < MAX_DATAGRAMS:
                sender.send_nowait(datagram)

        try:
            with (
                sender,
                receiver,
                self._endpoint.diverting(relay, arrived),
                own_line().move_on_after(QUERY_S),
            ):
                query = AddressQuery(relay, name, anyio.current_time())
                while True:
                    self._endpoint.send_datagrams(
                        [(one, relay) for one in query.datagrams(anyio.current_time())]
                    )
                    if query.is_over:
                        break
                    with anyio.CancelScope(deadline=query.deadline()) as waiting:
                        query.receive(await receiver.receive(), anyio.current_time())
                    if waiting.cancelled_caught:
                        query.on_deadline(anyio.current_time())
                if query.observed and is_public(query.observed.host):
                    seen.append(query.observed)
        except Exception:  # Bytes from outside must not end the node, whatever aioquic makes of them.
            _log.exception("asking the relay for our address failed")
