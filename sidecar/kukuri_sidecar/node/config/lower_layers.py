"""Translates the node's configuration into settings for QUIC, gossip, the DHT and the sockets."""

from __future__ import annotations

import os

from msgspec.structs import replace

from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.net.proxies import proxy_for
from kukuri_sidecar.net.quic import QuicLimits
from kukuri_sidecar.node.config.chosen import is_chosen, limit_s
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.meaning import bind_address
from kukuri_sidecar.proto.dht.config import DhtCoreConfig
from kukuri_sidecar.proto.gossip.config import GossipCoreConfig, MembershipConfig
from kukuri_sidecar.proto.quic.limits import LONGEST_DIAL_S
from kukuri_sidecar.wire.addr import SocketAddr

DHT_SHARE = 0.1  # Responses to other nodes' DHT queries may use this fraction of the upload limit.
# Size of a QUIC stream's send buffer: enough for a peer's full gossip queue plus two maximum-size messages.
MAX_STREAM_BACKLOG_BYTES = 3 << 20
# A peer may open max(MIN_STREAMS, 2 * limits.topics) unidirectional streams.
MIN_STREAMS = 128
MIN_EXTRA_CONNECTIONS = 8  # Ours: enough for one peer's transfers in both directions.


def keep_alive_s(config: Config) -> float:
    """Return the keep-alive interval, shortened if an idle connection would time out before the answer."""
    connect = config.connect
    timeout_ms = min(connect.dead_after_ms, connect.idle_timeout_ms)
    return min(connect.keepalive_interval_ms, timeout_ms * 2 // 3) / 1000


def most_extra_places(config: Config) -> int:
    """Return how many places private rooms may add to ``max_peers``. Keepers may add as many again."""
    return 0 if is_chosen(config, "max_peers") else config.limits.topics


def most_connections(config: Config) -> int:
    """Return how many connections the pool keeps: one for each peer, and further ones, as for files."""
    return config.max_peers + max(MIN_EXTRA_CONNECTIONS, config.max_peers // 2)


def quic_limits(config: Config) -> QuicLimits:
    """Derive the QUIC connection limits and timeouts from ``config``."""
    connect, limits = config.connect, config.limits
    return QuicLimits(
        # The pool enforces its limits once a handshake has shown the peer, so QUIC leaves room for that.
        max_connections=2 * most_connections(config) + 2 * most_extra_places(config),
        handshakes_per_s=limits.handshakes_per_s,
        handshake_burst=2 * limits.handshakes_per_s,
        handshake_deadline_s=limit_s(config, "connect.handshake_timeout_ms"),
        longest_dial_s=connect.timeout_ms / 1000
        if is_chosen(config, "connect.timeout_ms")
        else LONGEST_DIAL_S,
        idle_s=limit_s(config, "connect.idle_timeout_ms"),
        dead_after_s=limit_s(config, "connect.dead_after_ms"),
        keep_alive_s=keep_alive_s(config),
        max_stream_backlog_bytes=MAX_STREAM_BACKLOG_BYTES,
        # Allow two streams per topic, because a peer may close a topic's stream and open a replacement.
        streams_uni=max(MIN_STREAMS, 2 * limits.topics),
    )


def gossip_config(config: Config) -> GossipCoreConfig:
    """Return the initial configuration of the gossip state machine."""
    return GossipCoreConfig(membership=MembershipConfig(active_view=config.gossip.active_view))


def dht_config(config: Config) -> DhtCoreConfig:
    """Derive the DHT node's mode and limits from ``config``."""
    ours = DhtCoreConfig(mode=config.dht.mode, max_in_flight=config.limits.dht_queries)
    cap = config.bandwidth.up_bytes_per_s
    if not cap:
        return ours
    return replace(ours, serve_bytes_per_s=min(ours.serve_bytes_per_s, DHT_SHARE * cap))


def uses_dht(config: Config) -> bool:
    """Return whether to use the DHT. It is off in relay-only mode, which must hide our IP address."""
    return config.enable_dht and config.relay.mode != "only"


def proxy_of(config: Config, url: str) -> str | None:
    """Return the proxy for ``url``. Relay-only mode hides our IP address, so it never bypasses a proxy."""
    return proxy_for(url, config.net.proxy_url, os.environ, is_strict=config.relay.mode == "only")


def binds(config: Config) -> tuple[SocketAddr | None, SocketAddr | None]:
    """Return the bind addresses for IPv4 and IPv6; both are None in relay-only mode."""
    if config.relay.mode == "only":
        return None, None
    return bind_address(config.net.bind_v4, "net.bind_v4"), bind_address(config.net.bind_v6, "net.bind_v6")


def cannot_bind(exc: OSError) -> InvalidConfig:
    """Convert a bind error into an InvalidConfig for ``net.bind_v4`` or ``net.bind_v6``."""
    address = str(exc.filename)
    field = "net.bind_v6" if address.startswith("[") else "net.bind_v4"
    return InvalidConfig(f"{field}: {address}: {exc.strerror}", field=field, index=None)
