"""Requests and messages to one member in both Python clients, and between Python and Node."""

import asyncio
import json
import queue
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import anyio
import pytest
from kukuri_client import HandlerError, Kukuri, RpcError, Sidecar, TestNetwork, aio

from packages.test_python_lasting_rooms import KEY, restart
from packages.test_python_rooms import ENV
from peers.sidecar import DEADLINE_S, ROOT, command

NODE_MEMBER = """
const { client, invitation, asker, ...options } = JSON.parse(process.argv[1]);
const node = await (await import(client)).Kukuri.open({ app: "requests-test", ...options });
const room = await node.join(invitation);
const quote = async ({ sku }, by) => ({ from: by, price: await room.request(by, "price", sku) });
await room.handle("quote", quote);
await room.handle("echo", (data) => data);
await room.send("ready", { to: asker });
for await (const { data, direct } of room.messages()) if (direct && data === "bye") break;
await new Promise((resolve) => process.stdin.on("end", resolve).resume());
await node.close();
"""


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV}


def kind_of(call, *arguments, **more):
    with pytest.raises(RpcError) as caught:
        call(*arguments, **more)
    return caught.value.kind


class SoldOut(HandlerError):
    pass


def fail(how, _member):
    if how == "meant":
        raise SoldOut("sold out")
    return {"file": (ROOT / "no diary").read_text, "set": set, "large": lambda: "x" * 2_000_000}[how]()


@pytest.mark.parametrize("client", ["blocking", "async"])
def test_only_the_text_of_a_handler_error_reaches_the_caller(options, caplog, client):
    hows = ("meant", "file", "set", "large")

    def ask(invitation, member_id):
        with Kukuri.open("requests-test", **options) as node:
            room, errors = node.join(invitation), []
            for how in hows:
                with pytest.raises(RpcError) as caught:
                    room.request(member_id, "ask", how)
                errors.append((caught.value.kind, caught.value.details["reason"]))
            return errors

    async def serve():
        async with aio.Kukuri.open("requests-test", **options) as node:
            room = await node.join("shop", key=KEY)
            await room.handle("ask", fail)
            return await anyio.to_thread.run_sync(ask, await room.invite(), node.id)

    if client == "async":
        errors = anyio.run(serve)
    else:
        with Kukuri.open("requests-test", **options) as node:
            room = node.join("shop", key=KEY)
            room.handle("ask", fail)
            errors = ask(room.invite(), node.id)
    assert errors == [("handler_failed", reason) for reason in ("sold out", "failed", "failed", "failed")]
    warned = [one for one in caplog.records if one.levelname == "WARNING" and "handler" in one.message]
    assert [one.exc_info[0] for one in warned] == [FileNotFoundError, TypeError, RpcError]


@pytest.mark.long
def test_python_and_node_ask_each_other_in_one_room(options):
    with Kukuri.open("requests-test", **options) as node:
        room = node.join("shop", key=KEY)
        room.handle("price", lambda sku, _member: {7: 42}[sku])
        client = (ROOT / "packages/node/client.mjs").as_uri()
        given = {"client": client, "invitation": room.invite(), "asker": node.id, "command": command()}
        given["network"] = {"config": options["network"].config}
        arguments = ["node", "--input-type=module", "-e", NODE_MEMBER, json.dumps(given)]
        with subprocess.Popen(arguments, env=ENV, stdin=subprocess.PIPE) as other:
            try:
                ready = room.messages().get(3 * DEADLINE_S)
                assert (ready.data, ready.direct, ready.own) == ("ready", True, False)
                assert room.request(ready.author, "quote", {"sku": 7}) == {"from": node.id, "price": 42}
                assert room.request(ready.author, "echo", b"\0\xff" * 100_000) == b"\0\xff" * 100_000
                assert kind_of(room.request, ready.author, "quote", {"sku": 8}) == "handler_failed"
                assert room.send("bye", to=ready.author).state == "delivered"
            except BaseException:
                other.kill()
                raise
        assert other.returncode == 0


