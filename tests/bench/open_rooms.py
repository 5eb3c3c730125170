"""CPU time of a silent member of open rooms: the part `idle` of `make bench-check`. Linux.

The rooms are private, with history and presence, as the clients open them. The frozen program has a profile
on disk and a DHT on loopback. The other members of each room are those of `room_crowd.py`.
"""

from __future__ import annotations

import json
import sys
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from statistics import mean
from tempfile import TemporaryDirectory

import anyio
import room_crowd
from anyio.abc import Process
from host import cpu_seconds
from room_crowd import LISTS_S, join_params
from rows import Row

from e2e.hosts import topic_info, until
from kukuri_sidecar.proto.gossip.config import ProbeConfig
from peers.serve import serving
from peers.sidecar import Sidecar, sidecar

SHAPES = ((10, 25), (10, 50), (64, 10))  # rooms, and members of each
# For a while after a topic's last message, gossip dials members to test for a partition.
SETTLE_S = ProbeConfig().max_age_s + 5
IDLE_S = 60.0  # Each topic shuffles once a minute.
TURNS = 7


async def _start_crowd(stack: AsyncExitStack, rooms: int, members: int) -> Process:
    line = [sys.executable, room_crowd.__file__, str(rooms), str(members - 1)]
    process = await anyio.open_process(line, stderr=None)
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
    """Join the rooms in turn, as the handshakes of several at once overload a crowd on a busy machine."""
    for room, contact in enumerate(contacts):
        params = {"bootstrap": [contact], "remember": True, "presence": {"state": {"name": "measured"}}}
        topic = (await host.call("topic.join", **join_params(room), **params))["topic_id"]
        try:
            await until(partial(_lists_all, host, topic, members), f"list of {members} members", LISTS_S)
        except AssertionError as exc:
            listed = (await host.call("topic.members", topic_id=topic))["members"]
            exc.add_note(f"{len(listed)} others are listed in {await topic_info(host, topic)}")
            raise
        await host.publish(topic, b"hello")  # so that the history has something to offer


async def measure_shapes(
    line: list[str],
    shapes: Sequence[tuple[int, int]],
    share: float,
    between: Callable[[], None] = lambda: None,
) -> list[Row]:
    """Measure all shapes at once, which takes a third of the time."""
    async with AsyncExitStack() as stack:
        crowds, hosts = [], []
        for rooms, members in shapes:
            # Crowds that fill their rooms together get so slow that their members keep suspecting each other.
            crowds.append(await _start_crowd(stack, rooms, members))
            addresses = await _contacts(crowds[-1])
            # In a common DHT the programs would find each other, and merge their rooms.
            dht = await stack.enter_async_context(serving("dht", "--bind", "127.0.0.1:0"))
            config = {"dht": {"bootstrap_nodes": dht.line["addresses"]}}
            profile = stack.enter_context(TemporaryDirectory())
            hosts.append(await stack.enter_async_context(sidecar(line=line)))
            await hosts[-1].initialize(data_dir=profile, config=config)
            await _enter(hosts[-1], addresses, members)
        for crowd in crowds:
            assert crowd.stdin is not None
            await crowd.stdin.send(b"renew\n")
        await anyio.sleep(share * SETTLE_S)
        for host in hosts:
            host.events.clear()
        began, before = time.monotonic(), [cpu_seconds(host.process.pid) for host in hosts]
        for _ in range(TURNS):
            await anyio.sleep(share * IDLE_S / TURNS)
            await anyio.to_thread.run_sync(between)
        took_s, after = time.monotonic() - began, [cpu_seconds(host.process.pid) for host in hosts]
        for host, shape in zip(hosts, shapes, strict=True):
            if changes := Counter(one["change"] for one in host.events if one["type"] == "topic.member"):
                raise RuntimeError(f"the lists of members changed, so {shape} was not idle: {changes}")
        rows = []
        for host, (rooms, members), then, now in zip(hosts, shapes, before, after, strict=True):
            percent = 100 * (now - then) / took_s
            peers = len((await host.call("peer.list", state="connected"))["peers"])
            neighbors = mean(len(one["neighbors"]) for one in (await host.call("topic.list"))["topics"])
            value = f"{percent:.2f} % of a core, {peers} connections, {neighbors:.1f} neighbours a room"
            rows.append(Row(f"idle in {rooms} rooms of {members}", value, figures={"core_percent": percent}))
    return rows


def measure(binary: Path, is_quick: bool, between: Callable[[], None]) -> list[Row]:
    """Return a row for each of ``SHAPES``."""
    return anyio.run(measure_shapes, [str(binary)], SHAPES, 0.1 if is_quick else 1.0, between)
