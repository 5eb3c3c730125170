"""What a late first ``messages()`` gives, and what the host holds until then, in both Python clients."""

import gc
import queue
from dataclasses import replace

import pytest
from kukuri_client import Gap, Message
from kukuri_client.rooms.early import MAX_RUNS, Early

from kits.python_nodes import CLIENTS, opened
from peers import released
from peers.sidecar import DEADLINE_S, LOOPBACK

pytestmark = pytest.mark.e2e

NOBODY = "00" * 32
DIRECT = {**LOOPBACK, "relay": {"mode": "disabled"}}


def with_profile(client, folder, **more):
    return opened(client, ephemeral=False, data_dir=folder, config=DIRECT, **more)


def on_loop(host, function, *arguments, **options):
    """Call what both clients offer without ``await``."""

    async def call():
        return function(*arguments, **options)

    return host.portal.call(call) if host.portal else function(*arguments, **options)


def take(host, loop, count):
    return [host.do(loop.get, DEADLINE_S) for _ in range(count)]


def told(host, room, name):
    values = queue.Queue()
    on_loop(host, room.on, name, values.put)
    return values


def send(host, room, values, sender=None):
    """Send each value, as a signal if it is a string, and return what a loop has got of it live."""
    witness = on_loop(host, room.messages, not_from=NOBODY)
    host.do(room.count)
    live = []
    for value in values:
        if sender:
            sender.send(value, keep=not isinstance(value, str))
        else:
            host.do(room.send, value)
        live += take(host, witness, 1)
    return live


def restart(host, room):
    is_back = told(host, room, "rejoin")
    host.kill()
    is_back.get(timeout=DEADLINE_S)


def first(host, room, count):
    return [one.data for one in take(host, on_loop(host, room.messages), count)]


def meet(room):
    members = queue.Queue()
    room.on("members", members.put)
    while len(members.get(timeout=DEADLINE_S)) < 2:
        pass


@pytest.mark.parametrize("client", CLIENTS)
def test_the_host_holds_no_stored_message_and_a_late_loop_gets_what_a_live_one_did(client, tmp_path):
    with with_profile(client, tmp_path) as host, opened("blocking", config=DIRECT) as other:
        room = host.do(host.node.join, "tray", history="forever")
        ben = other.node.join(host.do(room.invite))
        meet(ben)
        sent = ["first", [client, 1], [client, 2], "between", [client, 3], [client, 4], "last"]
        live = send(host, room, sent[:4], ben) + send(host, room, sent[4:5]) + send(host, room, sent[5:], ben)
        live = [repr(replace(one, position=None, delivery=None)) for one in live]
        gone, retracted = host.do(room.send, {"text": "oops"}).id, told(host, room, "retracted")
        host.do(room.edit, gone, {"text": "still"})
        host.do(room.retract, gone)
        retracted.get(timeout=DEADLINE_S)
        gc.collect()
        messages = [one for one in gc.get_objects() if type(one) is Message]
        held = [one.data for one in messages if one.author == other.node.id and not one.own]
        assert sorted(held) == ["between", "first", "last"]

        restart(host, room)
        loop = on_loop(host, room.messages)
        host.do(room.send, 5)
        late = take(host, loop, 8)
        assert [one.data for one in late] == [*sent, 5]
        assert [repr(replace(one, position=None, delivery=None)) for one in late[:7]] == live
        resumed = on_loop(host, room.messages, after=late[3].position)
        assert [one.data for one in take(host, resumed, 3)] == [*sent[4:6], 5]
        host.do(room.send, 6)
        assert take(host, loop, 1)[0].data == 6


def test_what_a_full_history_drops_is_still_given(tmp_path):
    with with_profile("blocking", tmp_path) as host, opened("blocking", config=DIRECT) as other:
        room = host.node.join("full", history={"forever": True, "max_bytes": 1 << 20})
        ben = other.node.join(room.invite(), history={"forever": True, "max_bytes": 1 << 24})
        meet(ben)
        sent = [[number, "x" * 50_000] for number in range(30)]
        send(host, room, sent, ben)
        assert room.count() < len(sent)
        assert first(host, room, len(sent)) == sent


def test_what_a_full_disk_has_refused_is_still_given_after_a_restart(tmp_path):
    resource = pytest.importorskip("resource")
    if not hasattr(resource, "prlimit"):
        pytest.skip("only Linux can limit the files of another process")
    with with_profile("blocking", tmp_path) as host, opened("blocking", config=DIRECT) as other:
        room = host.node.join("disk", history="forever")
        ben = other.node.join(room.invite())
        meet(ben)
        send(host, room, [1], ben)
        resource.prlimit(host.node.sidecar.pid, resource.RLIMIT_FSIZE, (0, 0))
        send(host, room, [2, 3], ben)
        other.node.set_offline(True)
        restart(host, room)
        assert room.count() == 1
        assert first(host, room, 3) == [1, 2, 3]


def test_what_a_node_without_a_profile_forgets_is_still_given():
    with opened("blocking", config=DIRECT) as host:
        room = host.node.join("ephemeral", history="forever")
        send(host, room, [1, 2])
        restart(host, room)
        assert first(host, room, 2) == [1, 2]


@pytest.mark.long
def test_with_an_older_sidecar_the_host_keeps_the_messages(tmp_path):
    with with_profile("blocking", tmp_path, command=released.command(commit=released.NINTH)) as host:
        room = host.node.join("older", history="forever")
        send(host, room, [1, 2])
        room.leave()
        assert first(host, room, 2) == [1, 2]


def test_a_first_loop_after_a_leave_is_told_of_its_gap(tmp_path):
    with with_profile("blocking", tmp_path) as host:
        room = host.node.join("left", history="forever")
        send(host, room, [1, 2])
        gaps = told(host, room, "gap")
        room.leave()
        assert list(room.messages()) == []
        assert gaps.get(timeout=DEADLINE_S) == Gap(None, 2)


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_a_room_remembers_so_many_runs(over):
    early = Early()
    for number in range(MAX_RUNS + over):
        early.leave({"author": "a", "author_session": 1, "author_seq": 2 * number}, None)
    assert (early.left, early.is_exact) == (MAX_RUNS + over, over <= 0)
