"""Rendezvous scheme ``provider``: periodically asks the host's providers for members of a topic."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from math import inf

import anyio

from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.providers.registry import ProviderRegistry
from kukuri_sidecar.node.rendezvous.counters import RendezvousCounters
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.wire.ids import EndpointId, TopicId

FIRST_PAUSES_S = (1.0, 2.0, 4.0)  # after a join, for peers that join a moment later
EAGER_INTERVAL_S = 10.0  # between questions while the topic has few neighbours
CALM_INTERVAL_S = 60.0  # between later questions: separated parts of a swarm must merge
CALM_NEIGHBORS = 3
JITTER = 0.2  # keeps all users of a server behind the provider from asking at the same time


class ProviderScheme:
    """Asks for members of one topic and tells providers our ticket, until the iterator is closed."""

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
    ) -> None:
        self._registry = registry
        self._topic_id = topic_id
        self._peers = peers
        self._own_ticket = own_ticket
        self._neighbors = neighbors
        self._rng = rng
        self._counters = counters

    async def meet(self) -> AsyncGenerator[EndpointId, None]:
        """Yield every member that is named, repeatedly; its addresses are already in the address book."""
        first_pauses = iter(FIRST_PAUSES_S)
        own_id = self._peers.own_id
        while True:
            change = self._registry.next_change
            ticket = self._own_ticket()
            self._counters.lookups += bool(self._registry.names("rendezvous"))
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
            with anyio.move_on_after(pause * (1 + JITTER * (self._rng.random() - 0.5))):
                await change.wait()
