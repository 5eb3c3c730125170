"""Rendezvous scheme ``announce``: members announce themselves in the DHT under the topic's infohash.

This is an announce_peer of BEP 5. It is sent from the QUIC socket, so the DHT returns a dialable QUIC
address. Anyone may announce any address, so a candidate counts only after the handshake.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable
from contextlib import AsyncExitStack
from functools import partial

import anyio

from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.rendezvous.counters import RendezvousCounters
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.dht.events import AnnouncePeer, GetPeers, LookupFinished, LookupId, PeersFound
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import Target, TopicId
from kukuri_sidecar.wire.rendezvous_key import announce_key, epochs_at

# We repeat our announce at this interval, because DHT nodes forget it after 30 minutes.
ANNOUNCE_INTERVAL_S = 15 * 60.0
# Pauses between the first DHT lookups after joining a topic. The immediate repeat finds a peer that announced
# itself during our first lookup. The later repeats find peers that join soon after us.
FIRST_PAUSES_S = (0.0, 0.5, 1.0, 2.0, 4.0)
# Pause between lookups while the topic has fewer than CALM_NEIGHBORS neighbours.
EAGER_INTERVAL_S = 8.0
# Pause between lookups once the topic has CALM_NEIGHBORS neighbours. Lookups continue so that a partitioned
# swarm heals within a minute.
CALM_INTERVAL_S = 45.0
CALM_NEIGHBORS = 3
JITTER = 0.2


class AnnounceScheme:
    """Announces our address in the DHT under a topic's infohash, and finds other members' addresses there."""

    def __init__(
        self,
        dht: Dht,
        topic_id: TopicId,
        secret: bytes | None,
        *,
        port: int,
        forwarded: Callable[[], tuple[SocketAddr, ...]],
        neighbors: Callable[[], int],
        rng: Rng,
        wall_ms: WallMs,
        counters: RendezvousCounters,
    ) -> None:
        self._dht = dht
        self._topic_id = topic_id
        self._secret = secret
        self._port = port
        self._forwarded = forwarded
        self._neighbors = neighbors
        self._rng = rng
        self._wall_ms = wall_ms
        self._counters = counters

    async def meet(self) -> AsyncGenerator[SocketAddr, None]:
        """Announce and look up the topic in the DHT until closed; yield each address found, even repeats."""
        announced: dict[Target, float] = {}
        first_pauses = iter(FIRST_PAUSES_S)
        forwarded = self._forwarded()
        while True:
            # If our port forwarding has changed, the announced port is stale and we must announce again.
            if forwarded != self._forwarded():
                forwarded, announced = self._forwarded(), {}
            now = anyio.current_time()
            keys = self._keys()
            # Look up all infohashes concurrently; two are valid around the time when the infohash rotates.
            async with AsyncExitStack() as stack:
                rounds = []
                for key in keys:
                    self._counters.lookups += 1
                    due = now >= announced.get(key, -ANNOUNCE_INTERVAL_S) + ANNOUNCE_INTERVAL_S
                    command = partial(self._announce, key) if due else partial(_get, key)
                    rounds.append((key, await stack.enter_async_context(self._dht.lookup(command))))
                for key, findings in rounds:
                    is_stored = False
                    async for finding in findings:
                        match finding:
                            case PeersFound(_, peers):
                                for peer in peers:
                                    yield peer
                            case LookupFinished(_, report):
                                is_stored |= report.write is not None and report.write.stored > 0
                    # If no node stored the announce, it stays due and is repeated with the next lookup.
                    if is_stored:
                        self._counters.announces += 1
                        announced[key] = now - ANNOUNCE_INTERVAL_S * JITTER * self._rng.random()
            announced = {key: at for key, at in announced.items() if key in keys}
            if self._neighbors() >= CALM_NEIGHBORS:
                pause = CALM_INTERVAL_S
            else:
                pause = next(first_pauses, EAGER_INTERVAL_S)
            await anyio.sleep(pause * (1 + JITTER * (self._rng.random() - 0.5)))

    def _announce(self, key: Target, lookup: LookupId) -> AnnouncePeer:
        return AnnouncePeer(lookup, key, self._port, forwarded=self._forwarded())

    def _keys(self) -> list[Target]:
        """Return the topic's currently valid infohashes, which rotate each epoch, with this epoch's first."""
        return [announce_key(self._topic_id, self._secret, e) for e in epochs_at(self._wall_ms() / 1000)]


def _get(key: Target, lookup: LookupId) -> GetPeers:
    return GetPeers(lookup, key)
