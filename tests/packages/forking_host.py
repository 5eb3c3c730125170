"""The hosts of test_python_forks.py. Each is a process, as pytest's own must not be forked and ended."""

import asyncio
import multiprocessing
import os
import signal
import sys
from collections.abc import Awaitable, Callable
from functools import partial

from kukuri_client import Kukuri, Sidecar, TestNetwork, aio

from peers.launcher import from_source

PROGRAM = from_source()
FORKS = multiprocessing.get_context("fork")
AT_ONCE_S = 5  # Calls that hang take 30 s.


def in_worker(work: Callable[[], object]) -> None:
    def run() -> None:
        signal.alarm(AT_ONCE_S)
        work()

    worker = FORKS.Process(target=run)
    worker.start()
    worker.join()
    assert worker.exitcode == 0, worker.exitcode


def all_fail(*calls: Callable[[], object]) -> None:
    told = []
    for call in calls:
        try:
            told.append(call())
        except RuntimeError as error:
            told.append("forked" in str(error))
    assert told == [True] * len(calls), told


def blocking() -> None:
    with (
        TestNetwork(PROGRAM) as network,
        Kukuri.open("forks", network=network, command=PROGRAM) as node,
        node.subscribe() as events,
    ):
        room, pid = node.join("room", history=True, state=True), node.sidecar.pid
        loop, watch, process = room.messages(), room.state.watch(), node.sidecar._restarts.latest
        calls = [partial(one.call, "ping") for one in (node, process)]
        calls += [node.subscribe, node.sidecar.subscribe, process.subscribe, process.wait, events.get]
        calls += [partial(node.provide, "x", resolve=print), partial(node.join, "x"), partial(room.send, "x")]
        calls += [loop.get, watch.get, room.messages, room.leave]
        with node._lock:  # Any thread may hold a lock at the moment of a fork.
            in_worker(partial(all_fail, *calls))

        if not (child := os.fork()):
            signal.alarm(AT_ONCE_S)
            for one in (loop, watch, process):
                one.close()
            sys.exit(7)  # It runs the ends of the `with` blocks, and then the interpreter's clean-up.
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
        assert room.send("alive").id == loop.get(AT_ONCE_S).id
        assert node.sidecar.pid == pid

        # The network ends with its stdin, which this worker must not keep open.
        FORKS.Process(target=signal.pause, daemon=True).start()


async def in_asyncio() -> None:
    def run(call: Callable[..., Awaitable[object]], *arguments: object) -> Callable[[], object]:
        return lambda: asyncio.run(call(*arguments))

    config = {"offline": True, "enable_dht": False, "enable_dns": False, "enable_pkarr": False}
    config |= {"net": {"bind_v4": "127.0.0.1:0", "bind_v6": None}, "relay": {"mode": "disabled"}}
    async with aio.Kukuri.open("forks", ephemeral=True, config=config, command=PROGRAM) as node:
        room, pid = await node.join("room", history=True), node.sidecar.pid
        loop, events, process = room.messages(), await node.subscribe(), node.sidecar._restarts.latest
        calls = [run(node.call, "ping"), run(process.call, "ping"), run(node.join, "x"), run(room.send, "x")]
        calls += map(run, (node.subscribe, node.sidecar.subscribe, process.wait, events.get, loop.get))
        in_worker(partial(all_fail, *calls, room.messages))
        for one in (events, process, node.sidecar):
            in_worker(run(one.close))
        assert (await room.send("alive")).id == (await loop.get(AT_ONCE_S)).id
        assert node.sidecar.pid == pid


def started_in_the_child() -> None:
    kept = Sidecar.keep(lambda _: None, PROGRAM)

    def work() -> None:
        signal.alarm(0)
        with kept:
            kept.call("ping")

    in_worker(work)


if story := globals()[sys.argv[1]]():
    asyncio.run(story)
print("done")
