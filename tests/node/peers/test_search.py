"""Pool and discovery on the virtual clock: only a peer's id is known, or its address is stale."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from random import Random

import anyio
import pytest

from kukuri_sidecar.errors import NoAddresses
from kukuri_sidecar.node.discovery.provider import Discovered
from kukuri_sidecar.node.peers.dial import HEAD_START_S
from kukuri_sidecar.wire.addr import HostPort, PeerHint, SocketAddr
from kukuri_sidecar.wire.ids import EndpointId
from sim.nodes import Node, World, simulated_world, until

pytestmark = pytest.mark.anyio

DEAD = HostPort("192.0.2.1", 9)


class Finder:
    """Replaces `Discovery` for the pool; returns the configured addresses after `takes_s`."""

    can_find = True

    def __init__(self) -> None:
        self.knows: dict[EndpointId, tuple[SocketAddr, ...]] = {}
        self.relays: tuple[str, ...] = ()
        self.takes_s = 0.4
        self.lasts_s = 0.0
        self.asked: list[float] = []
        self.cancelled = 0

    async def find(
        self, endpoint_id: EndpointId, found: Callable[[Discovered], None], timeout_s: float
    ) -> dict[str, str]:
        self.asked.append(anyio.current_time())
        try:
            await anyio.sleep(self.takes_s)
            addresses = self.knows.get(endpoint_id, ())
            if addresses or self.relays:
                found(Discovered(endpoint_id, addresses, self.relays, "dht"))
            await anyio.sleep(self.lasts_s)
        except BaseException:
            self.cancelled += 1
            raise
        return {} if addresses else {"dht": "no_addresses"}


@pytest.fixture
async def world(rng: Random) -> AsyncIterator[World]:
    async with simulated_world(rng) as world:
        yield world


@pytest.fixture
def finder() -> Finder:
    return Finder()


async def seeker(world: World, finder: Finder, **config: object) -> Node:
    node = await world.node(**config)
    node.finder = finder
    return node


async def test_an_id_is_enough_to_connect(world: World, finder: Finder) -> None:
    """The address comes from discovery."""
    a, b = await seeker(world, finder), await world.node()
    finder.knows[b.id] = (b.endpoint.address,)
    finder.lasts_s = 100
    start = anyio.current_time()
    peer = await a.peers.connect(PeerHint(b.id), 10)
    assert peer.address == b.endpoint.address
    assert anyio.current_time() - start < finder.takes_s + HEAD_START_S, (
        "without an address the search begins at once"
    )
    (info,) = a.peers.list()
    assert info.origins == ("ticket", "dht")
    await anyio.sleep(0.1)
    assert finder.cancelled == 1, "who is connected is not searched for any longer"


async def test_a_topic_is_joined_by_id_alone(world: World, finder: Finder) -> None:
    a, b = await seeker(world, finder), await world.node()
    finder.knows[b.id] = (b.endpoint.address,)
    await b.join()
    await a.join(PeerHint(b.id))
    await until(lambda: a.neighbors() == b.neighbors() == 1, 3)


async def test_an_address_that_answers_needs_no_search(world: World, finder: Finder) -> None:
    a, b = await seeker(world, finder), await world.node()
    await a.peers.connect(b.hint, 10)
    assert finder.asked == []


async def test_a_stale_address_is_helped_by_what_the_search_finds(world: World, finder: Finder) -> None:
    """The found address joins the running dial."""
    a, b = await seeker(world, finder), await world.node()
    finder.knows[b.id] = (b.endpoint.address,)
    start = anyio.current_time()
    await a.peers.connect(PeerHint(b.id, (DEAD,)), 10)
    assert HEAD_START_S < anyio.current_time() - start < HEAD_START_S + 1
    assert len(a.endpoint.dials) == 1


async def test_nothing_found_is_said_with_who_was_asked(world: World, finder: Finder) -> None:
    a, b = await seeker(world, finder, relay={"mode": "disabled"}), await world.node()
    with pytest.raises(NoAddresses) as caught:
        await a.peers.connect(PeerHint(b.id), 10)
    assert caught.value.details == {"source_errors": {"dht": "no_addresses"}}
    finder.relays = ("https://relay.example.org/",)
    with pytest.raises(NoAddresses) as caught:
        await a.peers.connect(PeerHint(b.id), 10)
    assert caught.value.details == {"source_errors": {"dht": "relay_unavailable"}}
    assert len(finder.asked) == 2, "the host's own request is never put off"


@pytest.mark.long
async def test_searches_for_somebody_who_is_away_become_rare(world: World, finder: Finder) -> None:
    """Each search queries dozens of unknown nodes and reveals which peer we look for."""
    a, b = await seeker(world, finder), await world.node()
    await a.join(PeerHint(b.id))
    await anyio.sleep(3600)
    gaps = [y - x for x, y in zip(finder.asked, finder.asked[1:], strict=False)]
    assert gaps[0] < 5
    assert gaps[-1] > 500
    assert len(finder.asked) < 20
    finder.knows[b.id] = (b.endpoint.address,)
    await b.join()
    await anyio.sleep_until(a.peers.retry_at(b.id))
    await until(lambda: a.neighbors() == 1, 70)
