"""A join takes its turn after every ending that has begun, in both Python clients."""

import asyncio
import queue
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from kukuri_client import RpcError

from kits.python_nodes import CLIENTS, opened
from kits.room_secrets import KEY_HEX
from peers.sidecar import DEADLINE_S, LOOPBACK

DIRECT = {**LOOPBACK, "relay": {"mode": "disabled"}}


@pytest.fixture(params=CLIENTS, scope="module")
def host(request):
    with opened(request.param, config=DIRECT) as node:
        yield node


def begin(host, room, ending, **options):
    """Begin an ending, and return its future while it waits for a loop that has not got the last message."""
    state, has_begun = host.node._state, threading.Event()
    settle = state.settle

    def settle_noticed(*rooms):
        del state.settle
        room._state.loops.sent({"message_id": "late", "author_session": "", "author_seq": 0})
        has_begun.set()
        return settle(*rooms)

    state.settle = settle_noticed
    loop = room.messages()
    ended = ThreadPoolExecutor(1).submit(host.do, ending, **options)
    ended.add_done_callback(lambda _: loop)  # It keeps the loop from being collected.
    assert has_begun.wait(DEADLINE_S)
    return ended


def assert_works(host, room):
    assert host.do(room.send, "alive").id == host.do(room.history).messages[0].id


def test_a_join_after_a_leave_gives_a_new_room(host):
    old = host.do(host.node.join, "again", history=True)
    left = begin(host, old, old.leave)
    room = host.do(host.node.join, "again", history=True)
    left.result(DEADLINE_S)
    assert room is not old
    assert_works(host, room)


def test_a_join_comes_after_a_leave_whose_task_has_not_yet_run():
    async def rejoin(old):
        left = asyncio.create_task(old.leave())
        room = await host.node.join("again", history=True)
        await left
        return room

    with opened("asyncio", config=DIRECT) as host:
        old = host.do(host.node.join, "again", history=True)
        room = host.do(rejoin, old)
        assert room is not old
        assert_works(host, room)


def test_a_join_after_a_refused_leave_gives_the_same_room(host):
    old = host.do(host.node.join, "refused", key=KEY_HEX, history="forever")
    host.do(old.send, "the last copy")
    left = begin(host, old, old.leave)
    assert host.do(host.node.join, "refused", key=KEY_HEX) is old
    with pytest.raises(RpcError, match="not left"):
        left.result(DEADLINE_S)
    assert_works(host, old)


def test_a_room_that_is_being_left_is_not_remembered(host):
    old = host.do(host.node.create, "gone")
    left = begin(host, old, old.leave, discard=True)
    assert host.do(host.node.remembered) == []
    left.result(DEADLINE_S)


def test_a_room_that_is_being_left_does_not_arrive_and_a_join_after_close_fails():
    with opened("blocking", config=DIRECT) as host:
        host.call("group.create", name="gone")
        (old,), arrived = host.node.remembered(), queue.Queue()
        begin(host, old, old.leave, discard=True)
        host.node.on("room", arrived.put)
        host.call("group.create", name="stays")
        room = arrived.get(timeout=DEADLINE_S)
        assert [one.name for one in host.node.remembered()] == [room.name] == ["stays"]
        assert arrived.empty()

        closed = begin(host, room, host.node.close)
        with pytest.raises(RuntimeError, match="was closed"):
            host.node.join("late")
        closed.result(DEADLINE_S)
