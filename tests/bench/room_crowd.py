"""The other members of the rooms that `open_rooms.py` measures: whole nodes, all in this process.

They speak QUIC to the measured program, but hand each other their frames in memory. Over QUIC each would cost
as much as the measured one, and 49 of them more than a core.

Prints the address of one member of each room. A line on stdin starts the renewals, and its end ends the run.
"""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Callable, Mapping
from inspect import isawaitable
from random import Random
from types import SimpleNamespace
from typing import Any

import anyio

from e2e.hosts import until
from kits.room_secrets import key_hex_of
from kukuri_sidecar.assembly.node import Node
from kukuri_sidecar.assembly.startup import NodeOptions
from kukuri_sidecar.node.peers.link import Frame
from kukuri_sidecar.node.topics.presence import Presence
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.gossip.events import Received
from kukuri_sidecar.proto.presence.roll import RENEW_S
from kukuri_sidecar.rpc.methods.topic_join import topic_join
from kukuri_sidecar.wire.delivery import DeliveryMessage
from kukuri_sidecar.wire.gossip_messages import LENGTH_BYTES, decode
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from peers.sidecar import LOOPBACK, Json

NODES = 49
LISTS_S = 60.0
MEAN_RENEW_S = RENEW_S * 15 / 16  # A roll renews up to an eighth early.


def join_params(room: int) -> Json:
    """Return what the clients pass for a private room."""
    return {"key_hex": key_hex_of(room), "max_message_bytes": 262_144, "history": {}}


def _bypass_quic(node: Node, crowd: Mapping[EndpointId, Node]) -> None:
    """Have a node's topics reach the others of ``crowd`` through the event loop."""
    me, streams, soon = node.endpoint_id, node.topics.swarm.streams, asyncio.get_running_loop().call_soon

    def send(peer: EndpointId, item: Frame, **_: bool) -> bool:
        soon(crowd[peer].topics.swarm.handle, Received(me, item.topic_id, decode(item.data[LENGTH_BYTES:])))
        return True

    def tell(peer: EndpointId, topic_id: TopicId, message: DeliveryMessage) -> None:
        soon(crowd[peer].topics.told, me, topic_id, message)

    def yes(_: EndpointId, **__: bool) -> bool:
        return True

    def replace(name: str, in_memory: Callable[..., Any]) -> None:
        real = getattr(streams, name)
        setattr(streams, name, lambda to, *a, **k: (in_memory if to in crowd else real)(to, *a, **k))

    replace("send", send)
    replace("tell", tell)
    replace("speaks", yes)
    replace("may_answer", yes)


def _address(node: Node) -> str:
    return f"{node.endpoint_id.hex()}@{node.endpoint.bound[0]}"


async def _join(node: Node, **params: Any) -> Topic:
    result = topic_join(SimpleNamespace(server=SimpleNamespace(node=node)), params)
    topic_id = json.loads(bytes(await result if isawaitable(result) else result))["topic_id"]
    return node.topics.require(TopicId.from_hex(topic_id))


async def _fill_room(room: int, inside: list[Node], rng: Random) -> list[Presence]:
    """Have the nodes join in turn, each at an earlier one, and wait until all list each other."""
    params = join_params(room)
    await _join(inside[0], **params)
    for number, node in enumerate(inside[1:], start=1):
        topic = await _join(node, **params, bootstrap=[_address(rng.choice(inside[:number]))])
        with anyio.fail_after(LISTS_S):
            while not topic.join.neighbors:  # noqa: ASYNC110 - `until` would sleep far longer than a join takes
                await anyio.sleep(0.001)
    # Presence comes last, as each member that a join evicts would have to sign anew.
    members = [
        (await _join(node, **params, presence={"state": {"name": f"member {number}"}})).part(Presence)
        for number, node in enumerate(inside)
    ]

    async def is_complete() -> bool:
        return all(len(one.members) == len(members) - 1 for one in members)

    await until(is_complete, "complete lists", LISTS_S)
    return members


async def run(rooms: int, size: int) -> None:
    """Fill ``rooms`` rooms with ``size`` members each."""
    rng, crowd = Random(0), {}
    async with anyio.create_task_group() as tasks:
        for _ in range(NODES):
            options = NodeOptions(ephemeral=True, config=LOOPBACK | {"enable_dht": False})
            node = await Node.open(options, lambda _: None)
            await tasks.start(node.run)
            crowd[node.endpoint_id] = node
            _bypass_quic(node, crowd)
        drawn = [rng.sample(list(crowd.values()), size) for _ in range(rooms)]
        members = [one for room, inside in enumerate(drawn) for one in await _fill_room(room, inside, rng)]
        print(json.dumps([_address(inside[0]) for inside in drawn]), flush=True)
        await anyio.to_thread.run_sync(sys.stdin.readline)
        # Having just joined, nobody would renew for 13 minutes. In an old room renewals are spread evenly.
        for turn, member in enumerate(rng.sample(members, len(members))):
            member._roll._renew(anyio.current_time() + MEAN_RENEW_S * turn / len(members), 0)
        await anyio.to_thread.run_sync(sys.stdin.read)
        tasks.cancel_scope.cancel()


if __name__ == "__main__":
    anyio.run(run, *map(int, sys.argv[1:]), backend_options={"use_uvloop": True})
