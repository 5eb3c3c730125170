"""Bootstrap peers from the configuration: the first contacts in a swarm."""

from __future__ import annotations

from collections.abc import Iterable

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.ticket import parse_peer


def bootstrap_peers(config: Config) -> tuple[PeerHint, ...]:
    """Return the configured bootstrap peers with their addresses."""
    return tuple(parse_peer(text) for text in config.bootstrap_peers)


def dial(peers: PeerPool, hints: Iterable[PeerHint]) -> None:
    """Dial the peers and keep them connected, as if the host had asked for each."""
    for hint in hints:
        peers.learn(hint, "bootstrap")
        peers.want(hint.endpoint_id, for_host=True)
