"""Rendezvous and the DHT together on the virtual clock: how many queries a topic costs, and whom it finds."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random
from types import SimpleNamespace

import anyio
import pytest
from anyio.abc import TaskGroup

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.discovery.provider import select
from kukuri_sidecar.node.providers.registry import ProviderRegistry
from kukuri_sidecar.node.rendezvous.announce_scheme import CALM_NEIGHBORS, POLLED_NODES
from kukuri_sidecar.node.rendezvous.local_network import LocalNetworkRendezvous
from kukuri_sidecar.node.rendezvous.rendezvous import Rendezvous
from kukuri_sidecar.node.rendezvous.search import Plan, TopicSearch
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.proto.dht.config import DhtCoreConfig
from kukuri_sidecar.wire import krpc
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.rendezvous_key import EPOCH_S
from node.rendezvous.fakes import TOPIC, FakePeers, FakeTopic
from sim.dht_net import DhtNet, dht_net

pytestmark = pytest.mark.anyio

NODES = 24  # An item is stored on 20 nodes.
BOOTSTRAP = ["11.0.0.1:4000"]
# About 5 queries a minute are expected. The margin covers chance differences in routing table upkeep.
FEW = 6.5
SETTLE_S = 600.0


class Member:
    """A node with the production DHT client and rendezvous. All its dials time out."""

    def __init__(self, dht: Dht, host: str, context: NodeContext, relays: list[str]) -> None:
        self.dht, self.address, self.peers = dht, SocketAddr(host, 4000), FakePeers()
        local = SimpleNamespace(
            addresses=lambda: (self.address,),
            port=lambda: self.address.port,
            forwarded=tuple,
            data=lambda policy: select(policy, (), relays),
        )
        nearby = LocalNetworkRendezvous(context.secret.endpoint_id, self.peers, TimerQueue())
        self.rendezvous = Rendezvous(context, local, dht, ProviderRegistry(), nearby, self.peers)

    def join(self, secret: bytes, neighbors: int) -> None:
        ids = [EndpointId(bytes([number]) * 32) for number in range(neighbors)]
        self.rendezvous.start(
            TopicSearch(TOPIC, Plan(("announce",), secret), FakeTopic(), lambda: ids, tuple)
        )


class Internet:
    """DHT servers and members. The wall clock starts in the middle of an epoch."""

    def __init__(self, net: DhtNet, tasks: TaskGroup, servers: dict[str, Dht], rng: Random) -> None:
        self.net, self.servers, self._tasks, self._rng = net, servers, tasks, rng
        self.bootstrap = BOOTSTRAP
        self._hosts = (f"120.0.{number}.1" for number in range(256))
        self._ahead_s = 80_000.5 * EPOCH_S - anyio.current_time()

    def _wall_ms(self) -> int:
        return round(1000 * (anyio.current_time() + self._ahead_s))

    async def member(
        self, secret: bytes | None, neighbors: int = 0, *, has_relay: bool = True, is_symmetric: bool = False
    ) -> Member:
        """Start a node, and let it join the topic unless ``secret`` is None."""
        host, rng = next(self._hosts), self._rng
        if is_symmetric:
            self.net.symmetric.append(host)
        dht = await self.net.service(host, bootstrap=self.bootstrap, config=DhtCoreConfig(mode="client"))
        context = NodeContext(SecretKey(rng.randbytes(32)), Config(), lambda _: None, rng, self._wall_ms)
        member = Member(dht, host, context, ["https://relay.example/"] * has_relay)
        await self._tasks.start(member.rendezvous.run)
        if secret is not None:
            member.join(secret, neighbors)
        return member

    async def polled_by(self, member: Member, seconds: float) -> list[str]:
        """Wait, and return the destination of each get_peers query that the member has sent meanwhile."""
        self.net.carried.clear()
        await anyio.sleep(seconds)
        queries = [one for one in self.net.carried if one.sender == member.address]
        return [one.to.host for one in queries if isinstance(one.message.args, krpc.GetPeersQuery)]


@asynccontextmanager
async def internet(seed: int = 1) -> AsyncIterator[Internet]:
    rng = Random(seed)  # A fixed seed keeps the printed figures comparable between runs.
    async with dht_net(rng) as net, anyio.create_task_group() as tasks:
        servers = {}
        for number in range(NODES):
            host = f"{11 + 4 * number}.0.0.1"
            servers[host] = await net.service(
                host, bootstrap=BOOTSTRAP[:number], config=DhtCoreConfig(mode="server")
            )
            await anyio.sleep(5)
        yield Internet(net, tasks, servers, rng)
        tasks.cancel_scope.cancel()


@pytest.mark.long
@pytest.mark.parametrize("span_s", [3600, pytest.param(EPOCH_S, marks=pytest.mark.slow)])
async def test_a_quiet_topic_costs_a_few_queries_a_minute(span_s: int) -> None:
    """An hour includes every kind of renewal. A whole epoch also includes the rotation of the keys."""
    async with internet() as world:
        idle = await world.member(None)
        await world.member(b"pair", 1)
        await world.member(b"nat", 1, is_symmetric=True)
        cases = {
            "1 neighbour": (await world.member(b"pair", 1), FEW),
            "1 neighbour, symmetric NATs": (await world.member(b"nat", 1, is_symmetric=True), FEW),
            "3 neighbours": (await world.member(b"pair", CALM_NEIGHBORS), FEW),
            "alone": (await world.member(b"alone"), FEW),
            "alone, no relay": (await world.member(b"direct", has_relay=False), 11),
            "alone, symmetric NAT": (await world.member(b"hidden", is_symmetric=True), 25),
        }
        await anyio.sleep(SETTLE_S)
        before = {one: one.dht.figures().queries for one in (idle, *(one for one, _ in cases.values()))}
        await anyio.sleep(span_s)
        rates = {one: (one.dht.figures().queries - count) * 60 / span_s for one, count in before.items()}
    print(f"\nDHT queries a minute without a topic: {rates[idle]:.1f}")
    for name, (one, _) in cases.items():
        print(f"added by a topic, {name}: {rates[one] - rates[idle]:.1f}")
    assert [name for name, (one, most) in cases.items() if not 0 < rates[one] - rates[idle] <= most] == []


@pytest.mark.long
async def test_a_settled_member_dials_a_newcomer_in_time() -> None:
    """Members with neighbours dial too, which merges a split swarm."""

    async def check(gap_s: float, neighbors: int, has_relay: bool, within_s: float) -> None:
        secret = f"{gap_s} {neighbors} {has_relay}".encode()
        settled = await world.member(secret, neighbors, has_relay=has_relay)
        await anyio.sleep(gap_s)
        newcomer = await world.member(secret, neighbors, has_relay=has_relay)
        await anyio.sleep(within_s)
        assert newcomer.address in settled.peers.dialled, secret
        assert settled.address in newcomer.peers.dialled, secret

    async with internet() as world, anyio.create_task_group() as tasks:
        for has_relay in (True, False):
            for gap_s in (5, 35, 60, 240):
                tasks.start_soon(check, gap_s, 0, has_relay, 10)
        for case in ((0, False, 10), (1, False, 30), (CALM_NEIGHBORS, False, 60), (1, True, 270)):
            tasks.start_soon(check, SETTLE_S, *case)


@pytest.mark.long
@pytest.mark.parametrize("dead", [POLLED_NODES - 1, POLLED_NODES])
async def test_polling_moves_on_from_dead_nodes(dead: int) -> None:
    """With this seed and 4 dead nodes, the newcomer's first announce reaches only the bootstrap node."""
    async with internet(seed=4) as world:
        settled = await world.member(b"", has_relay=False)
        await anyio.sleep(30)
        polled = list(dict.fromkeys(await world.polled_by(settled, 60)))
        assert len(polled) == POLLED_NODES
        for host in polled[:dead]:
            world.net.switch_off(world.servers[host])
        newcomer = await world.member(b"")
        await anyio.sleep(60)
        assert newcomer.address in settled.peers.dialled
        later = await world.polled_by(settled, 60)
        assert 6 <= len(later) <= 9 + POLLED_NODES
        assert set(later).isdisjoint(polled[:dead])
