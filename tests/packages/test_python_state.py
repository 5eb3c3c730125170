"""A room's shared state in both Python clients, with real sidecars."""

import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import anyio
import pytest
from kukuri_client import Entry, Kukuri, RpcError, TestNetwork, aio
from kukuri_client.rooms.watch import View

from kits.send_alone import send_alone
from packages.test_python_lasting_rooms import KEY, restart, settings
from packages.test_python_loops import told
from packages.test_python_rooms import ENV
from peers.sidecar import DEADLINE_S, ROOT, command

# Strict mypy reports a directive that is not needed.
TYPED = """from typing import TypedDict
from kukuri_client import Kukuri, State, aio
from kukuri_client.schema import HistoryParams

class Item(TypedDict):
    done: bool

def blocking(node: Kukuri, limits: HistoryParams) -> bool:
    node.join("a", history={"days": 7})  # type: ignore[arg-type]
    node.join("a", state={"maxBytes": 7})  # type: ignore[arg-type]
    node.join("a", params={"mdoe": "signed"})  # type: ignore[typeddict-unknown-key]
    node.join("a", histroy=True)  # type: ignore[call-arg]
    node.join("a", history={"hours": 7}, state={"max_bytes": 7}, params={"author_per_s": 1})
    items: State[Item] = node.join("a", history=limits, state=True).state
    items.set("a", {"done": "yes"})  # type: ignore[typeddict-item]
    items.get("a")["done"]  # type: ignore[index]
    return next(items.watch())[0].value["done"]

async def not_blocking(node: aio.Kukuri) -> bool:
    await node.join("a", history={"days": 7})  # type: ignore[arg-type]
    items: aio.State[Item] = (await node.join("a", state=True)).state
    return (await items.list())[0].value["done"]
"""


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV}


@pytest.fixture
def open_node(options):
    with ExitStack() as stack:
        yield lambda **more: stack.enter_context(Kukuri.open("state-test", **options, **more))


def plain(entries):
    return {entry.key: entry.value for entry in entries}


def shows(watch, wanted):
    while plain(entries := watch.get(DEADLINE_S)) != wanted:
        pass
    return entries


def test_a_member_alone_writes_reads_and_watches(open_node):
    node = open_node()
    room = node.join("alone", key=KEY, state=True)
    state, watch = room.state, room.state.watch(prefix="a/")
    assert watch.get(DEADLINE_S) == []
    values = {"a/": None, "a/z": "text", "a/ｱ": b"\0\1", "a/🍎": {"list": [1]}}  # in the order of UTF-8
    for key in reversed(values):
        state.set(key, values[key])
    assert [*plain(shows(watch, values))] == [*plain(state.list())] == [*values]
    assert [*plain(state.list(after="a/🍎", reverse=True, limit=2))] == ["a/ｱ", "a/z"]
    assert (state.get("a/", 1), state.get("b", 1), state.entry("b")) == (None, 1, None)
    assert (state.entry("a/").author, state.entry("a/").own) == (node.id, True)

    changes = told(room, "state")
    state.set_many({"a/z": None}, delete=["a/", "a/ｱ"])
    deleted = {entry.key: entry.deleted for entry in changes.get(timeout=DEADLINE_S)}
    assert deleted == {"a/": True, "a/ｱ": True, "a/z": False}
    state.set_many([])
    state.delete("a/🍎")
    shows(watch, {"a/z": None})
    state.set("elsewhere", 1)
    with pytest.raises(TimeoutError):
        watch.get(0.05)

    for mistake in (
        lambda: state.set(1, 1),
        lambda: state.set_many(delete="ab"),
        lambda: node.join("a", state=1),
    ):
        with pytest.raises(TypeError):
            mistake()
    with pytest.raises(UnicodeError):
        state.get("\ud83c")
    for size in (300_000, 900_000):
        with pytest.raises(RpcError) as refused:
            state.set("a", bytes(size))
        assert (refused.value.kind, refused.value.details["limit"] <= 256 * 1024) == (
            "message_too_large",
            True,
        )
    without = node.join("without").state
    for call in (without.list, without.watch().get):
        with pytest.raises(RpcError, match="state=True"):
            call()

    with ThreadPoolExecutor() as pool:
        rest = pool.submit(list, watch)
        room.leave(discard=True)
        assert rest.result(DEADLINE_S) == list(state.watch()) == []


def test_a_watch_over_several_pages_shows_whole_batches_while_they_are_written(open_node):
    state, is_over = open_node().join("pages", state=True).state, threading.Event()
    for batch in range(5):
        state.set_many((f"m/{batch}/{at}", 0) for at in range(250))
    assert (len(state.list()), len(state.list(limit=1001))) == (1250, 1001)
    state.set_many({"a": 0, "z": 0})

    def write():
        while not is_over.is_set():
            state.set_many(dict.fromkeys("az", state.get("a") + 1))

    with ThreadPoolExecutor() as pool, ExitStack() as stack:
        stack.callback(pool.submit(write).result)
        stack.callback(is_over.set)
        for watch in (state.watch() for _ in range(5)):
            for entries in (watch.get(DEADLINE_S) for _ in range(3)):
                assert (len(entries), entries[0].value) == (1252, entries[-1].value)


