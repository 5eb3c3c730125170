"""Data classes for the results of diagnostic probes. They contain no addresses, ids or paths."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum

from msgspec import Struct

from kukuri_sidecar.figures import Components
from kukuri_sidecar.net.obstacles import Obstacle
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.topics.info import TopicStatus
from kukuri_sidecar.wire.addr import SocketAddr


class Reach(StrEnum):
    """Outcome of probing a remote host. The values are listed from best to worst."""

    ANSWERED = "answered"
    ODD = "answered nonsense"
    REFUSED = "refused"  # the host is up, but nothing listens on the port
    SILENT = "silent"
    FORBIDDEN = "forbidden"  # Our own operating system refused to send the packet.
    NO_ROUTE = "no route"
    NO_NAME = "unknown name"  # The host name could not be resolved.


def best(reaches: list[Reach]) -> Reach:
    """Return the best probe outcome among a host's addresses, or NO_NAME if the host has no addresses."""
    return min(reaches, key=list(Reach).index, default=Reach.NO_NAME)


class DhtHosts(Struct, frozen=True):
    """Ping outcomes of the DHT bootstrap hosts; a dual-stack host appears in both ``v4`` and ``v6``."""

    v4: tuple[Reach, ...]
    v6: tuple[Reach, ...]
    each: tuple[Reach, ...]  # Has one entry per host: the better of its IPv4 and IPv6 outcomes.


class Resolver(Struct, frozen=True):
    """Result of probing the DNS servers; if none answered, ``reason`` says why."""

    reach: Reach
    has_record: bool = False
    reason: str = ""


class Relay(Struct, frozen=True):
    """Result of probing one pkarr relay.

    ``ahead_s`` is how far our clock is ahead of the relay's, or None if the relay sent no Date header.
    """

    reach: Reach
    ahead_s: float | None = None
    is_portal: bool = False  # True if something like a captive portal answered instead of the relay.
    # Why the TLS certificate was rejected ("date" or "untrusted"); None if it was not rejected.
    certificate: str | None = None
    obstacle: Obstacle | None = None


class Carrier(Struct, frozen=True):
    """Result of probing one iroh relay; ``reach`` is ``ANSWERED`` if it accepted us as a client."""

    reach: Reach
    is_refusal: bool = False  # True if the relay is reachable but denies us access.
    obstacle: Obstacle | None = None


class BootstrapPeer(Struct, frozen=True):
    """Result of dialling a bootstrap peer; ``error`` is the error kind, or None if the dial succeeded."""

    error: str | None
    has_other_alpn: bool = False
    has_foreign_relay: bool = False


class OwnRecord(Struct, frozen=True):
    """Result of looking up our own address record in the DHT; ``error`` is the error kind if that failed."""

    is_published: bool
    is_found: bool = False
    error: str | None = None


class Disk(Struct, frozen=True):
    """Result of a test write to the profile folder; ``error`` is the OS error message, without the path."""

    error: str | None
    free_bytes: int


class Snapshot(Struct, frozen=True):
    """The node's current state as the diagnostic checks see it, collected without any network traffic."""

    config: Config
    components: Components
    topics: tuple[TopicStatus, ...]
    connected: int
    inbound: int
    dht_requests_served: int
    dht_good_nodes: int
    # Our external port for each address family (the key is True for IPv6), as reported by DHT nodes. The port
    # is None if the reports disagree.
    public: Mapping[bool, int | None]
    has_public_address: bool  # True if one of this machine's interfaces has a public IP address.
    interfaces: int
    bound: tuple[SocketAddr, ...]
    limits: Mapping[str, tuple[int, int]]
    # Seconds since the last topic message was received; None if there has been none.
    silence_s: float | None = None
    is_multicast_port_taken: bool = False
    is_local_network_forbidden: bool = False  # True if macOS denies this app access to the local network.
    is_listing_forbidden: bool = False  # True if a sandbox hides the interfaces, so that we count none.
    meets_at_pkarr: bool = False
    is_port_mapped: bool = False  # the router forwards a port to us
    # How many seconds our clock is ahead of each connected peer's. Peers that sent no time are omitted.
    ahead_of_peers_s: tuple[float, ...] = ()
    copy_reports: int = 0  # Number of peers that recently reported a second process with our endpoint id.
    # Number of remote endpoint ids that were recently in use by two processes at the same time.
    copied_peers: int = 0
    declining_peers: int = 0  # The host has named them, but they keep us on the relay.
    unusable_proxies: tuple[str, ...] = ()  # Names of environment variables or system settings.


class Found(Struct):
    """The probe results collected so far; a field is None until its probe has produced a result."""

    now: Snapshot
    dht_hosts: DhtHosts | None = None
    resolver: Resolver | None = None
    relays: tuple[Relay, ...] | None = None
    carriers: tuple[Carrier, ...] | None = None
    peers: tuple[BootstrapPeer, ...] | None = None
    own_record: OwnRecord | None = None
    disk: Disk | None = None
    # The outcome of pinging the directly connected peers; None if they were not pinged.
    alive: Reach | None = None
