"""Signals in both Python clients, and between Python and Node."""

import json
import os
import queue
import signal
import subprocess
import threading
import time

import anyio
import anyio.lowlevel
import pytest
from kukuri_client import Kukuri, RpcError, Signalled, TestNetwork, aio

from kits.python_nodes import ENV
from peers.sidecar import DEADLINE_S, ROOT, command

KEY = os.urandom(32).hex()
NODE_ECHO = """
const { client, invitation, ...options } = JSON.parse(process.argv[1]);
const node = await (await import(client)).Kukuri.open({ app: "signals-test", ...options });
const room = await node.join(invitation);
room.on("signal", ({ data, key }) => room.signal(data, { key }));
await new Promise((resolve) => process.stdin.on("end", resolve).resume());
await node.close();
"""


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV}


@pytest.fixture(scope="module")
def nodes(options):
    with Kukuri.open("ada", **options) as ada, Kukuri.open("ben", **options, first_pause_s=0.01) as ben:
        yield ada, ben


@pytest.fixture
def rooms(nodes, request):
    ada = nodes[0].join(request.node.name[:60], key=KEY)
    ben = nodes[1].join(ada.invite(), schema={"signals": {"x": lambda data: isinstance(data, int)}})
    until(lambda: len(ada.members) == len(ben.members) == 2)
    yield ada, ben
    for room in (ada, ben):
        room.leave(discard=True)


def until(is_true):
    deadline = time.monotonic() + 3 * DEADLINE_S
    while not is_true():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def reaches(room, count):
    until(lambda: room.signal(None, key="probe") == Signalled(count, count))


def listen(room):
    heard = []
    return heard, room.on("signal", lambda one: one.key != "probe" and heard.append(one.data))


def subscriptions(node):
    return node.call("metrics.get")["limits"]["subscriptions"]["used"]


def test_a_room_listens_exactly_while_it_has_listeners(nodes, rooms):
    ada, ben = rooms
    ben.handle("echo", lambda data, _member: data)
    assert (ada.signal(1), subscriptions(nodes[1])) == (Signalled(0, 0), 1)
    threads = threading.active_count()
    first, stop_first = listen(ben)
    reaches(ada, 1)
    ben.handle("other", lambda _data, _member: 2)
    ada.signal({"at": 1}, key="cursor")
    until(lambda: first == [{"at": 1}])
    ada.signal(b"\0\xff")
    until(lambda: first == [{"at": 1}, b"\0\xff"])
    later, stop_later = listen(ben)
    until(lambda: later == [{"at": 1}])
    assert ada.request(nodes[1].id, "echo", 7) == 7
    stop_first()
    stop_later()
    reaches(ada, 0)
    assert (subscriptions(nodes[1]), ada.request(nodes[1].id, "other")) == (1, 2)
    until(lambda: threading.active_count() <= threads)
    again, _ = listen(ben)
    until(lambda: again == [{"at": 1}])
    ada.leave(discard=True)
    until(lambda: len(ben.members) == 1)
    assert ben._state.signals_in.standing == {}
    with pytest.raises(RuntimeError, match="left"):
        ada.signal(1)


def test_a_new_handler_brings_no_value_twice(nodes, rooms):
    ada, ben = rooms
    heard, _ = listen(ben)
    ada.signal("here", key="cursor")
    until(lambda: heard == ["here"])

    def received():
        return nodes[1].call("metrics.get")["signals"]["received"]

    before = received()
    ben.handle("echo", lambda data, _member: data)
    until(lambda: received() > before)
    ada.signal("done", key="last")
    until(lambda: "done" in heard)
    assert heard == ["here", "done"]


def test_mistakes_and_the_schema(nodes, rooms):
    ada, ben = rooms
    invalid = queue.Queue()
    ben.on("invalid", invalid.put)
    heard, _ = listen(ben)
    ada.signal("far", key="x")
    told = invalid.get(timeout=DEADLINE_S)
    assert (told.signal, told.key, told.author, told.value) == (True, "x", nodes[0].id, "far")
    ada.signal(3, key="x")
    until(lambda: heard == [3])
    with pytest.raises(ValueError, match="the signal does not fit"):
        ben.signal("far", key="x")
    with pytest.raises(TypeError, match="key"):
        ben.signal(1, key="")
    with pytest.raises(RpcError, match="1024 bytes"):
        ben.signal(bytes(1024))


def test_a_slow_listener_gets_the_newest_and_holds_up_nothing_else(rooms):
    ada, ben = rooms
    heard, go_on, names = [], threading.Event(), queue.Queue()
    ben.on("signal", lambda one: one.key == "x" and (heard.append(one.data), go_on.wait(3 * DEADLINE_S)))
    ben.on("members", lambda members: names.put(members[-1].state))
    ada.signal(0, key="x")
    until(lambda: heard)
    for x in range(1, 40):
        ada.signal(x, key="x")
    ada.set_me({"name": "Ada"})
    while names.get(timeout=DEADLINE_S) != {"name": "Ada"}:
        pass
    until(lambda: any(one["x"].data == 39 for one in ben._state.signals_in.standing.values()))
    go_on.set()
    until(lambda: heard == [0, 39])


def test_listening_resumes_after_a_pause_and_a_crash_and_nothing_stale_is_sent(nodes, rooms):
    ada, ben = rooms
    (adas, _), (bens, _) = listen(ada), listen(ben)
    reaches(ada, 1)
    nodes[1].call("topic.leave", topic_id=ben.id, forget=False)
    ben.signal("back", key="cursor")
    ada.signal("after the pause", key="cursor")
    until(lambda: (adas, bens) == (["back"], ["after the pause"]))
    rejoined = threading.Event()
    ben.on("rejoin", lambda _: rejoined.set())
    os.kill(nodes[1].sidecar.pid, getattr(signal, "SIGKILL", signal.SIGTERM))
    assert [ben.signal("stale", key=key) for key in ("cursor", None, "cursor")] == [Signalled(0, 0)] * 3
    assert rejoined.wait(3 * DEADLINE_S)
    ben.signal("fresh", key="cursor")
    ada.signal("after the crash", key="cursor")
    until(lambda: (adas, bens[-1]) == (["back", "fresh"], "after the crash"))


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio", "trio"])
async def test_async_python_and_node_exchange_signals(options, anyio_backend):
    heard = {}

    async def hear(signal):
        await anyio.lowlevel.checkpoint()
        heard[signal.key] = signal

    async with aio.Kukuri.open("signals-test", **options) as node:
        room = await node.join(anyio_backend, key=KEY)
        room.on("signal", hear)
        given = {"client": (ROOT / "packages/node/client.mjs").as_uri(), "invitation": await room.invite()}
        given |= {"command": command(), "network": {"config": options["network"].config}}
        arguments = ["node", "--input-type=module", "-e", NODE_ECHO, json.dumps(given)]
        async with await anyio.open_process(arguments, env=ENV, stdin=subprocess.PIPE) as other:
            async with anyio.create_task_group() as tasks:
                for _ in range(500):
                    tasks.start_soon(lambda: room.signal({"x": "é"}, key="json"))
            await room.signal(b"\0\xff", key="bytes")
            with anyio.fail_after(3 * DEADLINE_S):
                while len(heard) < 2:  # noqa: ASYNC110
                    await anyio.sleep(0.02)
        assert {key: one.data for key, one in heard.items()} == {"json": {"x": "é"}, "bytes": b"\0\xff"}
        assert other.returncode == 0
