"""Diagnostic probes, which test the network and the disk. They store results in ``Found`` and never raise.

Together they send at most about 150 small packets. They contact only hosts given by the configuration or the
application.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from http import HTTPStatus
from itertools import pairwise
from typing import TYPE_CHECKING, cast
from urllib.parse import urlsplit

import anyio
from anyio import to_thread
from msgspec import Struct

from kukuri_sidecar.assembly.diagnostics.findings import (
    BootstrapPeer,
    Carrier,
    DhtHosts,
    Disk,
    Found,
    OwnRecord,
    Reach,
    Relay,
    Resolver,
    best,
)
from kukuri_sidecar.assembly.insight.insight import NodeView
from kukuri_sidecar.errors import (
    DecodeError,
    DnsFailure,
    HandshakeFailed,
    RelayUnavailable,
    SidecarError,
    StorageError,
)
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.net.dns import look_up_txt
from kukuri_sidecar.net.hosts import resolve_host
from kukuri_sidecar.net.http import HttpAnswer, HttpClient
from kukuri_sidecar.net.name_servers import system_servers
from kukuri_sidecar.net.obstacles import CONNECTION_REFUSED, RELAY_ANSWERS, Obstacle, obstacle_of
from kukuri_sidecar.net.own_line import REQUEST_ROUND_TRIPS, own_line
from kukuri_sidecar.net.quic import QuicEndpoint
from kukuri_sidecar.net.udp import MAX_DATAGRAM_BYTES
from kukuri_sidecar.node.config.chosen import limit_s
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.lower_layers import proxy_of
from kukuri_sidecar.node.config.public_servers import home_relays
from kukuri_sidecar.node.states import TopicState
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.wire.addr import HostPort, SocketAddr
from kukuri_sidecar.wire.base_n import encode_zbase32
from kukuri_sidecar.wire.endpoint_info import record_name
from kukuri_sidecar.wire.http_date import decode_http_date
from kukuri_sidecar.wire.ids import DHT_ID_BYTES, DhtNodeId, EndpointId
from kukuri_sidecar.wire.krpc import TID_BYTES, Error, Ping, Query, Response
from kukuri_sidecar.wire.krpc_decode import decode
from kukuri_sidecar.wire.krpc_encode import encode
from kukuri_sidecar.wire.ticket import parse_peer

if TYPE_CHECKING:
    from kukuri_sidecar.node.discovery.local import LocalNetwork

# A probe contacts at most this many DHT hosts, relays or peers: enough to tell a dead host from a dead
# network.
MAX_HOSTS = 8
# We send a ping at each of these offsets, in seconds. At 1 % packet loss, losing all three is unlikely.
PING_AFTER_S = (0.0, 0.5, 1.5)
PING_TIMEOUT_S = 3.0  # A DHT ping times out after this long; the slowest public nodes answer in 1 s.
RELAY_TIMEOUT_S = 5.0  # This timeout covers connecting to a relay and receiving its response.
DIAL_TIMEOUT_S = 4.0  # This dial timeout is long enough for a QUIC handshake over a lossy link.
PEER_REPLY_TIMEOUT_S = 2.0
# Wait up to this long until we have a neighbour in every topic. The first join attempt takes 5 s, and a
# public DHT lookup takes 2 to 8 s.
SETTLE_S = 8.0
MULTICAST_WAIT_S = 3.0  # Timeout for receiving our own multicast packet. It normally arrives at once.
# Polling interval for conditions that a probe cannot await directly.
POLL_INTERVAL_S = 0.1
# An error with one of these prefixes means that the relay, or a proxy in front of it, denied us access.
REFUSALS = ("denied", "HTTP status 401", "HTTP status 403", *RELAY_ANSWERS.values())
NO_ALPN = 0x178  # The QUIC error code for an ALPN mismatch is 0x100 + TLS alert 120 (RFC 9001 section 4.8).
# Peers with these origins were given explicitly by the user or the application, not discovered.
NAMED_ORIGINS = frozenset({"bootstrap", "ticket"})
_NO_ROUTE = frozenset({errno.ENETUNREACH, errno.EHOSTUNREACH, errno.EADDRNOTAVAIL, errno.ENETDOWN})
# The packet has left this machine. Windows reports an expired TTL as WSAENETRESET, which is 10052.
_LOST = frozenset({errno.ENETRESET, 10052, errno.ETIMEDOUT, errno.EHOSTDOWN})
PORTAL_TIMEOUT_S = 2.0  # A login page is served by the local network.
PORTAL_PAGE_BYTES = 1 << 20
PORTAL_PATH = "generate_204"  # The customary path for this question; it names nobody.


class ProbeContext(Struct, frozen=True):
    """The parts of the node that probes use."""

    own_id: EndpointId
    services: NodeView
    rng: Rng
    wall_ms: WallMs

    @property
    def config(self) -> Config:
        """The configuration in force."""
        return self.services.settings.config


async def ask_dht_hosts(node: ProbeContext, found: Found) -> None:
    """Ping the DHT bootstrap hosts.

    The pings use temporary sockets. Responses on the main sockets would go to our DHT node instead of this
    probe.
    """
    is_bound = {address.is_ipv6 for address in node.services.endpoint.bound}
    asked: list[dict[SocketAddr, Reach]] = []

    async def ask(host: HostPort) -> None:
        addresses = [one for one in await resolve_host(host) if one.is_ipv6 in is_bound]
        # Keep only the host's first IPv4 address and its first IPv6 address.
        firsts = {address.is_ipv6: address for address in reversed(addresses)}
        reaches: dict[SocketAddr, Reach] = {}
        asked.append(reaches)

        async def note(address: SocketAddr) -> None:
            reaches[address] = await _ping(address, node.rng)

        async with anyio.create_task_group() as tasks:
            for address in firsts.values():
                tasks.start_soon(note, address)

    async with anyio.create_task_group() as tasks:
        for host in node.services.dht.hosts[:MAX_HOSTS]:
            tasks.start_soon(ask, host)
    flat = {address: reach for one in asked for address, reach in one.items()}
    found.dht_hosts = DhtHosts(
        v4=tuple(reach for address, reach in flat.items() if not address.is_ipv6),
        v6=tuple(reach for address, reach in flat.items() if address.is_ipv6),
        each=tuple(best(list(one.values())) for one in asked),
    )


async def _ping(address: SocketAddr, rng: Rng) -> Reach:
    family = socket.AF_INET6 if address.is_ipv6 else socket.AF_INET
    tid, own_id = _random(rng, TID_BYTES), DhtNodeId(_random(rng, DHT_ID_BYTES))
    question = encode(Query(tid, own_id, Ping(), read_only=True))
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as udp:
            udp.setblocking(False)
            # A connected UDP socket reports ICMP "port unreachable" and receives only from this address.
            udp.connect(address)
            for since_s, until_s in pairwise((*PING_AFTER_S, own_line().patience_s(PING_TIMEOUT_S, 2))):
                udp.send(question)
                with anyio.move_on_after(until_s - since_s):
                    await _answer(udp, tid)
                    return Reach.ANSWERED
    except PermissionError:
        return Reach.FORBIDDEN
    except ConnectionError:  # A closed port raises "connection refused", or "connection reset" on Windows.
        return Reach.REFUSED
    except OSError as exc:
        if exc.errno in _LOST:
            return Reach.SILENT
        return Reach.NO_ROUTE if exc.errno in _NO_ROUTE else Reach.FORBIDDEN
    return Reach.SILENT


async def _answer(udp: socket.socket, tid: bytes) -> None:
    while True:
        await anyio.wait_readable(udp)
        with suppress(DecodeError, BlockingIOError):
            answer = decode(udp.recv(MAX_DATAGRAM_BYTES))
            if isinstance(answer, Response | Error) and answer.tid == tid:
                return


def _random(rng: Rng, size: int) -> bytes:
    return rng.getrandbits(8 * size).to_bytes(size, "big")


async def ask_resolver(node: ProbeContext, found: Found) -> None:
    """Look up our own address record in DNS. Any answer proves that the DNS servers work."""
    config = node.config
    if not (config.enable_dns and config.dns.origins):
        return
    name = record_name(node.own_id, config.dns.origins[0].lower())
    servers = tuple(map(SocketAddr.parse, config.dns.servers))
    try:
        message = await look_up_txt(
            name,
            servers or await to_thread.run_sync(system_servers, abandon_on_cancel=True),
            timeout_s=limit_s(config, "dns.timeout_ms"),
            rng=node.rng,
            tally=node.services.discovery.tallies["dns"],
        )
    except DnsFailure as exc:
        found.resolver = Resolver(Reach.SILENT, reason=str(exc.details["reason"]))
    else:
        found.resolver = Resolver(Reach.ANSWERED, has_record=message is not None)


async def ask_relays(node: ProbeContext, found: Found) -> None:
    """Request our own address record from each pkarr relay, and store the outcomes in ``found.relays``."""
    config = node.config
    if not (config.enable_pkarr and config.pkarr.relays):
        return
    relays: list[Relay] = []

    async def ask(url: str) -> None:
        proxy_url = proxy_of(config, url)
        relay = await _ask_relay(url, proxy_url, node)
        if relay.reach in (Reach.REFUSED, Reach.SILENT) and not proxy_url and await _has_login_page(url):
            relay = Relay(Reach.ODD, is_portal=True)
        relays.append(relay)

    async with anyio.create_task_group() as tasks:
        for url in config.pkarr.relays[:MAX_HOSTS]:
            tasks.start_soon(ask, url)
    found.relays = tuple(relays)


async def _ask_relay(url: str, proxy_url: str | None, node: ProbeContext) -> Relay:
    parts = urlsplit(url)
    if proxy_url is None and not await resolve_host(HostPort(parts.hostname or "", 0)):
        return Relay(Reach.NO_NAME)
    client, path = HttpClient(url, proxy_url, max_body_bytes=PORTAL_PAGE_BYTES), encode_zbase32(node.own_id)
    try:
        with own_line().fail_after(RELAY_TIMEOUT_S, REQUEST_ROUND_TRIPS):
            answer = await client.request("GET", path)
    except TimeoutError:
        return Relay(Reach.SILENT)
    except RelayUnavailable as exc:
        return _failed_relay(str(exc.details["reason"]))
    finally:
        with anyio.CancelScope(shield=True):
            await client.close()
    ahead_s = None
    with suppress(DecodeError):
        ahead_s = node.wall_ms() / 1000 - decode_http_date(answer.headers.get("date", ""))
    if _is_portal(answer, parts.hostname or "", path):
        return Relay(Reach.ODD, ahead_s, is_portal=True)
    is_relay = answer.status < HTTPStatus.INTERNAL_SERVER_ERROR
    return Relay(Reach.ANSWERED if is_relay else Reach.ODD, ahead_s)


def _failed_relay(reason: str) -> Relay:
    match obstacle := obstacle_of(reason):
        case Obstacle.CERTIFICATE:
            return Relay(Reach.ODD, certificate="untrusted")
        case Obstacle.CERTIFICATE_DATE:
            return Relay(Reach.ODD, certificate="date")
        case Obstacle.NO_CERTIFICATES:  # The server has taken the connection.
            return Relay(Reach.ODD, obstacle=obstacle)
    return Relay(Reach.REFUSED if reason == CONNECTION_REFUSED else Reach.SILENT, obstacle=obstacle)


async def _has_login_page(url: str) -> bool:
    """Ask a server's host by plain HTTP, as most portals block HTTPS and answer only there."""
    parts = urlsplit(url)
    if parts.scheme != "https" or parts.port is not None:
        return False
    client = HttpClient(f"http://{parts.netloc.rpartition('@')[2]}", None, max_body_bytes=PORTAL_PAGE_BYTES)
    try:
        with anyio.move_on_after(PORTAL_TIMEOUT_S), suppress(RelayUnavailable):
            return _is_portal(await client.request("GET", PORTAL_PATH), parts.hostname or "", PORTAL_PATH)
    finally:
        with anyio.CancelScope(shield=True):
            await client.close()
    return False


