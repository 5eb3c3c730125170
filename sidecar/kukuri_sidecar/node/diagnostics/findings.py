"""Findings of the probes as plain values, without addresses, ids or paths."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

from kukuri_sidecar.figures import Components
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.topics.info import TopicStatus
from kukuri_sidecar.wire.addr import SocketAddr


class Reach(StrEnum):
    """Outcome of a query, from best to worst."""

    ANSWERED = "answered"
    ODD = "answered nonsense"
    REFUSED = "refused"  # the host is up, but nothing listens on the port
    SILENT = "silent"
    FORBIDDEN = "forbidden"  # by our own operating system
    NO_ROUTE = "no route"
    NO_NAME = "unknown name"  # DNS does not resolve it


def best(reaches: list[Reach]) -> Reach:
    """Return the best of several outcomes; an empty list means that the name did not resolve."""
    return min(reaches, key=list(Reach).index, default=Reach.NO_NAME)


@dataclass(frozen=True, slots=True)
class DhtHosts:
    """Outcomes for the DHT's bootstrap hosts; a host counts in each family in which it has an address."""

    v4: tuple[Reach, ...]
    v6: tuple[Reach, ...]
    each: tuple[Reach, ...]  # by host, the best of both families


@dataclass(frozen=True, slots=True)
class Resolver:
    """Outcome for the DNS servers; ``reason`` says why there was no answer."""

    reach: Reach
    has_record: bool = False
    reason: str = ""


@dataclass(frozen=True, slots=True)
class Relay:
    """One pkarr relay. ``ahead_s``: how far our clock is ahead of the relay's; None if it sent no date."""

    reach: Reach
    ahead_s: float | None = None
    is_portal: bool = False  # something else answered in its place, such as a captive portal
    certificate: str | None = None  # why the certificate was rejected


@dataclass(frozen=True, slots=True)
class Carrier:
    """One of our iroh relays; ``ANSWERED`` means that it serves us."""

    reach: Reach
    is_refusal: bool = False  # it answers, but does not admit us


@dataclass(frozen=True, slots=True)
class BootstrapPeer:
    """A peer named by the application or the configuration. ``error`` is a kind; None if connected."""

    error: str | None
    has_other_alpn: bool = False


@dataclass(frozen=True, slots=True)
class OwnRecord:
    """Our record in the DHT. ``error`` is the kind of a failed lookup."""

    is_published: bool
    is_found: bool = False
    error: str | None = None


@dataclass(frozen=True, slots=True)
class Disk:
    """The profile folder. ``error`` is the system's message, without a path."""

    error: str | None
    free_bytes: int


@dataclass(frozen=True, slots=True)
class Snapshot:
    """State of the node that is known without sending anything."""

    config: Config
    components: Components
    topics: tuple[TopicStatus, ...]
    connected: int
    inbound: int
    dht_requests_served: int
    dht_good_nodes: int
    public: Mapping[bool, int | None]  # is_v6 -> the port that DHT nodes see us at; None: it varies
    has_public_address: bool  # on one of our own interfaces
    interfaces: int
    bound: tuple[SocketAddr, ...]
    limits: Mapping[str, tuple[int, int]]
    silence_s: float | None = None  # since the last message
    is_multicast_port_taken: bool = False
    is_local_network_forbidden: bool = False  # macOS denies this app access to it
    is_port_mapped: bool = False  # the router forwards a port to us


@dataclass(slots=True)
class Found:
    """All findings so far; those of probes that did not run or have not finished are None."""

    now: Snapshot
    dht_hosts: DhtHosts | None = None
    resolver: Resolver | None = None
    relays: tuple[Relay, ...] | None = None
    carriers: tuple[Carrier, ...] | None = None
    peers: tuple[BootstrapPeer, ...] | None = None
    own_record: OwnRecord | None = None
    disk: Disk | None = None
    alive: Reach | None = None  # whether peers with a direct connection answer at present
