"""Maps our UDP port at the router by PCP, NAT-PMP or UPnP, so that peers outside the LAN can dial us.

Leases are short and renewed at half their lifetime. They are released at shutdown, or expire if the process
is killed. If the router announces a restart (PCP, NAT-PMP), the mapping is requested again at once.

Nothing is sent if there is no router. A router that supports none of the protocols receives about six
datagrams every half hour.
"""

from __future__ import annotations

import ipaddress
import logging
import socket
import sys
from collections.abc import Callable
from contextlib import suppress

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.net.gateway import find_gateway
from kukuri_sidecar.net.quic import QuicEndpoint
from kukuri_sidecar.net.udp import MAX_DATAGRAM_BYTES
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.reachability.local_endpoint import LocalEndpoint
from kukuri_sidecar.node.service import NetworkChange, NodeContext, Service
from kukuri_sidecar.wire.addr import SocketAddr, is_public

# We request short port mapping leases (iroh uses 2 h), because a killed process cannot release its lease.
LEASE_S = 600
# Routers serve PCP and NAT-PMP on this port (RFC 6887 section 19.1, RFC 6886 section 3.1).
ROUTER_PORT = 5351
# Routers announce a restart to this multicast address (RFC 6887 section 14.1.3, RFC 6886 section 3.2.1).
ANNOUNCEMENTS = ("224.0.0.1", 5350)
# Wait this long before requesting a lost port mapping again. The wait is short because the router may only be
# restarting.
AGAIN_S = 10.0
# Wait this long before retrying if the router refused or never answered. A network change ends the wait.
REST_S = 1_800.0
# Releasing a UPnP lease may take at most this long, because the process must shut down within 1.5 s.
REMOVE_S = 0.5

_log = logging.getLogger(__name__)