def _is_portal(answer: HttpAnswer, host: str, path: str) -> bool:
    """Detect a captive portal: status 511 (RFC 6585), an HTML page, or a redirect to another host or page."""
    if answer.status == HTTPStatus.NETWORK_AUTHENTICATION_REQUIRED:
        return True
    if HTTPStatus.MULTIPLE_CHOICES <= answer.status < HTTPStatus.BAD_REQUEST:
        target = urlsplit(answer.headers.get("location", path))
        return target.hostname not in (None, host) or (path not in target.path and target.scheme != "https")
    return answer.status == HTTPStatus.OK and answer.headers.get("content-type", "").startswith("text/html")


async def ask_carriers(node: ProbeContext, found: Found) -> None:
    """Check that each configured iroh relay accepts us as a client, reusing any open connection."""
    # A relay counts as silent until it answers, also if the whole run ends first.
    carriers = dict.fromkeys(home_relays(node.config), Carrier(Reach.SILENT))
    found.carriers = tuple(carriers.values())

    async def ask(url: str) -> None:
        with own_line().move_on_after(RELAY_TIMEOUT_S, REQUEST_ROUND_TRIPS):
            error = await node.services.home.ask(url)
            reason = "" if error is None else str(error.details["reason"])
            is_refusal = reason.startswith(REFUSALS)
            reach = Reach.ANSWERED if error is None else Reach.REFUSED if is_refusal else Reach.SILENT
            carriers[url] = Carrier(reach, is_refusal, obstacle_of(reason))
            found.carriers = tuple(carriers.values())

    async with anyio.create_task_group() as tasks:
        for url in carriers:
            tasks.start_soon(ask, url)


