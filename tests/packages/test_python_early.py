"""What a late first ``messages()`` gives, and what the host holds until then, in both Python clients."""

import gc
import queue
from dataclasses import replace
from functools import partial

import anyio
import pytest
from kukuri_client import Gap, Message
from kukuri_client.rooms import early

from kits.python_nodes import CLIENTS, opened
from peers.sidecar import DEADLINE_S, LOOPBACK

NOBODY = "00" * 32
DIRECT = {**LOOPBACK, "relay": {"mode": "disabled"}}


@pytest.fixture
def three_fit(monkeypatch):
    """Let the rooms hold three small messages."""
    monkeypatch.setattr(early, "MAX_UNREAD_BYTES", 3_500)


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


def rest(host, loop):
    """Read a loop of a node that is closed."""

    async def read():
        return [one.data async for one in loop]

    return anyio.run(read) if host.portal else [one.data for one in loop]


def meet(room):
    members = queue.Queue()
    room.on("members", members.put)
    while len(members.get(timeout=DEADLINE_S)) < 2:
        pass


@pytest.mark.parametrize("client", CLIENTS)
def test_a_late_loop_gets_what_a_live_one_did(client, tmp_path):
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


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize("from_disk", [False, True])
def test_after_a_catch_up_an_edit_comes_behind_its_target(client, from_disk, tmp_path, request):
    if from_disk:
        request.getfixturevalue("three_fit")
    with with_profile(client, tmp_path / "ada") as host, with_profile("blocking", tmp_path / "ben") as other:
        ben = other.node.join("lunch", history="forever")
        lunch = ben.send({"text": "lunch at 12"}).id
        ben.send({"text": "who comes?"})
        restart(other, ben)  # Only the history has the messages of a session that has ended.
        room = host.do(host.node.join, ben.invite())
        witness = on_loop(host, room.messages, not_from=NOBODY)
        assert [one.late for one in take(host, witness, 2)] == [True, True]
        ben.edit(lunch, {"text": "lunch at 1"})
        ben.send({"text": "I do"})
        take(host, witness, 2)
        host.do(room.count)
        gc.collect()
        held = [one for one in gc.get_objects() if type(one) is Message and one.author == other.node.id]
        assert sum(not one.own for one in held) == (0 if from_disk else 4)
        texts = [data.get("fields", data)["text"] for data in first(host, room, 4)]
        assert texts == ["lunch at 12", "who comes?", "lunch at 1", "I do"]


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.usefixtures("three_fit")
def test_loops_that_close_ends_get_all_and_later_ones_what_their_rooms_have_held(client, tmp_path):
    with with_profile(client, tmp_path) as host:
        names = ["ended, disk", "later, disk", "ended, memory", "later, memory"]
        rooms = [host.do(host.node.join, name, history="forever") for name in names]
        gaps = [told(host, room, "gap") for room in rooms]
        # The first gives way to the second, and that to the third.
        for room, values in zip(rooms, [[1, 2, 3], [4, 5, 6], [7, 8], [9]], strict=True):
            send(host, room, values)
        ended = [on_loop(host, room.messages) for room in rooms[::2]]
    loops = [ended[0], rooms[1].messages(), ended[1], rooms[3].messages()]
    assert [rest(host, loop) for loop in loops] == [[1, 2, 3], [], [7, 8], [9]]
    assert [list(one.queue) for one in gaps] == [[], [Gap(None, 3)], [], []]


@pytest.mark.usefixtures("three_fit")
def test_a_loop_that_reads_from_disk_after_a_restart_gives_each_message_once(tmp_path):
    with with_profile("blocking", tmp_path) as host:
        room = host.node.join("tray", history="forever")
        gaps = told(host, room, "gap")
        send(host, room, [1, 2, 3, 4])
        restart(host, room)
        loop = room.messages()
        room.send(5)
    assert (rest(host, loop), list(gaps.queue)) == ([1, 2, 3, 4, 5], [])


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


@pytest.mark.usefixtures("three_fit")
def test_a_first_loop_after_a_leave_is_told_of_its_gap(tmp_path):
    with with_profile("blocking", tmp_path) as host:
        room = host.node.join("left", history="forever")
        send(host, room, [1, 2, 3, 4])
        gaps = told(host, room, "gap")
        room.leave(discard=True)
        assert list(room.messages()) == []
        assert gaps.get(timeout=DEADLINE_S) == Gap(None, 4)


@pytest.mark.usefixtures("three_fit")
@pytest.mark.parametrize("client", CLIENTS)
def test_a_first_loop_that_reads_from_disk_has_no_gap_after_a_retraction_and_a_hiding(client, tmp_path):
    with with_profile(client, tmp_path) as host, opened("blocking", config=DIRECT) as guest:
        room = host.do(host.node.create, "hidden early")
        other = guest.node.join(host.do(room.invite))
        gaps, retracted = told(host, room, "gap"), told(host, room, "retracted")
        *_, mistake = send(host, room, [1, 2, 3, 4, 5, 0])
        (spam,) = send(host, room, [0], other)
        host.do(room.retract, mistake.id)
        host.do(partial(room.remove, spam.person, hide_messages=True))
        assert [retracted.get(timeout=DEADLINE_S).id for _ in range(2)] == [mistake.id, spam.id]
        loop = on_loop(host, room.messages)
        assert [one.data for one in take(host, loop, 5)] == [1, 2, 3, 4, 5]
        host.do(room.leave, discard=True)
        assert rest(host, loop) == []
    assert gaps.empty()
