"""Rendezvous scheme ``provider``: polls the application's discovery providers for members of a topic."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from math import inf

from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.providers.registry import ProviderRegistry
from kukuri_sidecar.node.rendezvous.counters import RendezvousCounters
from kukuri_sidecar.node.rendezvous.stopwatch import Stopwatch
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.wire.ids import EndpointId, TopicId

# Right after joining a topic, we poll the discovery providers at these short intervals. This quickly finds
# peers that join just after us.
FIRST_PAUSES_S = (1.0, 2.0, 4.0)
# We poll the discovery providers at this interval while the topic has fewer than CALM_NEIGHBORS neighbours.
EAGER_INTERVAL_S = 10.0
# We poll the discovery providers at this interval once the topic has CALM_NEIGHBORS neighbours. We keep
# polling so that disconnected groups of topic members find each other.
CALM_INTERVAL_S = 60.0
CALM_NEIGHBORS = 3
# Pauses are randomised so that nodes do not all query a discovery provider's server at the same time.
JITTER = 0.2


class ProviderScheme:
    """Polls custom discovery providers for a topic's members, and gives them our own addresses."""

    def __init__(
        self,
        registry: ProviderRegistry,
        topic_id: TopicId,
        peers: PeerPool,
        *,
        own_ticket: Callable[[], str | None],
        neighbors: Callable[[], int],
        rng: Rng,
        counters: RendezvousCounters,
        on_found: Callable[[float], None] = lambda _: None,
    ) -> None:
        self._registry = registry
        self._topic_id = topic_id
        self._peers = peers
        self._own_ticket = own_ticket
        self._neighbors = neighbors
        self._rng = rng
        self._counters = counters
        self.stopwatch = Stopwatch(on_found)

    async def meet(self) -> AsyncGenerator[EndpointId, None]:
        """Poll the discovery providers for topic members. Store each member's addresses and yield its id."""
        first_pauses = iter(FIRST_PAUSES_S)
        own_id = self._peers.own_id
        while True:
            changes = self._registry.changes
            has_providers = bool(self._registry.names("rendezvous"))
            ticket = self._own_ticket() if has_providers else None
            self._counters.lookups += has_providers
            self.stopwatch.restart()
            asked = self._registry.ask("rendezvous", own_id, topic_id=self._topic_id, ticket=ticket)
            async with aclosing(asked) as answers:
                async for answer in answers:
                    self._counters.announces += (
                        ticket is not None and answer.failure is None and answer.is_last
                    )
                    for hint in answer.items:
                        if hint.endpoint_id != own_id:
                            self._peers.learn(hint, "provider")
                            yield hint.endpoint_id
            if not self._registry.names("rendezvous"):
                pause = inf
            elif self._neighbors() >= CALM_NEIGHBORS:
                pause = CALM_INTERVAL_S
            else:
                pause = next(first_pauses, EAGER_INTERVAL_S)
            pause *= 1 + JITTER * (self._rng.random() - 0.5)
            if changes == self._registry.changes:  # Otherwise a provider has changed while we asked.
                await self._registry.changed.next(pause)