async def dial_named_peers(node: ProbeContext, found: Found) -> None:
    """Dial the bootstrap peers and the peers that the application supplied, and record the outcomes."""
    named = {parse_peer(text).endpoint_id: None for text in node.config.bootstrap_peers}
    rows = node.services.peers.list()
    named |= {row.endpoint_id: None for row in rows if NAMED_ORIGINS & {*row.origins}}
    for row in rows:
        if row.state == "blocked":
            named.pop(row.endpoint_id, None)
    peers: list[BootstrapPeer] = []

    async def dial(endpoint_id: EndpointId) -> None:
        peers.append(await dial_peer(node, endpoint_id))

    async with anyio.create_task_group() as tasks:
        for endpoint_id in list(named)[:MAX_HOSTS]:
            if endpoint_id != node.own_id:
                tasks.start_soon(dial, endpoint_id)
    node.services.peers.hellos.refresh_all()
    if node.services.peers.connected > node.services.peers.relayed:
        found.alive = await _ping_peers(node.services.endpoint)
    found.peers = tuple(peers)
    await _await_hellos(node)


async def dial_peer(node: ProbeContext, endpoint_id: EndpointId) -> BootstrapPeer:
    """Connect to a peer, unless it is connected, and return the outcome."""
    try:
        await node.services.peers.reach(endpoint_id, DIAL_TIMEOUT_S)
    except SidecarError as exc:
        has_other_alpn = isinstance(exc, HandshakeFailed) and exc.details["code"] == NO_ALPN
        return BootstrapPeer(
            exc.kind, has_other_alpn, node.services.peers.foreign_relays.shut_out(endpoint_id)
        )
    return BootstrapPeer(None)


