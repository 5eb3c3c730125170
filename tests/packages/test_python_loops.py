"""Loops on the sidecar's cursors, pages, catching up and retraction, in both Python clients."""

import queue
from contextlib import ExitStack

import anyio
import pytest
from kukuri_client import Kukuri, Retracted, RpcError, Synced, TestNetwork, aio
from kukuri_client.rooms.loops import MAX_RETRACTED, Loops
from kukuri_client.rooms.node import NodeState
from kukuri_client.rooms.reader import MAX_UNREAD_BYTES

from kits.send_alone import send_alone
from packages.test_python_lasting_rooms import KEY, restart, settings
from packages.test_python_rooms import ENV, take
from peers.sidecar import DEADLINE_S, command

LARGE = "x" * 200_000


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV}


@pytest.fixture
def open_node(options):
    with ExitStack() as stack:
        yield lambda **more: stack.enter_context(Kukuri.open("loops-test", **options, **more))


def told(room, name):
    values = queue.Queue()
    room.on(name, values.put)
    return values


@pytest.mark.long
def test_a_saved_position_goes_on_in_a_later_run_and_pages_lead_back(open_node, tmp_path):
    with open_node(data_dir=tmp_path) as node:
        room = node.join("diary", key=KEY, history="forever")
        for number in range(150):
            room.send(number)
        heard = room.messages(past=True)
        position = [heard.get(DEADLINE_S) for _ in range(100)][-1].position
    room = open_node(data_dir=tmp_path).join("diary", key=KEY, history=True)
    heard = room.messages(after=position)
    room.send(150)
    assert take(heard, 51) == [*range(100, 151)]
    newest = room.history(limit=130)
    oldest = room.history(before=newest.before)
    assert (len(newest.messages), oldest.before) == (130, None)
    assert [message.data for message in newest.messages + oldest.messages] == [*reversed(range(151))]
    with pytest.raises(RpcError, match="after"):
        room.messages(after="nonsense").get(DEADLINE_S)
    for _ in range(260):  # more than the sidecar has cursors
        assert take(room.messages(after=position), 1) == [100]


@pytest.mark.long
def test_forever_and_other_limits_end_each_other_also_through_a_restart(open_node):
    node = open_node()
    room = node.join("limits", history={"hours": 48})
    node.join("limits", history={"forever": True, "max_bytes": 5_000_000})
    restart(node, room)
    forever = {"forever": True, "hours": None, "max_messages": None, "max_bytes": 5_000_000}
    assert settings(node, room)["history"] == forever
    with pytest.raises(ValueError, match="forever"):
        node.join("limits", history="always")


def test_a_loop_gets_what_is_sent_from_its_beginning_on(open_node, tmp_path):
    node = open_node(data_dir=tmp_path)
    room = node.join("plain", remember=True)
    send_alone(room, "early")
    first = room.messages(past=True)
    send_alone(room, "between")
    second = room.messages()
    send_alone(node.join("plain"), "joined")
    assert take(second, 1) == ["joined"]
    restart(node, room)
    send_alone(room, "back")
    assert (take(first, 4), take(second, 1)) == (["early", "between", "joined", "back"], ["back"])


def test_loops_hear_a_room_without_presence_one_that_a_call_has_left_and_the_last_words(open_node):
    node = open_node()
    auto = node.join("auto", params={"mode": "auto"})
    send_alone(auto, "heard")
    assert take(auto.messages(), 1) == ["heard"]
    for name in ("left", "closed"):
        room = node.join(name, history=True)
        heard = room.messages()
        node.call("topic.leave", topic_id=room.id, discard=True)
        node.join(name, history=True) if name == "left" else room.set_me({})
        room.send("last")
        room.send("words")
        room.leave(discard=True) if name == "left" else node.close()
        assert [message.data for message in heard] == ["last", "words"]