@pytest.mark.long
def test_blocking_handlers_are_told_of_the_end_and_outlive_the_sidecar(options):
    signals, cancel = queue.Queue(), threading.Event()

    def wait(_data, _member, signal):
        signals.put(signal)
        signal.wait()

    with Kukuri.open("requests-test", **options) as node, ThreadPoolExecutor() as pool:
        room = node.join("alone", key=KEY)
        room.handle("wait", wait)
        room.handle("who", lambda _data, member: member)
        room.handle("odd", lambda _data, _member: object())
        assert kind_of(room.handle, "", wait) == "invalid_params"
        asked = pool.submit(kind_of, room.request, node.id, "wait", timeout_s=100, signal=cancel)
        signal = signals.get(timeout=DEADLINE_S)
        assert room.request(node.id, "who") == node.id  # The waiting handler holds up no other.
        cancel.set()
        assert (asked.result(DEADLINE_S), signal.wait(DEADLINE_S)) == ("cancelled", True)
        assert kind_of(room.request, node.id, "who", signal=cancel) == "cancelled"
        assert kind_of(room.request, node.id, "wait", timeout_s=0.001) == "request_timeout"
        assert signals.get(timeout=DEADLINE_S).wait(DEADLINE_S)
        assert kind_of(room.request, node.id, "odd") == "handler_failed"

        restart(node, room)
        assert room.request(node.id, "who") == node.id
        room.handle("who", None)
        assert kind_of(room.request, node.id, "who") == "no_handler"
        with pytest.raises(TypeError, match="everybody"):
            room.send("lost", to=None)
        sent, heard = room.send("note", to=node.id), room.messages()
        message = heard.get(DEADLINE_S)
        assert (message.id, message.data, message.direct, message.own) == (sent.id, "note", True, True)
        heard.close()
        assert kind_of(room.send, "unread", to=node.id) == "not_delivered"


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_an_async_handler_is_cancelled_with_its_caller(options, backend):
    async def main():
        began, ended = anyio.Event(), anyio.Event()

        async def wait(_data, _member):
            began.set()
            try:
                await anyio.sleep_forever()
            finally:
                ended.set()

        async def escape(_data, _member):
            raise asyncio.CancelledError

        async with aio.Kukuri.open("requests-test", **options) as node:
            room = await node.join("tasks", key=KEY)

            async def relay(number, member):
                return await room.request(member, "double", number)

            for name, handler in (("wait", wait), ("relay", relay), ("double", lambda number, _: 2 * number)):
                await room.handle(name, handler)
            with anyio.fail_after(3 * DEADLINE_S):
                async with anyio.create_task_group() as tasks:
                    tasks.start_soon(lambda: room.request(node.id, "wait", timeout_s=300))
                    await began.wait()
                    tasks.cancel_scope.cancel()
                await ended.wait()
            if backend == "asyncio":
                await room.handle("escape", escape)
                with pytest.raises(RpcError, match="in time"):
                    await room.request(node.id, "escape", timeout_s=0.2)
            assert await room.request(node.id, "relay", 21) == 42
            assert (await room.send(b"note", to=node.id)).state == "delivered"
            assert (await room.messages().get(DEADLINE_S)).data == b"note"

    anyio.run(main, backend=backend)


@pytest.mark.long
def test_a_handler_that_was_stopped_with_its_room_gives_no_answer(options, monkeypatch):
    began = threading.Event()

    def wait(_data, _member, signal):
        began.set()
        signal.wait()
        return "half done"

    with (
        Kukuri.open("requests-test", **options) as one,
        Kukuri.open("requests-test", **options) as two,
        ThreadPoolExecutor() as pool,
    ):
        ada = one.join("ending", key=KEY)
        ben = two.join(ada.invite())
        ada.handle("wait", wait)
        asked = pool.submit(kind_of, ben.request, one.id, "wait", timeout_s=DEADLINE_S)
        assert began.wait(DEADLINE_S)
        request = Sidecar._request

        def slowly(self, method, *arguments, **options):  # Lets the handler's thread go first.
            if method == "topic.leave":
                time.sleep(0.5)
            return request(self, method, *arguments, **options)

        monkeypatch.setattr(Sidecar, "_request", slowly)
        ada.leave()
        assert asked.result(DEADLINE_S) == "member_absent"
