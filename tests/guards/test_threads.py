"""The town fails a story in which a thread reaches what the event loop owns."""

import gc
import logging
import sys
from asyncio import get_running_loop
from contextlib import suppress
from random import Random
from types import SimpleNamespace

import anyio
import pytest
from anyio import from_thread, to_thread

from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.net.worker_thread import WorkerThread
from kukuri_sidecar.node.service import Signal
from kukuri_sidecar.node.storage.busy import Busy
from kukuri_sidecar.node.storage.database import Database
from kukuri_sidecar.node.storage.writer import Writer
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.rooms.groups.log_saver import read_log
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.room_files import Sealing
from sim.town.loop import RUNNING, Process
from sim.town.system import OURS, Program
from sim.town.town import run


def new_group():
    return Group.create(SecretKey(bytes(32)), Random(0), lambda: 0)


def things_of_the_loop(town):
    return SimpleNamespace(
        loop=get_running_loop(),
        event=anyio.Event(),
        scope=anyio.CancelScope(),
        bell=Bell(),
        signal=Signal(),
        timers=TimerQueue(),
        group=new_group(),
        access=TopicAccess(bytes(32)),
        database=Database(Writer(None), "state", "PRAGMA user_version = 1"),
        emit=town.laptop()._emit,
    )


def in_anyio(action):
    async def story(town):
        things = things_of_the_loop(town)
        with suppress(Exception):
            await to_thread.run_sync(action, things)
        things.database.file.disconnect()

    return story


def in_worker(action):
    async def story(town):
        things = things_of_the_loop(town)

        def job():
            with suppress(Exception):
                action(things)
            return int

        WorkerThread("storage").put(job)
        things.database.file.disconnect()

    return story


REACHES = {
    "call_soon": lambda its: its.loop.call_soon(int),
    "call_at": lambda its: its.loop.call_at(1, int),
    "create_future": lambda its: its.loop.create_future(),
    "VirtualLoop.time": lambda _: anyio.current_time(),
    "Event.set": lambda its: its.event.set(),
    "CancelScope.cancel": lambda its: its.scope.cancel(),
    "Bell.ring": lambda its: its.bell.ring(),
    "Signal.__call__": lambda its: its.signal(),
    "TimerQueue.set": lambda its: its.timers.set("key", 1, int),
    "Laptop._emit": lambda its: its.emit(None),
    "Group.epoch": lambda its: its.group.epoch(),
    "Group.is_in": lambda its: its.group.is_in,
    "TopicAccess.tag": lambda its: its.access.tag(b""),
    "Sealing.__init__ a TopicAccess": lambda its: Sealing(its.access),
    "SqliteFile.reader": lambda its: its.database.file.reader(),
    "Database.query": lambda its: its.database.query("SELECT 1"),
}


@pytest.mark.parametrize("name", REACHES)
def test_a_thread_that_reaches_the_loop_fails_the_story(name, seed):
    with pytest.raises(AssertionError, match=f"{name} in a thread"):
        run(in_anyio(REACHES[name]), seed)


def test_the_storage_thread_is_watched_too(seed):
    with pytest.raises(AssertionError, match=r"Bell\.ring in a thread"):
        run(in_worker(REACHES["Bell.ring"]), seed)


def test_the_watch_goes_on_after_a_call_on_the_loop(seed):
    with pytest.raises(AssertionError, match=r"Bell\.ring in a thread"):
        run(in_anyio(lambda its: (from_thread.run_sync(its.signal), its.bell.ring())), seed)


@pytest.mark.parametrize("name", ["call_soon", "call_at", "time"])
def test_a_use_of_the_loop_is_noticed_in_a_run_that_is_not_traced(name, seed):
    async def story(town):
        use = {"call_soon": (int,), "call_at": (1, int), "time": ()}[name]
        for run_number in (1, 2, 3):
            await to_thread.run_sync(lambda at: at == 3 and getattr(town.loop, name)(*use), run_number)

    with pytest.raises(AssertionError, match=f"^uses the loop's {name} in a thread"):
        run(story, seed)


def test_a_function_is_traced_although_many_have_used_its_wrapper(seed):
    async def story(town):
        town.install(OURS)
        writer, bell = Writer(SimpleNamespace(busy=Busy())), Bell()
        for job in (int, int, int, bell.ring):
            await writer.call(job)

    with pytest.raises(AssertionError, match=r"Bell\.ring in a thread"):
        run(story, seed)


def on_loop(action):
    async def story(town):
        action(None)

    return story


def back_on_loop(action):
    return in_anyio(lambda its: from_thread.run_sync(action, its))


@pytest.mark.parametrize("place", [on_loop, back_on_loop, in_worker])
@pytest.mark.parametrize(
    "action", [lambda _: from_thread.run_sync(int), lambda _: from_thread.check_cancelled()]
)
def test_from_thread_needs_a_thread_of_anyio(place, action, seed):
    with pytest.raises(AssertionError, match="outside a thread"):
        run(place(action), seed)


def reach_all_on_the_loop(things):
    from_thread.check_cancelled()
    for reach in REACHES.values():
        from_thread.run_sync(reach, things)


def log(things):
    logger = logging.Logger("own")
    logger.addFilter(lambda _: things.bell.ring())
    logger.warning("a handler takes a line from any thread")


LEGAL = {
    "through from_thread": reach_all_on_the_loop,
    "its own core": lambda _: new_group().epoch(),
    "a lent core": lambda its: read_log(its.group, None, ()),
    "the connection that writes": lambda its: its.database.file.transact(lambda sql: sql.execute("SELECT 1")),
    "logging": log,
}


@pytest.mark.parametrize("name", LEGAL)
def test_what_a_thread_may_do(name, seed):
    ended, before = [], (sys.gettrace(), gc.isenabled())
    run(in_anyio(lambda its: ended.append(LEGAL[name](its))), seed)
    assert ended
    assert (sys.gettrace(), gc.isenabled()) == before


def test_a_released_version_is_not_judged(seed):
    async def story(town):
        process = Process()
        process.laptop = SimpleNamespace(program=Program("kukuri_sidecar_released"))
        RUNNING.set(process)
        await to_thread.run_sync(anyio.current_time)
        from_thread.check_cancelled()

    run(story, seed)
