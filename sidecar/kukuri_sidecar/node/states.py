"""Observed states of the network, of topics and of peers."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct


class Online(StrEnum):
    """Observed connectivity: no network, only the local network, or the internet."""

    OFFLINE = "offline"
    LOCAL_ONLY = "local_only"
    ONLINE = "online"


class Udp(StrEnum):
    """Whether UDP works on the current network, as far as observed."""

    UNKNOWN = "unknown"
    WORKS = "works"
    BLOCKED = "blocked"


class TopicState(StrEnum):
    """State of a gossip topic that the application has joined."""

    JOINING = "joining"  # the first join attempt is running
    JOINED = "joined"  # we have at least one gossip neighbour
    ISOLATED = "isolated"  # we have no gossip neighbour and keep trying to join
    PAUSED = "paused"  # we left the topic but remember its join options so that we can rejoin
    LEFT = "left"


class PeerState(StrEnum):
    """State of a peer; ``connected`` means an authenticated, live QUIC connection."""

    CONNECTING = "connecting"
    CONNECTED = "connected"
    DISCONNECTED = "disconnected"


class LocalFacts(Struct, frozen=True):
    """Status of LAN discovery.

    ``links`` counts the network links that we multicast on. ``heard`` counts received multicast messages,
    including our own. ``is_deaf`` means that nothing has arrived since we last sent. ``is_port_taken`` means
    that another program holds the port of mDNS exclusively, for at least one address family.
    """

    links: int
    heard: int
    error: str | None
    is_deaf: bool = False
    is_port_taken: bool = False


class RelayFacts(Struct, frozen=True):
    """Status of our relay connections.

    ``home`` is the URL of the relay through which peers reach us, while we are connected to it. ``wanted``
    counts the configured relays, and ``failing`` those that reject us or do not respond, for ``reasons``.
    """

    home: str | None = None
    wanted: int = 0
    failing: int = 0
    reasons: tuple[str, ...] = ()
