"""Rooms of both Python clients, with real sidecars in a test network."""

import os
import random
import signal
import threading
from contextlib import ExitStack

import anyio
import pytest
from kukuri_client import Kukuri, Message, RpcError, Sent, Sidecar, TestNetwork, aio
from kukuri_client.rooms.reader import MAX_UNREAD_BYTES
from kukuri_client.rooms.seen import MAX_SESSIONS, Seen
from kukuri_client.rooms.values import decode, encode

from kits.folder_kit import read_folder, write_folder
from kits.python_nodes import listen
from kits.room_secrets import PASSWORD
from peers.sidecar import DEADLINE_S, ROOT, command

ENV = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
KINDS = ["こんにちは", "12", 12, None, [1, {"a": True}], b"\0\xff", b"", "x" * 250_000]


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV}


@pytest.fixture
def open_node(options):
    with ExitStack() as stack:
        yield lambda **more: stack.enter_context(Kukuri.open("rooms-test", **options, **more))


@pytest.fixture
def pair(open_node, request):
    one, two = open_node(), open_node()
    ada = one.join(request.node.name, password=PASSWORD, history=True, me={"name": "Ada"})
    ben = two.join(ada.invite(), me={"name": "Ben"})
    present(ada, "Ada", "Ben")
    present(ben, "Ada", "Ben")
    return ada, ben, two


def present(room, *names):
    told = listen(room, "members", lambda members: sorted(one.state["name"] for one in members) == [*names])
    assert told.wait(DEADLINE_S), room.members


def take(messages, count):
    return [messages.get(DEADLINE_S).data for _ in range(count)]


def test_members_exchange_every_kind_of_data(pair):
    ada, ben, _ = pair
    heard = ben.messages()
    is_acked = listen(ada, "delivery", lambda sent: sent.state == "acked")
    for data in KINDS:
        ada.send(data)
    assert take(heard, len(KINDS)) == take(ada.messages(past=True), len(KINDS)) == KINDS
    assert is_acked.wait(DEADLINE_S)
    ben.set_me({"name": "Benedict"})
    present(ada, "Ada", "Benedict")
    ben.leave()
    assert list(heard) == []
    present(ada, "Ada")
    with pytest.raises(RuntimeError, match="this room was left"):
        ben.send("late")


def test_a_room_survives_a_killed_sidecar_and_repeats_no_message(pair):
    ada, ben, node = pair
    heard, is_back, before = ben.messages(past=True), listen(ben, "rejoin"), node.id
    ada.send("before")
    assert take(heard, 1) == ["before"]
    ben.send("mine")
    assert take(ada.messages(), 2) == ["before", "mine"]
    os.kill(node.sidecar.pid, getattr(signal, "SIGKILL", signal.SIGTERM))
    ada.send("meanwhile")
    assert is_back.wait(DEADLINE_S)
    assert take(heard, 2) == ["mine", "meanwhile"]
    ada.send("after")
    assert (take(heard, 1), node.id) == (["after"], before)


@pytest.mark.long
def test_a_slow_loop_loses_nothing_and_a_dropped_one_holds_nobody_up(pair):
    ada, ben, _ = pair
    heard, dropped = ben.messages(), ben.messages()
    count = 3 * MAX_UNREAD_BYTES // 2 // 200_000
    for number in range(count):
        ada.send([number, "x" * 200_000])
    del dropped
    assert [number for number, _ in take(heard, count)] == [*range(count)]


def test_a_private_file_is_stored_encrypted(open_node):
    room = open_node().create("family")
    file = room.share_private(room.person, b"secret")
    assert file["hash"] != room.add(b"secret")["hash"]
    assert room.fetch(file).path.read_bytes() == b"secret"
    with pytest.raises(RpcError, match="send_private"):
        room.send({"file": file})
    for_all = {"file": room.add(b"secret")}
    with pytest.raises(RpcError, match="share_private"):
        room.send_private(room.person, for_all)
    room.send_private(room.person, for_all, shared_files=True)


def test_files_are_shared_and_fetched(pair, tmp_path):
    ada, ben, _ = pair
    content, progress = random.Random(1).randbytes(3_000_000), threading.Event()
    (tmp_path / "rose.jpg").write_bytes(content)
    ada.share(tmp_path / "rose.jpg", fields={"text": "look"})
    file, message_id = ada.share(b"123", name="small", with_id=True)
    assert next(one.id for one in ada.messages() if one.data == {"file": file}) == message_id
    large, small = take(ben.messages(), 2)
    assert (large["text"], large["file"]["name"]) == ("look", "rose.jpg")
    fetched = ben.fetch(large["file"], path=tmp_path / "copy.jpg", on_progress=lambda _: progress.set())
    assert fetched.path.read_bytes() == content
    assert progress.wait(DEADLINE_S)
    assert ben.fetch(small["file"]).bytes == b"123"

    files = {"夏/a": b"sea", "b": b""}
    folder = ada.share(write_folder(tmp_path / "思い出", files))
    assert (folder["name"], folder["size"], folder["files"]) == ("思い出", 3, 2)
    assert read_folder(ben.fetch(folder, path=tmp_path / "fetched").path) == files


