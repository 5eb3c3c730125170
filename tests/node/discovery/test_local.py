"""Source and sink ``local`` on the virtual clock: several nodes on one network without packet loss."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from dataclasses import dataclass, field
from ipaddress import ip_interface
from random import Random
from typing import Any

import anyio
import anyio.lowlevel
import pytest
from anyio.abc import TaskStatus

from kukuri_sidecar.errors import NoAddresses, Offline
from kukuri_sidecar.events import Event, PeerFoundEvent
from kukuri_sidecar.net.clock import Instants
from kukuri_sidecar.net.interfaces import Link
from kukuri_sidecar.node.config.fields import Config, PublishConfig
from kukuri_sidecar.node.discovery import local
from kukuri_sidecar.node.discovery.discovery import Discovery
from kukuri_sidecar.node.discovery.freshness import Freshness
from kukuri_sidecar.node.discovery.local import PATIENCE_S, LocalNetwork
from kukuri_sidecar.node.discovery.provider import Discovered, select
from kukuri_sidecar.node.discovery.sources import SourceContext, wanted_sources
from kukuri_sidecar.node.providers.registry import ProviderRegistry
from kukuri_sidecar.node.rendezvous.local_network import LocalNetworkRendezvous
from kukuri_sidecar.node.rendezvous.search import Plan, TopicSearch
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.proto.tally import Tally
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.local_record import LocalMessage, decode
from node.rendezvous.fakes import TOPIC, FakePeers, FakeTopic

pytestmark = pytest.mark.anyio

ETHERNET = Link("eth0", 2, (ip_interface("10.0.0.1/24"), ip_interface("fd00::1/64")))
OTHER_LINK = Link("eth1", 3, (ip_interface("10.9.0.1/24"),))


@dataclass
class Cable:
    """Delivers every datagram to all nodes after a millisecond, including the sender."""

    is_plugged: bool = True
    said: list[LocalMessage] = field(default_factory=list)
    plugs: list[Plug] = field(default_factory=list)
    tasks: anyio.abc.TaskGroup | None = None

    def carry(self, data: bytes, sender: str) -> None:
        self.said.append(decode(data))
        for plug in list(self.plugs):
            assert self.tasks
            self.tasks.start_soon(self._deliver, plug, data, sender)

    async def _deliver(self, plug: Plug, data: bytes, sender: str) -> None:
        await anyio.sleep(0.001)
        if plug in self.plugs and plug.links:
            plug.received(data, sender)


class Plug:
    """Replaces ``net.multicast.Multicast``."""

    def __init__(self, cable: Cable, received: Callable[[bytes, str], None]) -> None:
        self.cable, self.received = cable, received
        self.last_error = None
        self.is_port_taken = False
        self.links: tuple[Link, ...] = ()
        cable.plugs.append(self)

    async def run(self, *, task_status: TaskStatus[None]) -> None:
        task_status.started()
        await anyio.sleep_forever()

    def follow(self, links: Iterable[Link]) -> bool:
        before, self.links = self.links, tuple(links)
        return before != self.links

    def send(self, data: bytes, is_ipv6: bool | None) -> int:
        if not self.cable.is_plugged or not self.links:
            return 0
        self.cable.carry(data, "10.0.0.9")
        return len(self.links)

    def close(self) -> None:
        self.cable.plugs.remove(self)


class Laptop:
    def __init__(
        self, number: int, timer_queue: TimerQueue, rng: Random, interfaces: tuple[str, ...] = ()
    ) -> None:
        self.id: EndpointId = SecretKey(bytes([number]) * 32).endpoint_id
        self.address = SocketAddr("10.0.0.1", 4000 + number)
        self.peers, self.topic, self.events = FakePeers(), FakeTopic(), list[Event]()
        self.nearby = LocalNetworkRendezvous(self.id, self.peers, timer_queue)  # type: ignore[arg-type]  # a stand-in
        self.make = lambda: LocalNetwork(
            self.id,
            self.own_addresses,
            self.nearby,
            Tally(),
            interfaces,
            timer_queue=timer_queue,
            emit=self.events.append,
            rng=rng,
        )
        self.network = self.make()

    @property
    def found(self) -> list[EndpointId]:
        return [
            EndpointId.from_hex(event.endpoint_id)
            for event in self.events
            if isinstance(event, PeerFoundEvent)
        ]

    def own_addresses(self) -> tuple[SocketAddr, ...]:
        return (self.address,)

    def join(self) -> None:
        self.nearby.start(TopicSearch(TOPIC, Plan(("announce",)), self.topic, tuple, tuple))

    @asynccontextmanager
    async def running(self) -> AsyncIterator[LocalNetwork]:
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self.network.run)
            await self.network.publish(EndpointData((self.address,)))
            yield self.network
            tasks.cancel_scope.cancel()


class Room:
    def __init__(self, cable: Cable, timer_queue: TimerQueue, rng: Random) -> None:
        self.cable, self.timer_queue, self.rng = cable, timer_queue, rng

    def laptop(self, number: int, interfaces: tuple[str, ...] = ()) -> Laptop:
        return Laptop(number, self.timer_queue, self.rng, interfaces)


@pytest.fixture
async def room(monkeypatch: pytest.MonkeyPatch, rng: Random) -> AsyncIterator[Room]:
    cable, timer_queue = Cable(), TimerQueue()
    monkeypatch.setattr(local, "Multicast", lambda received: Plug(cable, received))
    monkeypatch.setattr(local, "links", lambda: (ETHERNET, OTHER_LINK))
    async with anyio.create_task_group() as tasks:
        cable.tasks = tasks
        await tasks.start(timer_queue.run)
        yield Room(cable, timer_queue, rng)
        tasks.cancel_scope.cancel()


async def finds(laptop: Laptop, endpoint_id: EndpointId) -> list[Discovered]:
    async with aclosing(laptop.network.resolve(endpoint_id)) as found:  # type: ignore[type-var]
        return [one async for one in found]


async def test_two_laptops_find_each_other_within_half_a_second(room: Room) -> None:
    a, b = room.laptop(1), room.laptop(2)
    async with a.running():
        await anyio.sleep(300)  # the queries have stopped
        async with b.running():
            await anyio.sleep(0.5)
            assert (a.found, b.found) == ([b.id], [a.id])
            assert a.peers.learnt == b.peers.learnt == {}  # no common topic, so no dial
            start = anyio.current_time()
            assert await finds(a, b.id) == [Discovered(b.id, (b.address,), (), "local")]
            assert anyio.current_time() - start == PATIENCE_S  # it waits for further records
            assert await finds(a, EndpointId(bytes(32))) == []


async def test_members_of_a_topic_meet_whenever_they_join(room: Room) -> None:
    a, b = room.laptop(1), room.laptop(2)
    async with a.running(), b.running():
        await anyio.sleep(300)
        a.join()
        await anyio.sleep(1)
        assert (a.topic.members, b.topic.members) == ([], [])
        b.join()
        await anyio.sleep(0.5)
        assert (a.topic.members, b.topic.members) == ([b.id], [a.id])


async def test_leaving_says_goodbye_unless_a_successor_speaks(room: Room) -> None:
    a, b = room.laptop(1), room.laptop(2)
    async with b.running():
        async with a.running():
            await anyio.sleep(1)
            a.network = a.make()
            async with AsyncExitStack() as old:  # after a change of settings, old and new instance overlap
                old.enter_context(anyio.CancelScope())
                await old.enter_async_context(a.running())
                await anyio.sleep(1)
                assert b.network._core.cache.get(a.id)
        await anyio.sleep(0.1)
        assert LocalMessage(gone=(a.id,)) in room.cable.said
        assert b.network._core.cache.get(a.id) is None


async def test_where_there_is_no_multicast_it_says_so_and_tries_again_when_told(room: Room) -> None:
    room.cable.is_plugged = False
    a, b = room.laptop(1), room.laptop(2)
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(a.network.run)
        with pytest.raises(Offline):
            await a.network.publish(EndpointData((a.address,)))
        room.cable.is_plugged = True
        async with b.running():
            a.nearby.network_changed()
            await anyio.sleep(1)
            assert b.found == [a.id]
        tasks.cancel_scope.cancel()


async def test_an_address_that_is_lost_is_not_told_again(room: Room) -> None:
    a, b = room.laptop(1), room.laptop(2)
    async with a.running() as network, b.running():
        await anyio.sleep(1)
        old, a.address = a.address, SocketAddr("10.0.0.1", 4999)
        said = len(room.cable.said)
        a.nearby.network_changed()
        await network.publish(EndpointData((a.address,)))
        await anyio.sleep(1)
        told = [record.addresses for one in room.cable.said[said:] for record in one.records]
        assert (old,) not in told
        assert (a.address,) in told


async def test_what_may_not_be_said_is_not_said(room: Room) -> None:
    a, b = room.laptop(1), room.laptop(2)
    a.join()
    async with a.running() as network, b.running():
        await anyio.sleep(1)
        with pytest.raises(NoAddresses):
            await network.publish(EndpointData((), ("https://relay.example./",)))
        assert await network.publish(EndpointData()) == 1
        await anyio.sleep(1)
        assert b.network._core.cache.get(a.id) is None
        before = len(room.cable.said)
        await anyio.sleep(600)
        assert not any(r.endpoint_id == a.id for said in room.cable.said[before:] for r in said.records)


async def test_nobody_here_can_send_us_elsewhere(room: Room) -> None:
    a, b = room.laptop(1), room.laptop(2)
    async with a.running(), b.running() as network:
        victim, near = SocketAddr("198.51.100.4", 53), SocketAddr("fd00::7", 4433)
        await network.publish(EndpointData((victim, near, SocketAddr("10.0.0.7", 0))))
        await anyio.sleep(1)
        assert await finds(a, b.id) == [Discovered(b.id, (near,), (), "local")]
        before = a.found
        await network.publish(EndpointData((victim,)))
        await anyio.sleep(1)
        assert a.found == before  # no find for an endpoint that does not exist


async def test_it_is_switched_while_the_node_runs(room: Room, rng: Random) -> None:
    """Disabling ends all multicast within a second, and enabling takes effect within a second."""
    a, b = room.laptop(1), room.laptop(2)
    surroundings = SourceContext(
        identity=SecretKey(bytes([1]) * 32),
        dht=None,
        providers=ProviderRegistry(),
        freshness=Freshness(lambda: 0),
        own_addresses=a.own_addresses,
        nearby=a.nearby,
        timer_queue=room.timer_queue,
        tallies=defaultdict(Tally),
        emit=a.events.append,
        rng=rng,
        wall_ms=lambda: 0,
    )
    discovery = Discovery(
        lambda policy: select(policy, a.own_addresses()),
        emit=a.events.append,
        rng=rng,
        instants=Instants(lambda: 0),
    )

    def configure(**fields: Any) -> None:
        config = Config(enable_dns=False, enable_pkarr=False, **fields)  # do not query real servers
        discovery.use(wanted_sources(config, surroundings))

    async with anyio.create_task_group() as tasks, b.running():
        await tasks.start(discovery.run)
        configure()
        await anyio.sleep(0.5)
        assert (a.found, b.found) == ([b.id], [a.id])
        configure()  # no change
        configure(enable_local=False)
        await anyio.sleep(1)
        assert b.network._core.cache.get(a.id) is None
        said = len(room.cable.said)
        await anyio.sleep(30)
        assert not any(one.records and one.records[0].endpoint_id == a.id for one in room.cable.said[said:])
        configure(publish=PublishConfig(local="none"))
        await anyio.sleep(1)
        assert a.found == [b.id, b.id]  # it still listens ...
        assert b.found == [a.id]  # ... but announces nothing
        tasks.cancel_scope.cancel()


async def test_only_the_interfaces_that_were_named_are_used(room: Room) -> None:
    a, b = room.laptop(1, ("wlan0",)), room.laptop(2, ("eth0", "wlan0"))
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(a.network.run)
        with pytest.raises(Offline):
            await a.network.publish(EndpointData((a.address,)))
        tasks.cancel_scope.cancel()
    async with b.running():
        assert b.network._multicast.links == (ETHERNET,)  # not on a link where we have no address


async def test_a_lookup_outlasts_the_goodbye_of_the_one_it_has_found(room: Room) -> None:
    a, b, c = room.laptop(1), room.laptop(2), room.laptop(3)

    async def one_leaves_and_another_comes() -> None:
        async with b.running():
            await anyio.sleep(PATIENCE_S / 4)
        await anyio.sleep(PATIENCE_S / 4)
        async with c.running():
            await anyio.sleep(PATIENCE_S / 4)

    async with a.running(), anyio.create_task_group() as tasks:
        tasks.start_soon(one_leaves_and_another_comes)
        assert await finds(a, b.id) == [Discovered(b.id, (b.address,), (), "local")]
        assert a.found == [b.id, c.id]


async def test_it_is_deaf_only_while_its_own_datagrams_do_not_come_back(room: Room) -> None:
    a = room.laptop(1)
    assert not a.network.facts().is_deaf  # health may ask before the source runs
    async with a.running() as network:
        for is_plugged in (True, False, True):
            room.cable.is_plugged = is_plugged
            network.network_changed()
            await anyio.sleep(60)
            assert network.facts().is_deaf is not is_plugged
