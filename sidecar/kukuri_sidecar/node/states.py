"""Observed states of the network, of topics and of peers."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Online(StrEnum):
    """How far our packets are known to get."""

    OFFLINE = "offline"
    LOCAL_ONLY = "local_only"
    ONLINE = "online"


class Udp(StrEnum):
    """Whether UDP works on the current network, as far as observed."""

    UNKNOWN = "unknown"
    WORKS = "works"
    BLOCKED = "blocked"


class TopicState(StrEnum):
    """State of a topic that the host has joined."""

    JOINING = "joining"  # the first join attempt is running
    JOINED = "joined"  # at least one neighbour
    ISOLATED = "isolated"  # no neighbour; join attempts continue
    PAUSED = "paused"  # left, but kept for a later join
    LEFT = "left"


class PeerState(StrEnum):
    """State of a peer; ``connected`` means an authenticated, live QUIC connection."""

    CONNECTING = "connecting"
    CONNECTED = "connected"
    DISCONNECTED = "disconnected"


@dataclass(frozen=True, slots=True)
class LocalFacts:
    """Local discovery: the number of links and of received messages, our own included."""

    links: int
    heard: int
    error: str | None


@dataclass(frozen=True, slots=True)
class RelayFacts:
    """Our home relay, the number of configured relays, and how many of them refuse or do not answer."""

    home: str | None = None
    wanted: int = 0
    failing: int = 0