async def _await_hellos(node: ProbeContext) -> None:
    """Wait briefly for peers to answer our "hello" requests.

    The answers reveal two problems: clock skew, and a second process that runs with a copy of our key.
    """
    with anyio.move_on_after(PEER_REPLY_TIMEOUT_S):
        while node.services.peers.hellos.is_waiting(PEER_REPLY_TIMEOUT_S):  # noqa: ASYNC110
            await anyio.sleep(POLL_INTERVAL_S)


async def _ping_peers(endpoint: QuicEndpoint) -> Reach:
    """Test outgoing UDP by pinging the connected peers and waiting for an acknowledgement.

    Other incoming packets do not count, because they do not show that our packets arrive. Relayed connections
    do not count, because they do not use UDP.
    """
    counters = endpoint.udp_counters
    sent, denied = counters.sent, counters.send_denied
    endpoint.ping_all()
    with anyio.move_on_after(PEER_REPLY_TIMEOUT_S):
        while True:
            await anyio.sleep(POLL_INTERVAL_S)
            if counters.send_denied > denied and counters.sent == sent:
                return Reach.FORBIDDEN
            direct = [connection for connection in endpoint.connections if connection.path == "direct"]
            if any(not connection.is_waiting_for_ack for connection in direct):
                return Reach.ANSWERED
    return Reach.SILENT