@pytest.mark.long
def test_a_profile_remembers_a_private_room_with_its_past(open_node, tmp_path):
    with open_node(data_dir=tmp_path) as node:
        room = node.join("diary", password=PASSWORD, history=True, remember=True)
        assert room.send("cursor", keep=False) == Sent(None, "alone")
        for number in range(150):
            room.send(number)
    (room,) = open_node(data_dir=tmp_path).remembered()
    assert (room.name, room.access) == ("diary", "private")
    assert take(room.messages(past=True), 150) == [*range(150)]


def test_mistakes_are_named_and_none_of_them_joins_a_public_room(open_node):
    node = open_node()
    with pytest.raises(TypeError, match="no option 'pasword'"):
        node.join("a", pasword="x")
    with pytest.raises(ValueError, match="password is empty"):
        node.join("a", password=None)
    room = node.join("a", password=PASSWORD)
    with pytest.raises(RpcError, match="invitation"):
        node.join(room.invite()[:40])
    assert node.join(f'"{room.invite()}"\n') is room
    assert len(node.call("topic.list")["topics"]) == 1
    with pytest.raises(TypeError, match="JSON cannot hold bytes"):
        room.send({"picture": b"x"})
    with pytest.raises(TypeError, match="b64encode"):
        node.call("topic.publish", topic_id=room.id, payload_b64=b"x")
    with pytest.raises(TimeoutError, match="it was not started"):
        Sidecar.keep(print, command()).call("ping", timeout_s=0.01)


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
@pytest.mark.long
def test_the_async_client_shares_a_room_with_the_blocking_one(open_node, options, backend):
    ada = open_node().join(backend, history=True, me={"name": "Ada"})
    ada.send("alone")

    async def ben():
        async with aio.Kukuri.open("rooms-test", **options) as node:
            room = await node.join(backend, history=True, me={"name": "Ben"})
            heard, has_met, is_back = room.messages(past=True), anyio.Event(), anyio.Event()

            async def on_members(members):
                if len(members) == 2:
                    has_met.set()

            room.on("members", on_members)
            room.on("rejoin", lambda _: is_back.set())
            with anyio.fail_after(3 * DEADLINE_S):
                assert (await heard.get()).data == "alone"
                await has_met.wait()
                with anyio.move_on_after(0.01):
                    await heard.get()
                os.kill(node.sidecar.pid, getattr(signal, "SIGKILL", signal.SIGTERM))
                await is_back.wait()
                for data in KINDS:
                    await room.send(data)
                assert [(await heard.get()).data for _ in KINDS] == KINDS
                file = await room.share(b"123")
                messages = ada.messages()
                told = await anyio.to_thread.run_sync(take, messages, len(KINDS) + 2)
                assert sorted(map(repr, told)) == sorted(map(repr, ["alone", *KINDS, {"file": file}]))
                assert (await anyio.to_thread.run_sync(ada.fetch, file)).bytes == b"123"

    anyio.run(ben, backend=backend)


def test_payloads_of_hosts_without_rooms_are_text_or_bytes():
    nested = b"[" * 100_000
    assert [*map(decode, [b"hello", b"NaN", b"\xff\1", nested])] == [
        "hello",
        "NaN",
        b"\xff\1",
        nested.decode(),
    ]
    assert decode(encode("\ud800")) == "\ud800"


def numbered(session, seq):
    return Message("", seq, 1, "a", own=False, time=0, late=False, session=session, seq=seq)


def test_the_filter_of_repeats_passes_each_number_once_in_whatever_order_it_comes():
    seen, numbers = Seen(), random.Random(1).choices(range(500), k=2000)
    assert [seq for seq in numbers if seen.add(numbered(1, seq))] == [*dict.fromkeys(numbers)]


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_the_filter_of_repeats_forgets_the_oldest_session_above_its_bound(over):
    seen = Seen()
    for session in range(MAX_SESSIONS + over):
        seen.add(numbered(session, 1))
    assert seen.add(numbered(0, 1)) == (over > 0)
