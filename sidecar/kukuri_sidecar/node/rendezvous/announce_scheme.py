"""Finds topic members by announcing our address in the DHT under the topic's infohash (scheme ``announce``).

We send a BEP 5 announce_peer from the QUIC socket, so the DHT stores a dialable QUIC address. Anyone can
announce any address, so we trust a result only after the QUIC handshake.

Right after joining, we run full DHT lookups. Later, each poll queries just one of the nodes closest to the
infohash. That is enough, because every topic member announces to all of these nodes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncGenerator, Callable
from contextlib import AsyncExitStack, aclosing
from functools import partial
from math import inf

import anyio

from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.rendezvous.counters import RendezvousCounters
from kukuri_sidecar.node.rendezvous.pace import Pace
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.dht.distance import key_of
from kukuri_sidecar.proto.dht.events import (
    AnnouncePeer,
    GetPeers,
    LookupFinished,
    LookupId,
    LookupReport,
    PeersFound,
)
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import Target, TopicId
from kukuri_sidecar.wire.rendezvous_key import announce_key, epochs_at

# We announce our address at this interval, because DHT nodes forget it after 30 minutes.
ANNOUNCE_INTERVAL_S = 25 * 60.0
# Delays between the first DHT lookups after we join a topic. The first delay is 0, because a peer may have
# announced itself during our first lookup. The later lookups find peers that join soon after us.
FIRST_PAUSES_S = (0.0, 0.5, 1.0, 2.0, 4.0)
# Pause between DHT polls while we have no neighbour. Even with jitter, we find a new member within 10 s.
EAGER_INTERVAL_S = 8.0
# If we have a relay, we poll at this interval once the number of neighbours has been the same for SETTLE_S.
# New members can reach us through the relay, so they need not wait for us to find them.
SLOW_INTERVAL_S = 240.0
SETTLE_S = 260.0
# Normal pause between DHT polls; it must stay below 30 s. If our NAT blocks a new member's dial, we have 30 s
# to find the member and dial back. After that, the member's NAT mapping expires.
QUIET_INTERVAL_S = 25.0
# Pause between DHT polls once we have enough neighbours. We still poll so that a partitioned topic heals
# within a minute.
CALM_INTERVAL_S = 45.0
CALM_NEIGHBORS = 3
# We poll only this many of the DHT nodes closest to the infohash. Each topic member announces to 8 nodes, but
# only the closest few are likely to receive every member's announcement.
POLLED_NODES = 4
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
        has_relay: Callable[[], bool],
        rng: Rng,
        wall_ms: WallMs,
        counters: RendezvousCounters,
        pace: Pace | None = None,
    ) -> None:
        self._pace = pace or Pace()
        self._dht = dht
        self._topic_id = topic_id
        self._secret = secret
        self._port = port
        self._forwarded = forwarded
        self._neighbors = neighbors
        self._has_relay = has_relay
        self._rng = rng
        self._wall_ms = wall_ms
        self._counters = counters
        # Key: an infohash that we have announced. Value: the time of the next announce.
        self._renew_at: dict[Target, float] = {}
        # The DHT nodes that we poll in turn, per address family. The key is True for IPv6.
        self._polled: dict[bool, deque[NodeInfo]] = {}
        self._polled_key: Target | None = None
        # The DHT nodes that stored our latest announce, per address family.
        self._holders: dict[bool, set[SocketAddr]] = {}
        self._last_neighbors, self._settled_at = 0, anyio.current_time() + SETTLE_S
        self._polled_at = -inf

    async def meet(self) -> AsyncGenerator[SocketAddr, None]:
        """Keep announcing ourselves in the DHT, and yield topic members' addresses, including duplicates."""
        first_pauses = deque(FIRST_PAUSES_S)
        forwarded = self._forwarded()
        is_newcomer = True
        while True:
            # If our port forwarding has changed, the announced port is stale and we must announce again.
            if forwarded != self._forwarded():
                forwarded, self._renew_at = self._forwarded(), {}
            keys = self._keys()
            self._renew_at = {key: self._renew_at.get(key, -inf) for key in keys}
            # The topic's infohash rotates. Around a rotation, members announce under both the old and the new
            # infohash, so we need to poll only one.
            current = keys[0]
            wanted = [key for key in keys if is_newcomer or self._is_due(key)]
            if current not in wanted and self._is_poll_due():
                self._polled_at = anyio.current_time()
                for peer in await self._poll(current):
                    yield peer
                if not self._can_poll(current):
                    wanted.insert(0, current)
            if wanted:
                await self._pace.turn(partial(self._is_due, current))
            async with aclosing(self._look_up(wanted, current)) as peers:
                async for peer in peers:
                    yield peer
            if self._pace.is_crowded:
                first_pauses.clear()
            is_newcomer = bool(first_pauses) and self._neighbors() < CALM_NEIGHBORS
            pause_s = first_pauses.popleft() if is_newcomer else self._paced_pause_s(current)
            await anyio.sleep(pause_s * (1 + JITTER * (self._rng.random() - 0.5)))

    def _paced_pause_s(self, key: Target) -> float:
        """Return the pause among many topics, which must not delay the renewal of the announcement."""
        pause_s = self._pause_s(key)
        return max(pause_s, min(self._pace.stretched(pause_s), self._renew_at[key] - anyio.current_time()))

    def _pause_s(self, key: Target) -> float:
        neighbors = self._neighbors()
        if neighbors >= CALM_NEIGHBORS:
            return CALM_INTERVAL_S
        is_quiet = neighbors or self._is_settled()
        return QUIET_INTERVAL_S if is_quiet and not self._is_due(key) else EAGER_INTERVAL_S

    def _is_poll_due(self) -> bool:
        """Slow polling skips turns instead of sleeping, so that it ends soon after the relay is lost."""
        return not self._is_settled() or anyio.current_time() >= self._polled_at + SLOW_INTERVAL_S

    def _is_settled(self) -> bool:
        now, neighbors = anyio.current_time(), self._neighbors()
        if neighbors != self._last_neighbors:
            self._last_neighbors, self._settled_at = neighbors, now + SETTLE_S
        return self._has_relay() and now >= self._settled_at

    def _is_due(self, key: Target) -> bool:
        return anyio.current_time() >= self._renew_at[key]

    def _can_poll(self, key: Target) -> bool:
        return key == self._polled_key and bool(self._polled) and all(self._polled.values())

    async def _poll(self, key: Target) -> list[SocketAddr]:
        """Return the peers announced under ``key``, asking one DHT node per address family.

        We have announced ourselves, so a working node returns at least our own address. If a node returns
        nothing, we stop polling that node and ask another.
        """
        found: list[SocketAddr] = []
        for is_v6, nodes in self._polled.items() if self._can_poll(key) else ():
            while nodes:
                node = nodes.popleft()
                self._counters.lookups += 1
                async with self._dht.lookup(partial(_get, key, only=node), ipv6=is_v6) as findings:
                    peers = [
                        peer async for one in findings if isinstance(one, PeersFound) for peer in one.peers
                    ]
                if peers:
                    found += peers
                    nodes.append(node)
                    break
        return found

    async def _look_up(self, keys: list[Target], current: Target) -> AsyncGenerator[SocketAddr, None]:
        """Look up the infohashes in ``keys``, renew any announcements that are due, and yield the peers.

        A topic's infohash changes every six hours, and ``current`` is the one in use now. We remember the DHT
        nodes closest to ``current``, so that we can poll them later.
        """
        if current in keys and (current != self._polled_key or self._is_due(current)):
            self._polled_key, self._polled = current, {}
        async with AsyncExitStack() as stack:
            rounds = []
            for key in keys:
                self._counters.lookups += 1
                command = partial(self._announce, key) if self._is_due(key) else partial(_get, key)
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
                            if key == current and report.closest:
                                self._select(key, report)
                # After a successful announcement, schedule its renewal. After a failure, it stays due.
                if is_stored:
                    self._counters.announces += 1
                    pause_s = ANNOUNCE_INTERVAL_S * (1 - JITTER * self._rng.random())
                    self._renew_at[key] = anyio.current_time() + pause_s

    def _select(self, key: Target, report: LookupReport) -> None:
        """Choose the DHT nodes to poll for new members: those closest to the topic's infohash, ``key``.

        If none of these nodes stored our last announcement, schedule a new announcement.
        """
        nodes = sorted(report.closest, key=lambda node: key_of(node.node_id) ^ key_of(key))
        is_v6 = nodes[0].addr.is_ipv6
        self._polled[is_v6] = deque(nodes[:POLLED_NODES])
        if report.write:
            self._holders[is_v6] = {node.addr for node in nodes}
        elif self._holders.get(is_v6, set()).isdisjoint(node.addr for node in self._polled[is_v6]):
            self._renew_at[key] = -inf

    def _announce(self, key: Target, lookup: LookupId) -> AnnouncePeer:
        return AnnouncePeer(lookup, key, self._port, forwarded=self._forwarded())

    def _keys(self) -> list[Target]:
        """Return the topic's valid infohashes, starting with the current infohash.

        The infohash changes every six hours. Near a change, both the old and the new value are valid.
        """
        return [announce_key(self._topic_id, self._secret, e) for e in epochs_at(self._wall_ms() / 1000)]


def _get(key: Target, lookup: LookupId, only: NodeInfo | None = None) -> GetPeers:
    return GetPeers(lookup, key, only=only)
