"""Many state writes at once in both Python clients, and views of many keys."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest
from kukuri_client import Entry, Kukuri, TestNetwork, aio
from kukuri_client.rooms.watch import FEW_CHANGES, View
from kukuri_client.rooms.writes import MAX_AHEAD

from packages.test_python_rooms import ENV
from peers.sidecar import DEADLINE_S, command


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV}


@pytest.mark.long
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_writes_keep_their_order_and_errors_through_a_cancellation_and_a_lost_room(options):
    async with aio.Kukuri.open("writes-test", **options) as node, asyncio.timeout(4 * DEADLINE_S):
        room = await node.join("order", state=True)
        heard, rounds, call_all = [], [], node.sidecar._call_all
        room.on("state", lambda entries: heard.extend(entry.value for entry in entries))

        async def disturb(requests):
            rounds.append(len(requests))
            if len(rounds) == 1:
                writes[int(requests[0].params["key"])].cancel()
            if len(rounds) == 2:
                await node.call("topic.leave", topic_id=room.id, discard=True)
            await call_all(requests)

        node.sidecar._call_all = disturb
        writes = [asyncio.create_task(room.state.set("" if at == 90 else str(at), at)) for at in range(200)]
        ends = await asyncio.gather(*writes, return_exceptions=True)
        assert [type(end).__name__ for end in ends if end] == ["CancelledError", "RpcError"]
        assert (ends[90].kind, max(rounds)) == ("invalid_params", 1 + MAX_AHEAD)
        for _ in iter(lambda: 199 in heard, True):
            await asyncio.sleep(0.01)
        assert heard == [at for at in range(200) if at != 90]


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_messages_go_together_only_while_nobody_takes_them(options):
    async with aio.Kukuri.open("writes-test", **options) as node, asyncio.timeout(4 * DEADLINE_S):
        room = await node.join("together", history=True)
        rounds, call_all, heard = [], node.sidecar._call_all, room.messages()
        node.sidecar._call_all = lambda requests: rounds.append(len(requests)) or call_all(requests)
        first = await room.send({"at": -1})
        odd = {40: lambda: room.edit(first.id, {"at": 40}), 45: lambda: room.send("x" * 262_100)}
        calls = (odd[at]() if at in odd else room.send({"at": at}) for at in range(60))
        ends = await asyncio.gather(*calls, return_exceptions=True)
        assert ends.pop(45).kind == "message_too_large"
        assert [(await anext(heard)).id for _ in range(60)] == [sent.id for sent in (first, *ends)]
        assert max(rounds) >= 16

        async with aio.Kukuri.open("writes-test", **options) as other:
            await other.join(await room.invite())
            while (await room.send("anybody?")).state != "accepted":
                await room.synced()
            rounds.clear()
            await asyncio.gather(*map(room.send, range(10)))
            assert not rounds


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_messages_that_went_together_each_wait_for_a_member(options):
    async with aio.Kukuri.open("writes-test", **options) as node, asyncio.timeout(4 * DEADLINE_S):
        room = await node.join("unstored")
        sends = asyncio.gather(*map(room.send, range(20)))
        await asyncio.sleep(0)
        await room.preview_leave()  # It waits until the sidecar has them all.
        assert not sends.done()
        async with aio.Kukuri.open("writes-test", **options) as other:
            heard = (await other.join(await room.invite())).messages()
            assert [(sent.id, sent.state) for sent in await sends] == [
                ((await anext(heard)).id, "accepted") for _ in range(20)
            ]


@pytest.mark.long
def test_threads_write_side_by_side(options):
    with Kukuri.open("writes-test", **options) as node, ThreadPoolExecutor(16) as threads:
        state = node.join("threads", state=True).state
        writes = [threads.submit(state.set, f"{at:03}" if at != 50 else "", at) for at in range(100)]
        assert [at for at, write in enumerate(writes) if write.exception(DEADLINE_S)] == [50]
        assert [entry.value for entry in state.list()] == [at for at in range(100) if at != 50]


def test_a_view_agrees_with_a_dict_and_undoes_edits():
    view, model, rng = View(0), {}, Random(1)
    view.fill([{"version": 0, "entries": []}])
    for version, count in enumerate([1, FEW_CHANGES - 1, FEW_CHANGES, FEW_CHANGES + 1, 500] * 3, 1):
        changes = {str(at): rng.choice([None, version]) for at in rng.sample(range(600), count)}
        view.hear(version, [Entry(key, [one], "", 0, True, not one) for key, one in changes.items()])
        model |= changes
        shown = view.take()
        wanted = sorted((key, [one]) for key, one in model.items() if one)
        assert [(entry.key, entry.value) for entry in shown] == wanted
        for entry in shown[::7]:
            entry.value.append("edited")