class PortMapping(Service):
    """Keeps our UDP port mapped at the router and stores the external address in ``LocalEndpoint.mapped``."""

    def __init__(self, context: NodeContext, endpoint: QuicEndpoint, local: LocalEndpoint) -> None:
        self.is_on = context.config.net.port_mapping
        self._endpoint = endpoint
        self._local = local
        self._rng = context.rng
        self._is_asking = self._is_stopping = False
        self._news = Bell()
        self._released = anyio.Event()
        # This callback passes router announcements to the latest ``PortLease``. It is a no-op until a lease
        # exists.
        self._announced: Callable[[bytes, float], None] = lambda *_: None
        # A router announcement cancels this scope, which wakes the task that maintains the mapping.
        self._waiting = anyio.CancelScope()

    def configure(self, config: Config) -> None:
        """Enable or disable port mapping. Disabling it releases the current lease."""
        if config.net.port_mapping is not self.is_on:
            self.is_on = config.net.port_mapping
            self._news.ring()

    def network_changed(self, change: NetworkChange) -> None:
        """Map the port again when the router or our port may have changed."""
        if change & (NetworkChange.MOVED | NetworkChange.REBOUND):
            self._news.ring()

    async def fall_silent(self) -> None:
        """Wait until the router has been told to release the port."""
        if self._is_asking:
            await self._released.wait()

    async def stop(self, deadline: float) -> None:
        """Trigger the release of the port mapping, without waiting for it to finish."""
        self.is_on, self._is_stopping = False, True
        self._news.ring()

    def observable(self) -> tuple[str, ...]:
        """Describe, for the privacy report, what port mapping reveals to the router and the LAN."""
        text = "our router hears which UDP port we use, and the local network that we look for such a router"
        return (text,) if self._is_asking else ()

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Keep the port mapped until cancelled."""
        task_status.started()
        while True:
            self._news.clear()
            self._released = anyio.Event()
            target = self._mapping_target() if self.is_on else None
            self._is_asking = target is not None
            async with anyio.create_task_group() as life:
                if target:
                    life.start_soon(self._live, *target)
                    life.start_soon(self._listen, *target[:2])
                await self._news.wait()
                life.cancel_scope.cancel()
            self._released.set()
            self._tell(None)

    def _mapping_target(self) -> tuple[str, str, int] | None:
        """Return (gateway IP, our LAN IP, UDP port to map); None if there is nothing to map."""
        ports = {address.host: address.port for address in self._endpoint.bound if not address.is_ipv6}
        if all(ipaddress.ip_address(host).is_loopback for host in ports):
            return None
        gateway, own = find_gateway() or ("", "")
        port = ports.get(own) or ports.get("0.0.0.0")  # noqa: S104 - this is a lookup, not a bind
        return (gateway, own, port) if port and own and not is_public(own) else None

    async def _live(self, gateway: str, own: str, port: int) -> None:
        while True:
            was_open = False
            try:
                was_open = await self._by_pcp(gateway, own, port) or await self._by_upnp(gateway, own, port)
            except Exception:  # port mapping is optional, so a failure must not stop the node
                _log.exception("asking the router failed")
                self._tell(None)
            self._waiting = anyio.CancelScope()
            # The router's restart announcement cancels ``_waiting`` to make us retry early. The first sleep
            # is outside that scope, so that repeated announcements cannot make us flood the router.
            await anyio.sleep(AGAIN_S)
            with self._waiting:
                await anyio.sleep(0 if was_open else REST_S - AGAIN_S)

    async def _listen(self, gateway: str, own: str) -> None:
        """Listen for the router's restart announcements, so that a lost port mapping is restored promptly."""
        while True:
            await self._listen_once(gateway, own)
            await anyio.sleep(REST_S)

    async def _listen_once(self, gateway: str, own: str) -> None:
        group, port = ANNOUNCEMENTS
        try:
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
                udp.setblocking(False)
                # Other programs on this machine may listen on the same multicast port.
                udp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                # Windows cannot bind to a multicast address, so bind to our LAN address there.
                udp.bind((own if sys.platform == "win32" else group, port))
                membership = socket.inet_aton(group) + socket.inet_aton(own)
                udp.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, membership)
                while True:
                    await anyio.wait_readable(udp)
                    with suppress(BlockingIOError):
                        # Windows raises an error for a datagram that exceeds the buffer.
                        data, sender = udp.recvfrom(MAX_DATAGRAM_BYTES)
                        if sender[0] == gateway:
                            self._announced(data, anyio.current_time())
                            self._waiting.cancel()
        except OSError as exc:
            _log.debug("cannot hear the router's announcements: %s", exc)

    async def _by_pcp(self, gateway: str, own: str, port: int) -> bool:
        """Keep the port mapped by PCP or NAT-PMP until the router refuses or stops responding.

        Returns whether the port was mapped at any point.
        """
        from kukuri_sidecar.proto.port_lease import LeaseEnded, PortLease

        lease, was_open = PortLease(own, port, LEASE_S, self._rng), False
        self._announced = lease.announced
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
            udp.setblocking(False)
            try:
                # A connected UDP socket reports ICMP errors and drops datagrams from other senders.
                udp.connect((gateway, ROUTER_PORT))
                requests = lease.begin(anyio.current_time())
                while True:
                    for request in requests:
                        udp.send(request)
                    with anyio.CancelScope(deadline=lease.deadline()) as self._waiting:
                        await anyio.wait_readable(udp)
                    now = anyio.current_time()
                    if self._waiting.cancelled_caught:
                        requests = lease.on_deadline(now) if now >= lease.deadline() else []
                    else:
                        requests = lease.receive(udp.recv(MAX_DATAGRAM_BYTES), now)
                    was_open = was_open or lease.external is not None
                    self._tell(lease.external, "PCP or NAT-PMP")
            except (LeaseEnded, OSError) as exc:
                _log.debug("no port by PCP or NAT-PMP: %s", exc)
            finally:
                for request in lease.end():
                    with suppress(OSError):
                        udp.send(request)
        self._tell(None)
        return was_open

    async def _by_upnp(self, gateway: str, own: str, port: int) -> bool:
        """Keep the port mapped by UPnP until a request fails; return whether it was ever mapped."""
        from kukuri_sidecar.net.upnp import RouterRefuses, UpnpRouter

        router, outer = None, None
        try:
            router = await UpnpRouter.find(own, gateway)
            while True:
                external = await router.open(port, LEASE_S, outer or port)
                outer = external.port
                self._tell(external, "UPnP")
                await anyio.sleep(LEASE_S / 2)
        except RouterRefuses as exc:
            _log.debug("no port by UPnP: %s", exc)
        finally:
            if router and outer:
                with anyio.move_on_after(REMOVE_S, shield=True), suppress(RouterRefuses):
                    await router.close(outer)
        self._tell(None)
        return outer is not None

    def _tell(self, external: SocketAddr | None, how: str = "") -> None:
        if external != self._local.mapped and not self._is_stopping:
            self._local.mapped = external
            if external:
                _log.info("the router lets others in (%s)", how)
            self._local.check()
