"""The application is asked for a topic's members: periodically, and at once when its provider registers."""

from __future__ import annotations

from contextlib import aclosing
from itertools import pairwise
from random import Random
from types import SimpleNamespace
from typing import Any

import anyio
import pytest

from kukuri_sidecar.events import ProviderRequestEvent
from kukuri_sidecar.node.providers.registry import ProviderRegistry
from kukuri_sidecar.node.rendezvous.counters import RendezvousCounters
from kukuri_sidecar.node.rendezvous.provider_scheme import (
    CALM_INTERVAL_S,
    CALM_NEIGHBORS,
    EAGER_INTERVAL_S,
    FIRST_PAUSES_S,
    JITTER,
    ProviderScheme,
)
from kukuri_sidecar.wire.addr import HostPort, PeerHint
from kukuri_sidecar.wire.ids import EndpointId
from node.rendezvous.fakes import TOPIC

pytestmark = pytest.mark.anyio

US, PEER = EndpointId(b"u" * 32), EndpointId(b"p" * 32)


class Server:
    """Returns all peers it knows at once, including us."""

    def __init__(self, registry: ProviderRegistry) -> None:
        self.asked: list[tuple[float, ProviderRequestEvent]] = []
        self._registry = registry

    def ask(self, asked: ProviderRequestEvent) -> bool:
        self.asked.append((anyio.current_time(), asked))
        members = [PeerHint(one, (HostPort("198.51.100.4", 1),)) for one in (US, PEER)]
        self._registry.respond(asked.request_id, members)
        return True


async def test_members_are_asked_for_from_registration_on_and_ever_more_rarely(rng: Random) -> None:
    registry, neighbors = ProviderRegistry(), [0]
    learnt: list[tuple[Any, str]] = []
    peers: Any = SimpleNamespace(own_id=US, learn=lambda *hint: learnt.append(hint))
    server = Server(registry)
    custom = ProviderScheme(
        registry,
        TOPIC,
        peers,
        own_ticket=lambda: "ours",
        neighbors=lambda: neighbors[0],
        rng=rng,
        counters=RendezvousCounters(),
    )
    members: set[EndpointId] = set()

    async def collect() -> None:
        async with aclosing(custom.meet()) as found:
            async for member in found:
                members.add(member)

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(collect)
        await anyio.sleep(1000)
        assert server.asked == []
        registered_at = anyio.current_time()
        registry.register("server", ["rendezvous"], server.ask)
        await anyio.sleep(60)
        neighbors[0] = CALM_NEIGHBORS
        await anyio.sleep(300)
        tasks.cancel_scope.cancel()

    times = [at - registered_at for at, _ in server.asked]
    assert times[0] == 0
    pauses = [b - a for a, b in pairwise(times)]
    calm = [pause for pause in pauses if pause > 2 * EAGER_INTERVAL_S]
    eager = pauses[: -len(calm)]
    for pause, wanted in zip(eager, [*FIRST_PAUSES_S, *[EAGER_INTERVAL_S] * 10], strict=False):
        assert pause == pytest.approx(wanted, rel=JITTER / 2)
    assert calm == [pytest.approx(CALM_INTERVAL_S, rel=JITTER / 2)] * len(calm)
    assert len(calm) >= 4
    asked = server.asked[0][1]
    assert (asked.kind, asked.endpoint_id, asked.topic_id, asked.ticket) == (
        "rendezvous",
        US.hex(),
        TOPIC.hex(),
        "ours",
    )
    assert members == {PEER}
    assert {origin for _, origin in learnt} == {"provider"}
