"""However a sidecar is ended, it first saves what it has accepted, and everybody waits for that."""

import json
import os
import signal
import sys
from contextlib import asynccontextmanager

import anyio
import pytest
from kukuri_client import Sidecar, aio

from disk.kit import ALWAYS, comes_true, kill, room
from e2e.groups import say, texts
from peers.launcher import from_source
from peers.sidecar import LOOPBACK, ROOT, node, sidecar

pytestmark = pytest.mark.anyio

SAID = [b"one", b"three", b"two"]
STALL_S = 3.0  # longer than the deadlines of a shutdown, and than the wait for a running sidecar
PARENT = [sys.executable, "-S", "-c", "import subprocess, sys; subprocess.Popen(sys.argv[1:]).wait()"]


@asynccontextmanager
async def with_unsaved_messages(disk, prefix=()):
    """The only neighbour takes nothing any more, and the storage thread is in a flush."""
    async with node(prefix=[*prefix, *disk.prefix], data_dir=str(disk.path)) as ada, node() as ben:
        topic = await room(ada)
        await room(ben, remember=False, bootstrap=[ada.address])
        await ada.wait("topic.neighbor_up", topic_id=topic)
        name = (await say(ada, topic, b"first"))["message_id"]
        await kill(ben)
        disk.flush_ms = ALWAYS
        await ada.send("topic.retract", topic_id=topic, message_id=name)
        await comes_true(lambda: disk.flushing, "flush")
        await anyio.sleep(0.2)
        for text in SAID:
            assert (await say(ada, topic, text))["state"] == "accepted"
        yield ada, topic


@pytest.mark.parametrize("trigger", ["stdin", "shutdown", "SIGTERM", "parent"])
async def test_accepted_messages_are_saved_and_a_successor_waits(disk, trigger):
    prefix = PARENT if trigger == "parent" else ()
    async with sidecar() as successor, with_unsaved_messages(disk, prefix) as (ada, topic):
        await successor.call("ping")
        if trigger == "stdin":
            await ada.process.stdin.aclose()
        elif trigger == "shutdown":
            call = await ada.send("shutdown", deadline_ms=500)
        else:
            ada.process.send_signal(signal.SIGKILL if prefix else signal.SIGTERM)
        start = await successor.send("initialize", api_version=1, config=LOOPBACK, data_dir=str(disk.path))
        await anyio.sleep(STALL_S)
        disk.flush_ms = 0
        await successor.answer(start)
        assert await texts(successor, topic) == SAID
        if trigger == "shutdown":
            assert (await ada.answer(call))["storage_error"] is None
        assert await ada.process.wait() == (-signal.SIGKILL if prefix else 0)


@pytest.mark.long
async def test_a_disk_that_never_answers_is_given_up(disk):
    async with with_unsaved_messages(disk) as (ada, _):
        await ada.process.stdin.aclose()
        with anyio.fail_after(35):
            await ada.process.wait()


NODE_HOST = """
const [client, command, params] = process.argv.slice(1).map((one) => JSON.parse(one));
const sidecar = (await import(client)).Sidecar.spawn({ command });
await sidecar.call("initialize", params);
await sidecar.call("topic.join", { topic: "garden", mode: "signed", history: {} });
console.log("ready");
await new Promise((resolve) => process.stdin.once("data", resolve));
process.exit((await sidecar.close()).code ?? 1);
"""


@pytest.mark.needs("node")
async def test_no_client_kills_a_sidecar_that_is_still_saving(disk, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "sidecar"))
    command, codes = [*disk.prefix, *from_source()], {}

    def start(name):
        return {"api_version": 1, "config": LOOPBACK, "data_dir": str(disk.path / name)}

    arguments = map(json.dumps, (os.fspath(ROOT / "packages/node/client.mjs"), command, start("node")))
    async with (
        await anyio.open_process(["node", "--input-type=module", "-e", NODE_HOST, *arguments]) as host,
        aio.Sidecar(command) as awaited,
    ):
        with Sidecar(command) as blocking:
            blocking.call("initialize", **start("blocking"))
            await awaited.call("initialize", **start("async"))
            blocking.call("topic.join", topic="garden", mode="signed", history={})
            await awaited.call("topic.join", topic="garden", mode="signed", history={})
            await host.stdout.receive()

            async def close(name, work):
                codes[name] = await work()

            disk.flush_ms = ALWAYS
            async with anyio.create_task_group() as tasks:
                await host.stdin.send(b"close\n")
                tasks.start_soon(close, "node", host.wait)
                tasks.start_soon(close, "async", awaited.close)
                tasks.start_soon(close, "blocking", lambda: anyio.to_thread.run_sync(blocking.close))
                await anyio.sleep(8)  # longer than all the short steps of `close`
                early, disk.flush_ms = dict(codes), 0
    assert (early, codes) == ({}, {"node": 0, "async": 0, "blocking": 0})
    assert blocking._session.storage_error is awaited._session.storage_error is None
