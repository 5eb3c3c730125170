"""CPU time of a silent member of open rooms: the part `idle` of `make bench-check`. Linux.

The rooms are private, with history and presence, as the clients open them. The frozen program has a profile
on disk and a DHT on loopback. The other members of each room are drawn from 49 nodes of one process.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from functools import partial
from inspect import isawaitable
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Any

import anyio
from anyio.abc import Process
from host import cpu_seconds
from rows import Row

from e2e.hosts import until
from peers.serve import serving
from peers.sidecar import LOOPBACK, Json, Sidecar, sidecar

SHAPES = ((10, 25), (10, 50), (64, 10))  # rooms, and members of each
OTHERS = 49
SETTLE_S = 30.0  # Gossip has found its neighbours, and connections that only the joins needed have closed.
IDLE_S = 60.0  # Each topic shuffles once a minute.
LISTS_S = 120.0


def join_params(room: int) -> Json:
    return {"key_hex": f"{room + 1:064x}", "max_message_bytes": 262_144, "history": {}}


def _pairs(count: int) -> list[tuple[int, int]]:
    """Return links that give each of ``count`` members five neighbours, or one of an odd number four."""
    around = [(one, (one + step) % count) for step in (1, 3) for one in range(count)]
    return around + [(one, one + count // 2) for one in range(count // 2)]


async def crowd(rooms: int, members: int) -> None:
    """Run the other members; print the address of one in each room, and end with stdin."""
    from kukuri_sidecar.node.node import Node
    from kukuri_sidecar.node.startup import NodeOptions
    from kukuri_sidecar.node.topics.common_topics import CommonTopics
    from kukuri_sidecar.proto.gossip.events import Received
    from kukuri_sidecar.rpc.methods.members import topic_members
    from kukuri_sidecar.rpc.methods.peers import peer_connect
    from kukuri_sidecar.rpc.methods.topic_join import topic_join
    from kukuri_sidecar.wire.gossip_messages import Neighbor, Priority
    from kukuri_sidecar.wire.ids import TopicId

    async def ask(one: Node, method: Any, **params: Any) -> Json:
        result = method(SimpleNamespace(server=SimpleNamespace(node=one)), params)
        return dict(json.loads(bytes(await result if isawaitable(result) else result)))

    async def lists_all(one: Node, topic: str) -> bool:
        return len((await ask(one, topic_members, topic_id=topic))["members"]) == members - 2

    def address(one: Node) -> str:
        return f"{one.endpoint_id.hex()}@{one.endpoint.bound[0]}"

    # The neighbours are given, because finding them by Joins to connected peers would take minutes.
    CommonTopics.may_tell = lambda *_: False
    config = LOOPBACK | {"enable_dht": False, "max_peers": 200}  # Their dials must not meet the limit.
    rng, nodes, contacts = Random(0), [], []
    async with anyio.create_task_group() as tasks:
        for _ in range(OTHERS):
            options = NodeOptions(ephemeral=True, config=config)
            nodes.append(await Node.open(options, lambda _: None))
            await tasks.start(nodes[-1].run)
        for room in range(rooms):
            inside = rng.sample(nodes, members - 1)
            for number, one in enumerate(inside):
                presence = {"state": {"name": f"member {number}"}}
                topic = (await ask(one, topic_join, **join_params(room), presence=presence))["topic_id"]
            pairs = [(inside[a], inside[b]) for a, b in _pairs(len(inside))]
            for one, other in pairs:  # in turn, because a thousand handshakes at once would time out
                await ask(one, peer_connect, peer=address(other))
            for one, other in pairs:
                request = Received(other.endpoint_id, TopicId.from_hex(topic), Neighbor(Priority.LOW, None))
                one.topics.swarm.handle(request)
            await until(partial(lists_all, inside[0], topic), "complete list", LISTS_S)
            contacts.append(address(inside[0]))
        print(json.dumps(contacts), flush=True)
        await anyio.to_thread.run_sync(sys.stdin.read)
        tasks.cancel_scope.cancel()


async def _start_crowd(stack: AsyncExitStack, rooms: int, members: int) -> Process:
    process = await anyio.open_process([sys.executable, __file__, str(rooms), str(members)], stderr=None)
    stack.push_async_callback(process.aclose)
    stack.callback(process.kill)
    return process


async def _contacts(process: Process) -> list[str]:
    assert process.stdout is not None
    line = b""
    while not line.endswith(b"\n"):
        line += await process.stdout.receive()
    return list(json.loads(line))


async def _lists_all(host: Sidecar, topic: str, members: int) -> bool:
    return len((await host.call("topic.members", topic_id=topic))["members"]) == members - 1


async def _enter(host: Sidecar, contacts: list[str], members: int) -> None:
    for room, contact in enumerate(contacts):
        params = {"bootstrap": [contact], "remember": True, "presence": {"state": {"name": "measured"}}}
        topic = (await host.call("topic.join", **join_params(room), **params))["topic_id"]
        await until(partial(_lists_all, host, topic, members), "complete list", LISTS_S)
        await host.publish(topic, b"hello")  # so that the history has something to offer


async def _measure(line: list[str], shapes: Sequence[tuple[int, int]], share: float) -> list[Row]:
    """Measure all shapes at once, which takes a third of the time."""
    async with AsyncExitStack() as stack:
        dht = await stack.enter_async_context(serving("dht", "--bind", "127.0.0.1:0"))
        config = {"dht": {"bootstrap_nodes": dht.line["addresses"]}}
        crowds = [await _start_crowd(stack, *shape) for shape in shapes]
        contacts, hosts = [await _contacts(one) for one in crowds], []
        for addresses, (_, members) in zip(contacts, shapes, strict=True):
            profile = stack.enter_context(TemporaryDirectory())
            hosts.append(await stack.enter_async_context(sidecar(line=line)))
            await hosts[-1].initialize(data_dir=profile, config=config)
            await _enter(hosts[-1], addresses, members)
        await anyio.sleep(share * SETTLE_S)
        for host in hosts:
            host.events.clear()
        began, before = time.monotonic(), [cpu_seconds(host.process.pid) for host in hosts]
        await anyio.sleep(share * IDLE_S)
        took_s, after = time.monotonic() - began, [cpu_seconds(host.process.pid) for host in hosts]
        if any(event["type"] == "topic.member" for host in hosts for event in host.events):
            raise RuntimeError("the lists of members changed, so the rooms were not idle")
        rows = []
        for host, (rooms, members), then, now in zip(hosts, shapes, before, after, strict=True):
            percent = 100 * (now - then) / took_s
            peers = len((await host.call("peer.list", state="connected"))["peers"])
            value = f"{percent:.2f} % of a core, {peers} connections"
            rows.append(Row(f"idle in {rooms} rooms of {members}", value, figures={"core_percent": percent}))
    return rows


def measure(binary: Path, is_quick: bool) -> list[Row]:
    """Return a row for each of ``SHAPES``."""
    return anyio.run(_measure, [str(binary)], SHAPES, 0.1 if is_quick else 1.0)


if __name__ == "__main__":
    anyio.run(crowd, *map(int, sys.argv[1:]), backend_options={"use_uvloop": True})
