"""Searches for the addresses of peers that are known only by id or do not answer at known addresses."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

import anyio

from kukuri_sidecar.errors import RelayUnavailable
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.discovery.provider import Discovered
from kukuri_sidecar.node.peers.records import PeerRecord
from kukuri_sidecar.proto.backoff import backoff
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.wire.addr import HostPort, PeerHint
from kukuri_sidecar.wire.ids import EndpointId

SEARCH_TIMEOUT_S = 15.0  # a lookup in the public DHT takes 2 to 8 s
SEARCH_PAUSE_MIN_S = 0.5  # Searches back off, because each reveals to about 30 DHT nodes which peer we want.
SEARCH_PAUSE_MAX_S = 300.0  # Upper limit of the backoff between failed searches.


class Finder(Protocol):
    """Searches for peers by endpoint id."""

    @property
    def can_find(self) -> bool:
        """Return whether there is any source to ask."""

    async def find(
        self, endpoint_id: EndpointId, found: Callable[[Discovered], None], timeout_s: float
    ) -> dict[str, str]:
        """Search until all sources are done or time is up; return the error kind of each failed source."""


class PeerSearches:
    """Looks up peers' addresses, with a backoff per peer, and passes the results to ``learn``."""

    def __init__(self, *, config: Config, rng: Rng, learn: Callable[[PeerHint, str], bool]) -> None:
        self.finder: Finder | None = None
        self._config = config
        self._rng = rng
        self._learn = learn

    def configure(self, config: Config) -> None:
        """Apply a changed configuration."""
        self._config = config

    def may_begin(self, peer: PeerRecord) -> bool:
        """Return whether there is a source to ask and the pause since the last search is over."""
        can_find = self.finder is not None and self.finder.can_find
        return can_find and anyio.current_time() >= peer.search_at

    async def run(self, endpoint_id: EndpointId, peer: PeerRecord) -> dict[str, str]:
        """Search for the peer in every source; return the error kind of each failed source."""
        assert self.finder is not None  # noqa: S101 - may_begin comes first
        peer.searches += 1
        peer.search_at = anyio.current_time() + backoff(
            peer.searches, self._rng, least_s=SEARCH_PAUSE_MIN_S, most_s=SEARCH_PAUSE_MAX_S
        )
        relays: set[str] = set()

        def found(discovered: Discovered) -> None:
            hosts = tuple(HostPort(*address) for address in discovered.addresses)
            self._learn(PeerHint(endpoint_id, hosts, discovered.relay_urls), discovered.provenance)
            if not hosts and self._config.relay.mode == "disabled":
                relays.add(discovered.provenance)

        errors = await self.finder.find(endpoint_id, found, SEARCH_TIMEOUT_S)
        return errors | dict.fromkeys(sorted(relays), RelayUnavailable.kind)
