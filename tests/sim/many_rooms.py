"""One node in many rooms of different people, on the production pool and the virtual clock."""

import anyio

from kukuri_sidecar.events import NeighborDownEvent
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.private_topic import TopicKeys
from sim.faulty_net import FaultyNet
from sim.nodes import World, until

MEET_S, SETTLE_S = 30.0, 60.0


class Room:
    def __init__(self, number, *, is_private=True):
        self.keys = TopicKeys(number.to_bytes(32)) if is_private else None
        self.id = self.keys.topic_id if self.keys else TopicId(number.to_bytes(32))
        self.members = []

    async def enter(self, node, *others):
        hints = tuple(other.hint for other in others)
        await node.topics.join(JoinRequest(self.id, None, hints, None, None, keys=self.keys))

    async def fill(self, world, count, *others):
        for _ in range(count):
            member = await world.node()
            await self.enter(member, *(others or self.members[:1]))
            self.members.append(member)
        return self

    def neighbors(self, node):
        return len(node.topics.swarm.neighbors(self.id))


def losses(node):
    return sum(isinstance(event, NeighborDownEvent) for event in node.events)


async def crowded_day(rng, *, rooms=40, people=6, max_peers=50, idle_s=3600.0):
    """Return the time until every room has a neighbour, and the neighbours lost a minute while idle.

    The node is invited into half of the rooms. The others are its own, and their members know only it.
    """
    async with FaultyNet(rng).running() as net, anyio.create_task_group() as tasks:
        world = World(net, tasks, rng)
        ada = await world.node(max_peers=max_peers)
        house = [Room(number, is_private=rng.random() < 0.5) for number in range(rooms)]
        for room in rng.sample(house, rooms // 2):
            await room.fill(world, people)
        await anyio.sleep(5)
        for room in house:
            await room.enter(ada, *room.members[-1:])
            await room.fill(world, people - len(room.members), ada)
        met_s = await until(lambda: all(room.neighbors(ada) for room in house))
        await anyio.sleep(SETTLE_S)
        before = losses(ada)
        await anyio.sleep(idle_s)
        assert all(room.neighbors(one) for room in house for one in (ada, *room.members))
        assert ada.peers.connected <= max_peers
        tasks.cancel_scope.cancel()
    return met_s, (losses(ada) - before) * 60 / idle_s
