"""Configuration of a DHT node. It can be changed while the node runs."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

Mode = Literal["auto", "server", "client"]


class DhtCoreConfig(Struct, frozen=True, kw_only=True):
    """Settings of a DHT node. The defaults suit the public network."""

    mode: Mode = "auto"
    """We answer queries always (``server``), never (``client``, BEP 43) or once reachable (``auto``)."""

    # Look-up and replication settings. Their defaults come from simulations and are checked by tests/sim.
    alpha: int = 8
    """Number of queries that one look-up keeps in flight at once (Kademlia's alpha)."""
    k: int = 8
    """Kademlia's k: a look-up ends when the k closest nodes have answered, and our answers list k nodes."""
    item_copies: int = 20
    """Number of nodes that a put is sent to, as in the Rust crate mainline. Items then survive even when 60 %
    of the nodes are dead."""
    announce_copies: int = 8
    """Number of nodes that an announce is sent to, as in libtorrent."""
    spread_regions: int = 12
    """Number of address blocks (IPv4 /6, IPv6 /32) over which a put tries to spread its replicas.

    A Sybil attacker is unlikely to have nodes in all of these blocks.
    """
    max_copies: int = 32
    """Maximum number of nodes that receive one write. We add replicas up to this limit to resist Sybils."""
    one_per_network: bool = True
    """Whether a look-up queries only one node per public /24 or /64 network, as libtorrent does."""
    contacts_per_host: int = 8
    """Maximum number of routing table contacts per IP address.

    For node ids that violate BEP 42 the limit is one, as in the Rust crate ``mainline``. Each bucket also has
    at most one contact per public /24 or /64, as in libtorrent.
    """

    # Limits on outgoing traffic. libtorrent bans an IP address for 5 minutes if that address sends more than
    # 50 datagrams in 10 s.
    max_in_flight: int = 64
    queries_per_s: float = 100.0
    host_per_s: int = 5
    host_per_10_s: int = 40

    # Limits on answering other nodes' queries. They protect against overload and amplification attacks.
    serve_bytes_per_s: float = 8_000.0
    host_queries_per_10_s: int = 50
    block_s: float = 300.0
    amplification: float = 3.0
    """Until a sender's address is validated, our answer may be at most this many times its query's size."""
    max_datagram_bytes: int = 1_200
    """Maximum size of the answers that we send.

    Our queries have no such limit, because a put query cannot be shortened. A put can reach 1,416 bytes and
    be fragmented on paths with a small MTU, but the items that we publish have at most 500 bytes.
    """

    # Limits on the data that we store for other nodes; a full store takes 2 MiB.
    max_items: int = 1_000
    max_infohashes: int = 2_000
    max_peers_per_infohash: int = 200
    max_peers: int = 5_000
