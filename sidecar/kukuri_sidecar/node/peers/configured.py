"""The peers that the configuration names."""

from __future__ import annotations

from functools import lru_cache

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.ticket import parse_peer


def configured(config: Config) -> tuple[PeerHint, ...]:
    """Return the keepers, the former keepers and the bootstrap peers."""
    return _parsed((*config.keepers, *config.former_keepers, *config.bootstrap_peers))


def configured_ids(config: Config) -> set[EndpointId]:
    """Return their ids."""
    return {hint.endpoint_id for hint in configured(config)}


@lru_cache(1)
def _parsed(peers: tuple[str, ...]) -> tuple[PeerHint, ...]:
    return tuple(map(parse_peer, peers))
