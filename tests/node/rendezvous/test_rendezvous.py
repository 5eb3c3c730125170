"""One search per topic: it starts with the join or the node's start, and ends with the leave."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random
from types import SimpleNamespace

import anyio
import anyio.lowlevel
import pytest

from kukuri_sidecar.node.config.fields import Config, PublishConfig
from kukuri_sidecar.node.discovery.provider import select
from kukuri_sidecar.node.providers.registry import ProviderRegistry
from kukuri_sidecar.node.rendezvous.local_network import LocalNetworkRendezvous
from kukuri_sidecar.node.rendezvous.rendezvous import Rendezvous
from kukuri_sidecar.node.rendezvous.search import Plan, TopicSearch
from kukuri_sidecar.node.service import NetworkChange, NodeContext
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.proto.dht.events import AnnouncePeer
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId, Target
from kukuri_sidecar.wire.keys import SecretKey
from node.rendezvous.fakes import LOOKUP_S, TOPIC, FakeDht, FakePeers, FakeTopic, Network

pytestmark = pytest.mark.anyio

OWN, OTHER = SocketAddr("203.0.113.1", 4001), SocketAddr("203.0.113.2", 4002)
PEER = EndpointId(b"p" * 32)
HALF_HOUR_S = 1800.0
ANNOUNCE, SECRET, NONE = Plan(("announce",)), Plan(("announce",), b"secret"), Plan(())


class World:
    """The rendezvous of one node, in a network where another member has announced itself."""

    def __init__(self, rng: Random, *, has_dht: bool = True, policy: str = "auto") -> None:
        self.network = Network()
        self.relays: list[str] = []
        self.dht = FakeDht(self.network, OWN)
        self.peers, self.topic = FakePeers({OTHER: PEER}), FakeTopic()
        self.nearby = LocalNetworkRendezvous(SecretKey(bytes(32)).endpoint_id, self.peers, TimerQueue())  # type: ignore[arg-type]
        self.dht.is_on = has_dht
        context = NodeContext(
            SecretKey(bytes(32)),
            Config(publish=PublishConfig(dht=policy)),
            lambda _: None,
            rng,
            lambda: round(1e9 + anyio.current_time() * 1000),
        )
        local = SimpleNamespace(
            addresses=lambda: (OWN,),
            port=lambda: OWN.port,
            forwarded=tuple,
            data=lambda policy: select(policy, (), self.relays),
        )
        self.rendezvous = Rendezvous(context, local, self.dht, ProviderRegistry(), self.nearby, self.peers)

    def join(self, plan: Plan = ANNOUNCE) -> bool:
        return self.rendezvous.start(
            TopicSearch(TOPIC, plan, self.topic, lambda: tuple(self.topic.neighbors), lambda: ())
        )

    @property
    def keys(self) -> list[Target]:
        """Return the keys that were looked up and announced, in order, without repetitions."""
        return list(dict.fromkeys(command.info_hash for command in self.dht.commands))  # type: ignore[union-attr]

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        async with anyio.create_task_group() as tasks:
            await tasks.start(self.rendezvous.run)
            yield
            tasks.cancel_scope.cancel()


async def test_without_a_dht_nothing_begins_and_that_is_said(rng: Random) -> None:
    world = World(rng, has_dht=False)
    async with world.running():
        assert not world.join()
        world.rendezvous.withdraw(TOPIC)


async def test_what_is_searched_is_shown_on_this_network_and_nothing_else(rng: Random) -> None:
    world = World(rng, has_dht=False)
    for plan in (ANNOUNCE, SECRET):
        world.join(plan)
        assert len(world.nearby.tags()) == 1
    world.join(NONE)
    assert world.nearby.tags() == ()
    world.join()
    world.rendezvous.withdraw(TOPIC)
    assert world.nearby.tags() == ()


async def test_a_member_is_met(rng: Random) -> None:
    world = World(rng)
    async with world.running():
        assert world.join()
        await anyio.sleep(1)
        (key,) = {command.info_hash for command in world.dht.commands}  # type: ignore[union-attr]
        world.network.records[key][OTHER] = anyio.current_time() + HALF_HOUR_S
        await anyio.sleep(5)
        assert world.topic.members == [PEER]
        assert world.network.holds(key, OWN)


async def test_a_topic_joined_before_the_node_runs_is_searched(rng: Random) -> None:
    world = World(rng)
    world.join()
    async with world.running():
        await anyio.sleep(LOOKUP_S)
        assert len(world.dht.commands) == 1


async def test_leaving_ends_the_search_at_once(rng: Random) -> None:
    world = World(rng)
    async with world.running():
        world.join()
        await anyio.sleep(LOOKUP_S / 2)
        world.rendezvous.withdraw(TOPIC)
        await anyio.wait_all_tasks_blocked()
        assert world.dht.running == 0
        before = len(world.dht.commands)
        await anyio.sleep(HALF_HOUR_S)
        assert len(world.dht.commands) == before
        assert not any(world.network.holds(key, OWN) for key in world.network.records)


async def test_a_topic_left_in_the_moment_of_its_join_is_not_searched(rng: Random) -> None:
    """Regression: in a batch, the search started after the request to end it, and never ended."""
    world = World(rng)
    async with world.running():
        world.join()
        world.rendezvous.withdraw(TOPIC)
        await anyio.sleep(60)
        assert world.dht.commands == []


async def test_two_joins_make_one_search(rng: Random) -> None:
    world = World(rng)
    async with world.running():
        world.join()
        world.join()
        await anyio.sleep(LOOKUP_S / 2)
        assert len(world.dht.commands) == 1
        world.join()
        await anyio.lowlevel.checkpoint()
        assert len(world.dht.commands) == 1


async def test_a_topic_can_be_left_and_joined_again(rng: Random) -> None:
    world = World(rng)
    async with world.running():
        for rounds in (1, 2, 3):
            world.join()
            await anyio.sleep(LOOKUP_S / 2)
            assert len(world.dht.commands) == rounds
            world.rendezvous.withdraw(TOPIC)


async def test_another_plan_replaces_the_search_and_no_scheme_ends_it(rng: Random) -> None:
    """`topic.join` of an already joined topic may change its rendezvous."""
    world = World(rng)
    async with world.running():
        world.join()
        await anyio.sleep(LOOKUP_S / 2)
        (open_key,) = world.keys
        world.join(SECRET)
        await anyio.sleep(60)
        (_, secret_key) = world.keys
        assert secret_key != open_key
        assert world.dht.running <= 1
        assert not world.network.holds(open_key, OWN)  # its lookup was cancelled
        assert world.network.holds(secret_key, OWN)
        assert world.join(NONE)
        await anyio.sleep(10)
        before = len(world.dht.commands)
        await anyio.sleep(HALF_HOUR_S)
        assert len(world.dht.commands) == before
        world.join(SECRET)
        await anyio.sleep(1)
        assert len(world.dht.commands) > before
        assert world.keys == [open_key, secret_key]


async def test_a_plan_that_changes_before_the_node_runs_is_the_one_that_counts(rng: Random) -> None:
    world = World(rng)
    world.join()
    world.join(SECRET)
    async with world.running():
        await anyio.sleep(60)
        assert len(world.keys) == 1
    other = World(rng)
    other.join()
    other.join(NONE)
    async with other.running():
        await anyio.sleep(60)
        assert other.dht.commands == []


async def test_in_another_network_a_member_announces_itself_at_once(rng: Random) -> None:
    """It must not wait until the old announcement is due for renewal."""
    world = World(rng)
    async with world.running():
        world.join()
        await anyio.sleep(60)
        announced = sum(isinstance(command, AnnouncePeer) for command in world.dht.commands)
        world.rendezvous.network_changed(NetworkChange.MOVED)
        await anyio.sleep(2 * LOOKUP_S)
        assert sum(isinstance(command, AnnouncePeer) for command in world.dht.commands) == announced + 1
        world.rendezvous.withdraw(TOPIC)
        await anyio.sleep(1)
        before = len(world.dht.commands)
        world.rendezvous.network_changed(NetworkChange.MOVED)
        await anyio.sleep(60)
        assert len(world.dht.commands) == before


@pytest.mark.parametrize(("policy", "writes"), [("auto", 1), ("all", 1), ("direct", 0), ("none", 0)])
async def test_our_id_is_listed_once_we_publish_a_relay(rng: Random, policy: str, writes: int) -> None:
    world = World(rng, policy=policy)
    async with world.running():
        world.join()
        await anyio.sleep(60)
        assert world.network.items.puts == []
        world.relays.append("https://relay.example/")
        world.rendezvous.network_changed(NetworkChange.HOME_RELAY)
        await anyio.sleep(2)
        assert len(world.network.items.puts) == writes