@pytest.mark.long
def test_full_loops_of_a_lasting_room_hold_up_no_other_and_lose_nothing_in_a_restart(open_node, tmp_path):
    node = open_node(data_dir=tmp_path)
    room, other = node.join("full", history="forever"), node.join("other")
    live, count = room.messages(), 5 * MAX_UNREAD_BYTES // 2 // len(LARGE)
    for number in range(count):
        room.send([number, LARGE])
    past = room.messages(past=True)
    assert take(past, 1) == [[0, LARGE]]
    send_alone(other, "through")
    assert take(other.messages(), 1) == ["through"]
    assert max(loop.bytes for loop in room._state.loops.all) < MAX_UNREAD_BYTES + 2 * len(LARGE)
    restart(node, room)
    room.send([count])
    assert [data[0] for data in take(past, count)] == [*range(1, count + 1)]
    assert [data[0] for data in take(live, count + 1)] == [*range(count + 1)]


def test_a_retraction_is_told_once_also_to_a_program_that_was_away(open_node, tmp_path):
    node = open_node()
    ada = node.join("retract", key=KEY, history="forever")
    own, sent = told(ada, "retracted"), ada.send("oops")
    assert ada.synced(timeout_s=0.05) == Synced(
        "alone", complete=False, older=False, messages=1, unsent=True, unsent_files=[]
    )
    with open_node(data_dir=tmp_path) as other:
        ben = other.join(ada.invite())
        assert ben.synced(timeout_s=3600) == Synced(
            "synced", complete=True, older=False, messages=1, unsent=False, unsent_files=[]
        )
        assert ada.synced(sent=True).unsent is False
        heard, theirs = ben.messages(), told(ben, "retracted")
        position = heard.get(DEADLINE_S).position
        ada.retract(sent.id)
        assert own.get(timeout=DEADLINE_S) == theirs.get(timeout=DEADLINE_S) == Retracted(sent.id, node.id)
        ada.send("kept")
        assert take(heard, 1) == take(ada.messages(past=True), 1) == ["kept"]
    later = open_node(data_dir=tmp_path).join("retract", key=KEY, history=True)
    missed = told(later, "retracted")
    assert take(later.messages(after=position), 1) == take(later.messages(after=position), 1) == ["kept"]
    live, last = later.messages(after=position), ada.send("last")
    assert take(live, 2) == ["kept", "last"], "only a member that has a message is told of its retraction"
    ada.retract(last.id)
    assert [missed.get(timeout=DEADLINE_S).id for _ in range(2)] == [sent.id, last.id]
    assert own.get(timeout=DEADLINE_S).id == last.id


def test_the_async_client_catches_up_pages_and_retracts(open_node, options):
    ada = open_node().join("async", key=KEY, history="forever")
    for number in range(3):
        ada.send(number)
    invitation = ada.invite()

    async def ben():
        async with aio.Kukuri.open("loops-test", **options) as node:
            room, is_retracted = await node.join(invitation), anyio.Event()
            room.on("retracted", lambda _: is_retracted.set())
            with anyio.fail_after(3 * DEADLINE_S):
                assert await room.synced() == Synced(
                    "synced", complete=True, older=False, messages=3, unsent=False, unsent_files=[]
                )
                await room.retract((await room.send("oops")).id)
                await is_retracted.wait()
                assert [message.data for message in (await room.history()).messages] == [2, 1, 0]
                first = await room.messages(past=True).get()
                second = await room.messages(after=first.position).get()
                assert (first.data, second.data) == (0, 1)

    anyio.run(ben)


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_a_room_remembers_so_many_retractions(over):
    events = []
    loops = Loops(NodeState(has_profile=True), lambda _, value: events.append(value) or True, is_keeper=False)
    for name in [*range(MAX_RETRACTED + over), 0]:
        loops.pass_on({"kind": "retraction", "message_id": name, "author": "a"})
    assert len(events) == MAX_RETRACTED + over + (over > 0)