async def await_topics(node: ProbeContext, found: Found) -> None:
    """Give pending joins up to ``SETTLE_S`` to find a gossip neighbour for every topic."""
    with anyio.move_on_after(SETTLE_S):
        while {TopicState.JOINING, TopicState.ISOLATED} & {*node.services.topics.states()}:  # noqa: ASYNC110
            await anyio.sleep(POLL_INTERVAL_S)
    await _await_hellos(node)


async def await_own_multicast(node: ProbeContext, found: Found) -> None:
    """Wait up to ``MULTICAST_WAIT_S`` for any mDNS packet, normally our own looped-back multicast."""
    local = cast("LocalNetwork | None", node.services.discovery.provider("local"))
    with anyio.move_on_after(MULTICAST_WAIT_S):
        while local and local.facts().links and not local.facts().heard:  # noqa: ASYNC110
            await anyio.sleep(POLL_INTERVAL_S)


async def find_own_record(node: ProbeContext, found: Found) -> None:
    """Look up our own address record in the DHT, as another peer would."""
    provider = node.services.discovery.provider("dht")
    sent = [one for one in node.services.discovery.disclosed()[0] if one.sink == "dht" and one.last_sent_ms]
    if provider is None or not (sent and sent[0].sent):
        found.own_record = OwnRecord(is_published=False)
        return
    try:
        async with aclosing(provider.resolve(node.own_id)) as records:  # type: ignore[type-var]
            async for _ in records:
                found.own_record = OwnRecord(is_published=True, is_found=True)
                return
    except SidecarError as exc:
        found.own_record = OwnRecord(is_published=True, error=exc.kind)
    else:
        found.own_record = OwnRecord(is_published=True)


async def write_profile(node: ProbeContext, found: Found) -> None:
    """Write a test file to the profile."""
    if node.services.profile is None:
        return
    try:
        found.disk = Disk(None, await to_thread.run_sync(node.services.profile.check))
    except StorageError as exc:
        found.disk = Disk(exc.message.partition(": ")[2], 0)


Probe = Callable[[ProbeContext, Found], Awaitable[None]]

PROBES: dict[str, Probe] = {
    "dht_hosts": ask_dht_hosts,
    "resolver": ask_resolver,
    "relays": ask_relays,
    "carriers": ask_carriers,
    "peers": dial_named_peers,
    "topics": await_topics,
    "local": await_own_multicast,
    "own_record": find_own_record,
    "disk": write_profile,
}
