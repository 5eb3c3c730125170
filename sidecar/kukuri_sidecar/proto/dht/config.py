"""Configuration of a DHT node. It can be changed while the node runs."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

Mode = Literal["auto", "server", "client"]


@dataclass(frozen=True, slots=True, kw_only=True)
class DhtCoreConfig:
    """Settings of a DHT node. The defaults suit the public network."""

    mode: Mode = "auto"
    """``server`` answers queries, ``client`` does not (BEP 43), ``auto`` does once others can reach us."""

    # Look-ups. The defaults come from simulations, and tests/sim checks their results.
    alpha: int = 8
    """Queries that one look-up has in flight at once."""
    k: int = 8
    """Number of closest nodes that must answer to end a look-up, and of nodes in an answer (BEP 5: K = 8)."""
    item_copies: int = 20
    """Number of nodes that a put is sent to, as in the Rust crate mainline. Items then survive even when 60 %
    of the nodes are dead."""
    announce_copies: int = 8
    """Number of nodes that an announce is sent to, as in libtorrent."""
    spread_regions: int = 12
    """An item is stored in at least this many /6 networks, as a defence against Sybil nodes."""
    max_copies: int = 32
    """The maximum number of nodes that get a write, even if Sybil nodes crowd around the target."""
    one_per_network: bool = True
    """Query one node per public /24 or /64 in a look-up, as in libtorrent; local addresses are exempt."""
    contacts_per_host: int = 8
    """Maximum number of routing table contacts per IP address.

    For node ids that violate BEP 42 the limit is one, as in pubky mainline. Each bucket also has at most one
    contact per public /24 or /64, as in libtorrent.
    """

    # Outbound limits. libtorrent bans an address for 5 minutes above 50 datagrams in 10 s.
    max_in_flight: int = 64
    queries_per_s: float = 100.0
    host_per_s: int = 5
    host_per_10_s: int = 40

    # Limits on answers to others, against overload and amplification attacks.
    serve_bytes_per_s: float = 8_000.0
    host_queries_per_10_s: int = 50
    block_s: float = 300.0
    amplification: float = 3.0
    """Maximum size of an answer relative to the query, until the sender's address is validated."""
    max_datagram_bytes: int = 1_200
    """Maximum size of an answer. A put cannot be shortened: with the largest item it has 1,416 bytes, which
    fit an Ethernet frame but are fragmented on paths with a smaller MTU. Our own records have at most 500
    bytes."""

    # Limits on the data that we store for other nodes; a full store takes 2 MiB.
    max_items: int = 1_000
    max_infohashes: int = 2_000
    max_peers_per_infohash: int = 200
    max_peers: int = 5_000
