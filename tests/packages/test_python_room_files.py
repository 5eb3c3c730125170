"""A room's files in the Python client."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import anyio
import pytest
from kukuri_client import Kukuri, RpcError, TestNetwork, aio

from kits.room_secrets import KEY_HEX, PASSWORD
from packages.test_python_rooms import ENV, listen
from peers.sidecar import DEADLINE_S, command

SMALL_STORE = {"limits": {"blob_store_bytes": 30_000}}


@pytest.fixture(scope="module")
def open_node():
    with TestNetwork(command(), env=ENV) as network, ExitStack() as stack:
        options = {"network": network, "command": command(), "env": ENV}
        yield lambda **more: stack.enter_context(Kukuri.open("files-test", **options | more))


@pytest.fixture(scope="module")
def ours(open_node):
    node = open_node()
    node.call("config.set", patch=SMALL_STORE)
    return node


def paths(node):
    return {blob["hash"]: blob["path"] for blob in node.call("blob.list")["blobs"]}


def test_share_copies_unless_told_not_to_and_tells_when_an_original_is_lost(ours, tmp_path):
    room, files = ours.join("copies", history=True), {}
    for name, size in (("small", 20_000), ("large", 40_000), ("linked", 10)):
        (tmp_path / name).write_bytes(bytes(size))
        files[name] = room.share(tmp_path / name, copy=name == "small")["hash"]
    assert paths(ours) == {
        one: None if name == "small" else str(tmp_path / name) for name, one in files.items()
    }
    is_told = listen(room, "unavailable", lambda lost: lost == files["large"])
    (tmp_path / "large").unlink()
    paths(ours)
    assert is_told.wait(DEADLINE_S)
    room.leave(discard=True, remove_files=True)
    assert paths(ours) == {}
    assert (tmp_path / "small").exists()


def test_the_senders_name_for_a_file_cannot_lead_out_of_a_folder(open_node, tmp_path):
    (downloads := tmp_path / "downloads").mkdir()
    ada = open_node().join("names", key=KEY_HEX)
    ben = open_node().join(ada.invite())
    file = ada.share(b"rose", name="../outside.txt")
    for name in (file["name"], "..\\outside.txt", "a/b", "..", ".", "D:outside.txt", [file["name"]]):
        with pytest.raises(RpcError, match="a name of your own") as refused:
            ben.fetch({**file, "name": name}, path=f"{downloads}/{name}", overwrite=True)
        assert refused.value.kind == "file_error"
    assert list(tmp_path.rglob("*")) == [downloads]
    assert ben.fetch(file).bytes == b"rose"
    for at, name in enumerate(("rose.txt", "..rose", "rose..", "12:30.png", "", None)):
        assert ben.fetch({**file, "name": name}, path=downloads / str(at)).path.read_bytes() == b"rose"


def test_the_async_client_refuses_such_a_name_too(tmp_path):
    async def fetch(network):
        async with aio.Kukuri.open("files-test", network=network, command=command(), env=ENV) as node:
            room = await node.join("names", key=KEY_HEX, history=True)
            file = await room.share(b"rose", name="../outside.txt")
            with pytest.raises(RpcError, match="a name of your own"):
                await room.fetch(file, path=tmp_path / "downloads" / file["name"])

    (tmp_path / "downloads").mkdir()
    with TestNetwork(command(), env=ENV) as network:
        anyio.run(fetch, network)
    assert not (tmp_path / "outside.txt").exists()


def test_fetch_waits_for_the_file_and_leave_removes_it(open_node, ours, tmp_path):
    node = open_node()
    ada = ours.join("waiting", password=PASSWORD)
    ben = node.join(ada.invite())
    file = ada.share(b"rose", name="rose.JPG")
    ours.call("blob.remove", hash=file["hash"])
    never = {**file, "ticket": ours.call("blob.add", data_b64="AA==")["ticket"]}
    ours.call("blob.remove", hash=next(iter(paths(ours))))
    with ThreadPoolExecutor() as threads:
        waiting, forsaken = (threads.submit(ben.fetch, one, wait=True) for one in (file, never))
        try:
            with pytest.raises(RpcError, match=r"nobody|no provider"):
                ben.fetch(file)
            ada.share(b"rose")
            assert waiting.result(2 * DEADLINE_S).bytes == b"rose"
            suffixes = [ben.fetch({**file, "name": name}).path.suffix for name in ("a.JPG", "a.svg", 7)]
            assert suffixes == [".jpg", ".data", ".data"]
            (tmp_path / "mine").write_bytes(b"mine")
            assert ada.fetch(ben.share(tmp_path / "mine")).bytes == b"mine"
        finally:
            ben.leave(discard=True, remove_files=True)
        with pytest.raises(RuntimeError, match="was left"):
            forsaken.result(2 * DEADLINE_S)
    assert paths(node) == {}
    ada.leave(discard=True, remove_files=True)


@pytest.mark.long
def test_a_keeper_takes_a_file_of_the_state_and_a_mirror_fetches_it(open_node):
    room = open_node().join("kept", key=KEY_HEX, state=True)
    keeper = open_node().call("topic.join", invitation=room.invite("keeper"), mirror={})
    assert keeper["access"] == "keeper"
    file = room.add(b"an avatar", name="me.png")
    room.state.set("avatar", file)
    assert room.kept(file, timeout_s=DEADLINE_S) == "kept"
    mirror = open_node()
    mirror.join(room.invite(), mirror=True)
    deadline = time.monotonic() + DEADLINE_S
    while file["hash"] not in paths(mirror):
        assert time.monotonic() < deadline
        time.sleep(0.05)


def test_a_full_store_refuses_a_copy_and_files_are_freed(ours, tmp_path):
    room, path = ours.join("freed", state=True, free_files=True), tmp_path / "large"
    path.write_bytes(bytes(40_000))
    with pytest.raises(RpcError, match="more than the whole store"):
        room.add(path)
    large = room.add(path, copy=False)
    assert [room.remove_file(large), room.remove_file(large), path.exists()] == [True, False, True]
    for version in range(4):
        room.state.set("picture", room.add(bytes([version]) * 12_000))
    assert room.file_usage() == {
        "files": 2,
        "stored_bytes": 24_000,
        "mirrored_bytes": 0,
        "spare_bytes": 0,
        "trash_bytes": 0,
    }
    room.leave(discard=True, remove_files=True)
