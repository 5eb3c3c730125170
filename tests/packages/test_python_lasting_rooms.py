"""A room of the Python clients stays the same room, and says what is wrong."""

import os
import signal
from contextlib import ExitStack

import anyio
import pytest
from kukuri_client import Kukuri, RpcError, Sidecar, SidecarClosed, SidecarExit, TestNetwork, aio
from kukuri_client.rooms.joins import MAX_PEERS, MAX_WAYS, Joins

from packages.test_python_rooms import ENV, listen
from peers.sidecar import DEADLINE_S, command

KEY = os.urandom(32).hex()
LARGE = bytes(900 * 1024)


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV}


@pytest.fixture
def open_node(options):
    with ExitStack() as stack:
        yield lambda **more: stack.enter_context(Kukuri.open("rooms-test", **options | more))


def kill(node):
    os.kill(node.sidecar.pid, getattr(signal, "SIGKILL", signal.SIGTERM))


def restart(node, room):
    is_back = listen(room, "rejoin")
    kill(node)
    assert is_back.wait(DEADLINE_S)


def settings(node, room):
    return node.call("topic.join", topic_id=room.id, access=room.access) | {"state": None}


def warnings(caplog):
    return [record.getMessage() for record in caplog.records if record.module in ("node", "notes")]


@pytest.mark.parametrize("has_profile", [False, True])
@pytest.mark.long
def test_a_room_keeps_its_key_and_options(open_node, tmp_path, has_profile):
    inviter, node = open_node(), open_node(data_dir=tmp_path if has_profile else None)
    theirs = inviter.join(
        "staff", key=KEY, history={"max_messages": 5000}, params={"max_message_bytes": 9000}
    )
    member, keeper = theirs.invite(), theirs.invite("keeper")
    theirs.leave()
    inviter.call("topic.join", topic_id=theirs.id, mode="signed")
    twin = inviter.call("topic.invite", topic_id=theirs.id)["invitation"]

    room = node.join(member, me={"name": "Ada"}, history={"hours": 48}, remember=has_profile)
    assert node.join(keeper, history=True) is node.join(twin) is room
    before = settings(node, room)
    assert (before["history"]["hours"], before["history"]["max_messages"]) == (48, 5000)

    is_back, process = listen(room, "rejoin"), node.sidecar._restarts.latest
    kill(node)
    process.wait()
    assert node.join(twin) is room  # It waits for the next process, and must not get there before the key.
    assert is_back.wait(DEADLINE_S)
    assert (settings(node, room), room.access, room.me) == (before, "private", {"name": "Ada"})


@pytest.mark.long
def test_remembered_keeps_the_name_and_limits_and_a_note_is_logged_once(open_node, tmp_path, caplog):
    with open_node(data_dir=tmp_path) as node:
        node.join("diary", key=KEY, remember=True, me={"name": "Ada"}, history={"max_messages": 5000})
    node = open_node(data_dir=tmp_path)
    with pytest.raises(TypeError, match="'pasword'"):
        node.remembered(history=True, pasword="x")
    (room,) = node.remembered(history=True)
    weak = node.join("weak", key="0" * 64, check_secret=False)
    restart(node, weak)
    assert (room.me, settings(node, room)["history"]["max_messages"]) == ({"name": "Ada"}, 5000)
    assert (warnings(caplog), room.note) == ([weak.note], None)


@pytest.mark.long
def test_members_see_the_same_time_session_and_number(open_node):
    ada = open_node().join("order", history=True)
    ben = open_node().join(ada.invite())
    loops = ada.messages(past=True), ben.messages(past=True)
    for room in (ada, ben) * 3:
        room.send("x")
    seen = [[loop.get(DEADLINE_S) for _ in range(6)] for loop in loops]
    ours, theirs = ({(one.time, one.author, one.session, one.seq) for one in each} for each in seen)
    assert (ours, len(ours)) == (theirs, 6)


def test_large_data_and_calls_after_the_end_are_named(open_node):
    node = open_node()
    room = node.join("mistakes")
    for call, kind, size, limit in (
        (room.send, "message_too_large", len(LARGE) + 1, settings(node, room)["max_payload_bytes"]),
        (room.share, "blob_too_large", len(LARGE), 750 * 1024),
    ):
        with pytest.raises(RpcError) as caught:
            call(LARGE)
        assert (caught.value.kind, caught.value.details) == (kind, {"size": size, "limit": limit})
    with pytest.raises(RpcError, match="exceeds 1 MiB") as caught:
        room.set_me({"name": "x" * (1 << 20)})
    assert caught.value.kind == "invalid_params"
    room.leave()
    again = node.join("mistakes")
    with pytest.raises(RuntimeError, match="this room was left"):
        room.send("x")
    node.close()
    for call, value in ((again.send, "x"), (again.set_me, {}), (again.invite, "member"), (node.join, "a")):
        with pytest.raises(RuntimeError, match="was closed"):
            call(value)
    with Sidecar(command(), env=ENV) as sidecar:
        pass
    with pytest.raises(SidecarExit, match="was closed") as closed:
        sidecar.call("ping")
    assert closed.type is SidecarClosed


@pytest.mark.long
def test_the_async_client_keeps_a_room_too(options, caplog):
    async def main():
        async with aio.Kukuri.open("rooms-test", **options) as node:
            room, is_back = (
                await node.join("weak", key="0" * 64, check_secret=False, me={"name": "Ada"}, history=True),
                anyio.Event(),
            )
            assert await node.join(await room.invite("keeper")) is room
            room.on("rejoin", lambda _: is_back.set())
            kill(node)
            with anyio.fail_after(DEADLINE_S):
                await is_back.wait()
                await room.send("x")
                assert (await room.messages().get()).seq is not None
            assert (room.access, room.me, warnings(caplog)) == ("private", {"name": "Ada"}, [room.note])
            with pytest.raises(RpcError) as caught:
                await room.send(LARGE)
            assert caught.value.kind == "message_too_large"
        with pytest.raises(RuntimeError, match="was closed"):
            await room.send("x")

    anyio.run(main)


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_so_many_spellings_and_peers_are_kept_with_the_first_and_the_key(over):
    joins, joined = Joins(), {"access": "private", "presence": None}
    ways = [
        {"topic_id": "first"},
        {"key_hex": KEY},
        *({"invitation": at} for at in range(MAX_WAYS - 2 + over)),
    ]
    for way in [*ways, ways[-1], *({**ways[0], "bootstrap": [at]} for at in range(MAX_PEERS + over))]:
        joins.add(way, joined)
    first, second, *others = joins.repeats({})
    assert (2 + len(others), len(first["bootstrap"])) == (MAX_WAYS + min(0, over), MAX_PEERS + min(0, over))
    assert (first["topic_id"], second["key_hex"]) == ("first", KEY)
    assert others[-1]["invitation"] == ways[-1]["invitation"]


def test_a_plain_topic_is_no_remembered_room_and_keeps_its_unsigned_members(open_node, tmp_path):
    with open_node(data_dir=tmp_path) as node:
        plain = node.call("topic.join", topic="plain", remember=True)["topic_id"]
        node.call("topic.join", topic="signed", mode="signed", remember=True)
        node.join("mixed", remember=True, params={"allow_unsigned": True})
    node = open_node(data_dir=tmp_path)
    assert sorted(room.name for room in node.remembered()) == ["mixed", "signed"]
    assert node.call("topic.list", topic_ids=[plain])["topics"][0]["allow_unsigned"]
