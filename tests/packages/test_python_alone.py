"""Sending while nobody is online, and joining with lower limits, in both Python clients."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import anyio
import pytest
from kukuri_client import Kukuri, RpcError, Sent, aio

from kits.python_nodes import ENV, listen
from peers.sidecar import DEADLINE_S, LOOPBACK, command

KEY = bytes(range(32)).hex()


def options():
    return {"config": LOOPBACK, "command": command(), "env": ENV}


@pytest.fixture
def open_node(tmp_path):
    with ExitStack() as stack:
        yield lambda name: stack.enter_context(Kukuri.open("test", data_dir=tmp_path / name, **options()))


def crash(node, room):
    is_back = listen(room, "rejoin")
    os.kill(node.sidecar.pid, getattr(signal, "SIGKILL", signal.SIGTERM))
    assert is_back.wait(DEADLINE_S)


def begin(threads, room, text):
    """Return a send in a thread, once the sidecar has queued its message and a later send has passed it."""
    own = room.messages()
    sending = threads.submit(room.send, text)
    while own.get(DEADLINE_S).data != text:
        pass
    assert room.send("live", keep=False) == Sent(None, "alone")
    assert not sending.done()
    return sending


def test_a_blocking_send_waits_for_a_member(open_node):
    room = open_node("ada").join("later")
    with ThreadPoolExecutor() as threads:
        sends = [begin(threads, room, text) for text in ("one", "two")]
        messages = open_node("ben").join(room.invite()).messages()
        for sending in sends:
            assert sending.result(DEADLINE_S) == Sent(messages.get(DEADLINE_S).id, "accepted")


@pytest.mark.parametrize(
    ("ending", "why"), [("crash", "sidecar ended"), ("leave", "left"), ("close", "closed")]
)
def test_an_ending_fails_the_send_that_waits(open_node, ending, why):
    room = (node := open_node("ada")).join("ending")
    with ThreadPoolExecutor() as threads:
        sending = begin(threads, room, "lost")
        {"crash": lambda: crash(node, room), "leave": room.leave, "close": node.close}[ending]()
        with pytest.raises(RpcError, match=why) as raised:
            sending.result(DEADLINE_S)
    assert raised.value.kind == "no_neighbors"


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_an_async_send_is_taken_or_fails_at_the_expiry_or_the_close():
    outcomes = {}

    async def send(room, text):
        try:
            outcomes[text] = (await room.send(text)).state
        except RpcError as error:
            outcomes[text] = str(error)

    async with (
        anyio.create_task_group() as tasks,
        aio.Kukuri.open("test", ephemeral=True, **options()) as ada,
        aio.Kukuri.open("test", ephemeral=True, **options()) as ben,
    ):
        room, empty = await ada.join("later"), await ada.join("nobody")
        tasks.start_soon(send, room, "taken")
        await anext(room.messages())
        await ben.join(await room.invite())
        await send(empty, "expired")
        own = empty.messages()
        tasks.start_soon(send, empty, "closed")
        while (await anext(own)).data != "closed":
            pass
        assert await empty.send("live", keep=False) == Sent(None, "alone")
    assert outcomes["taken"] == "accepted"
    assert "in time" in outcomes["expired"]
    assert "was closed" in outcomes["closed"]


def test_lower_limits_delete_only_with_discard_which_a_crash_does_not_repeat(open_node):
    room = (node := open_node("ada")).join("diary", key=KEY, history=True)
    assert room.settings.history["forever"]
    for text in ("one", "two", "three"):
        assert room.send(text).state == "queued"
    node.join("diary", key=KEY, history={"max_messages": 1})
    assert "`discard`" in room.note
    assert len(room.history().messages) == 3
    node.join("diary", key=KEY, history={"max_messages": 1}, discard=True)
    assert room.settings.history["max_messages"] == 1

    node.call("topic.join", key_hex=KEY, history={"max_messages": 9}, remember=True)
    for text in ("four", "five"):
        room.send(text)
    crash(node, room)
    assert {"four", "five"} <= {one.data for one in room.history().messages}
    assert room.settings.history["max_messages"] == 9


def test_set_me_is_one_call_and_lasts_through_a_restart(open_node, monkeypatch):
    node = open_node("ada")
    room, methods, call = node.join("me", me={"name": "Ada"}), [], node.sidecar._call
    monkeypatch.setattr(
        node.sidecar, "_call", lambda method, **params: methods.append(method) or call(method, **params)
    )
    room.set_me({"name": "Adele"})
    assert [one for one in methods if one != "ping"] == ["topic.join"]
    assert [one.state for one in room.members] == [{"name": "Adele"}]
    crash(node, room)
    assert room.me == {"name": "Adele"}