@pytest.mark.long
def test_a_watch_and_the_limit_outlast_a_restart_and_a_new_key(open_node, tmp_path):
    node = open_node(data_dir=tmp_path)
    room = node.join("restart", key=KEY, state={"max_bytes": 2 << 20})
    node.join("restart", key=KEY, state=True)
    watch, messages = room.state.watch(), room.messages()
    room.state.set("before", 1)
    shows(watch, {"before": 1})
    restart(node, room)
    room.state.set("count", 1)
    shows(watch, {"before": 1, "count": 1})
    assert settings(node, room)["shared_state"] == {"max_bytes": 2 << 20}

    members, new_id = told(room, "members"), node.call("identity.rotate")["endpoint_id"]
    room.state.set("count", 2)
    shows(watch, {"before": 1, "count": 2})
    while members.get(timeout=DEADLINE_S)[0].id != new_id:
        pass
    room.state.set(f"{room.state.mine}name", "new")
    shows(watch, {"before": 1, "count": 2, f"~{new_id}/name": "new"})
    send_alone(room, "still here")
    assert messages.get(DEADLINE_S).data == "still here"


@pytest.mark.long
def test_a_watch_outlasts_the_repair_of_a_damaged_file(open_node, tmp_path):
    with open_node(data_dir=tmp_path) as node:
        node.join("damage", state=True).state.set("lost", 1)
    (file,) = tmp_path.glob("state-*.sqlite")
    file.write_bytes(bytes(100) + file.read_bytes()[100:])
    state = open_node(data_dir=tmp_path).join("damage", state=True).state
    watch = state.watch()
    before = plain(watch.get(DEADLINE_S))
    state.set("new", 2)
    shows(watch, before | {"new": 2})


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio", "trio"])
@pytest.mark.repeated
@pytest.mark.long
async def test_the_async_client_shares_it_and_is_told_when_it_is_full(options):
    async with (
        aio.Kukuri.open("state-test", **options) as one,
        aio.Kukuri.open("state-test", **options) as two,
    ):
        with anyio.fail_after(4 * DEADLINE_S):
            ada = await one.join("family", key=KEY, state=True)
            await ada.state.set(name := f"{ada.state.mine}name", "Ada")
            ben = await two.join(await ada.invite())
            watch = ben.state.watch()
            with anyio.move_on_after(0):  # A cancelled read loses nothing.
                await watch.get()
            async for entries in watch:
                if entries:
                    break
            assert entries == [await ben.state.entry(name)] == await ben.state.list()
            assert (entries[0].author, entries[0].own, await ben.state.get(name)) == (one.id, False, "Ada")
            with pytest.raises(RpcError) as refused:
                await ben.state.delete(name)
            assert refused.value.kind == "not_owner"
            await ben.leave(discard=True)
            assert [entries async for entries in watch] == []

            for number in range(8):
                await ada.state.set_many({f"large/{number}": "x" * 200_000})
            small, is_full = await two.join(await ada.invite(), state={"max_bytes": 1 << 20}), anyio.Event()
            small.on("full", lambda _: is_full.set())
            if not small.state.full:
                await is_full.wait()
            assert (small.state.full, (await small.synced()).complete) == (True, False)


def test_a_view_waits_for_the_events_that_its_pages_have_overtaken_and_notices_a_missing_one():
    def both(value):
        return [Entry(key, value, "", 0, own=False) for key in "az"]

    pages = [{"version": 5, "entries": both(5)[:1]}, {"version": 7, "entries": both(7)[1:]}]
    for early in range(5):
        view, shown = View(0), []
        for version in range(4, 11):
            if version == 4 + early:
                view.fill(pages)
            shown.append(view.is_ready and view.take())
            view.hear(version, both(version) if version < 9 else [])
        assert shown == [False] * 4 + [both(7), both(8), False]
    for versions in ([7], [6, 8], [6, 1]):
        view = View(0)
        view.fill(pages)
        for version in versions:
            view.hear(version, both(version))
        assert (view.is_broken, view.is_ready) == (True, False)


@pytest.mark.long
def test_the_types_refuse_unknown_options_and_exist_at_run_time(tmp_path):
    (tmp_path / "typed.py").write_text(TYPED)
    env = ENV | dict.fromkeys(["MYPYPATH", "PYTHONPATH"], f"{ROOT}/packages/python")
    for arguments in (["-m", "mypy", "--strict", "--follow-imports=silent", "typed.py"], ["typed.py"]):
        done = subprocess.run(
            [sys.executable, *arguments], cwd=tmp_path, env=env, capture_output=True, text=True
        )
        assert done.returncode == 0, done.stdout + done.stderr
