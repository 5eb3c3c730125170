"""Whom the Python clients wake. These tests count checks of conditions, and never measure time."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from random import Random

import pytest
from kukuri_client import Entry, Kukuri, RpcError, TestNetwork, aio
from kukuri_client.rooms.reader import Reader
from kukuri_client.rooms.steps import Bell, Call, Calls, Start, Turn, Until
from kukuri_client.rooms.untaken import Untaken
from kukuri_client.rooms.values import message_of
from kukuri_client.rooms.watch import Watcher
from kukuri_client.rooms.writes import Writes

from kits.python_nodes import ENV
from peers.sidecar import DEADLINE_S, command


class Tasks:
    """Runs steps in a random order, and fails as soon as a task sleeps although its condition holds."""

    def __init__(self, rng: Random) -> None:
        self.rng, self.bell = rng, Bell()
        self.ready: dict = {}  # each task's last step
        self.asleep: dict = {}  # each task's step, and what takes it off its bell

    def start(self, steps) -> None:
        self.resume(steps, None)

    def resume(self, steps, value) -> None:
        with suppress(StopIteration, RpcError, RuntimeError):
            self.ready[steps] = steps.send(value)
        self.check()

    def check(self) -> None:
        self.bell.ring()
        assert not [step for step, _ in self.asleep.values() if step.poll()]

    def wake(self, steps) -> None:
        self.ready[steps], stack = self.asleep.pop(steps)
        stack.close()

    def cancel(self) -> None:
        if tasks := [*self.ready, *self.asleep]:
            if (steps := self.rng.choice(tasks)) in self.asleep:
                self.wake(steps)
            del self.ready[steps]
            steps.close()

    def advance(self) -> None:
        if not self.ready:
            return
        step, value = self.ready.pop(steps := self.rng.choice(list(self.ready))), None
        if isinstance(step, Until) and not (value := step.poll()):
            self.asleep[steps] = step, (stack := ExitStack())
            stack.enter_context((step.bell or self.bell).waking(partial(self.wake, steps), step.poll))
            return
        if isinstance(step, Start):
            self.start(step.steps)
        for request in step.requests if isinstance(step, Calls) else ():
            request.finish({}, None)
        self.resume(steps, step.params.get("answer") if isinstance(step, Call) else value)

    def play(self, *actions) -> None:
        for _ in range(150):
            self.rng.choice([*actions, self.cancel, *[self.advance] * 2 * len(actions)])()
            self.check()

    def finish(self) -> None:
        while self.ready:
            self.advance()
        assert not self.asleep


def answer(value=None):
    return (yield Call("ping", {"answer": value}))


class Room:
    id, is_leaving, is_lost, why_over = "", False, False, None

    def call(self, method):
        return answer()


def turns(tasks: Tasks) -> None:
    turn = Turn()
    tasks.play(lambda: tasks.start(turn.take(answer())), lambda: tasks.start(turn.pass_by()))


def writes(tasks: Tasks) -> None:
    line = Writes(Room, Room())
    tasks.play(*[lambda: tasks.start(line.call("state.set"))] * 3, lambda: tasks.start(line.pass_by()))


def messages(tasks: Tasks) -> None:
    reader = Reader(())
    entry = {"message_id": "", "author": "", "payload_b64": "", "keep": True, "author_time_ms": 0}
    message = message_of(entry, "", None)
    take = [lambda: tasks.start(reader.take(None))] * 3
    tasks.play(*take, partial(reader.push, message), partial(reader.put_back, message))
    reader.close()


def views(tasks: Tasks) -> None:
    def page(_):
        return answer({"version": version, "entries": [Entry("a", [], "", 0, True, False)], "next": None})

    def change() -> None:
        nonlocal version
        version += 1
        watcher.hear(0, version, [Entry("a", [version], "", 0, True, False)])

    def edit() -> None:
        for entry in watcher._view._copies if watcher._view else ():
            entry.value.append(0)
        watcher.undo_edits()

    version, watcher = 0, Watcher("", partial(answer, 0), page)
    tasks.play(*[lambda: tasks.start(watcher.take(None))] * 3, change, edit, watcher.reload)
    watcher.close()


def lonely_sends(tasks: Tasks) -> None:
    def send():
        sent = {"message_id": tasks.rng.choice("abc"), "expires_in_ms": 0}
        untaken.add(sent)
        yield from untaken.wait(sent)

    untaken = Untaken()
    tasks.play(*[lambda: tasks.start(send())] * 3, partial(untaken.hear, "a", "acked"), untaken.stopped)
    untaken.end()


@pytest.mark.parametrize("story", [turns, writes, messages, views, lonely_sends])
def test_nobody_sleeps_through_what_they_wait_for(story, rng):
    for _ in range(30):
        story(tasks := Tasks(rng))
        tasks.check()
        tasks.finish()


class Checks:
    """Counts how often the conditions of all waits are checked."""

    def __init__(self, monkeypatch) -> None:
        self.count = 0
        init = Until.__init__

        def counting(step, poll, *rest, **more) -> None:
            def counted():
                self.count += 1
                return poll()

            init(step, counted, *rest, **more)

        monkeypatch.setattr(Until, "__init__", counting)

    def take(self) -> int:
        count, self.count = self.count, 0
        return count


@pytest.fixture
def checks(monkeypatch):
    return Checks(monkeypatch)


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV}


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_a_call_costs_no_more_checks_beside_more_tasks(options, checks):
    async with aio.Kukuri.open("wakeups-test", **options) as node, asyncio.timeout(4 * DEADLINE_S):
        room, quiet = [await node.join(name, history=True, state=True) for name in ("busy", "quiet")]
        for call in (room.send, lambda at: room.state.set(str(at), at)):
            costs = []
            for count in (10, 100):
                watches = [quiet.state.watch() for _ in range(count // 4)]
                await asyncio.gather(*map(anext, watches))
                loops = [*watches, *(quiet.messages() for _ in range(count))]
                waiting = [asyncio.create_task(anext(loop, None)) for loop in loops]
                await node.call("ping")
                checks.take()
                await asyncio.gather(*map(call, range(count)))
                costs.append(checks.take() / count)
                for loop in loops:
                    loop.close()
                assert set(await asyncio.gather(*waiting)) == {None}
            assert costs[1] < 1.5 * costs[0]


def test_a_send_costs_no_more_checks_beside_more_threads(options, checks, monkeypatch):
    def sleep(node, step):
        if threading.current_thread().name.startswith("reader"):
            asleep.release()
        return begin_sleep(node, step)

    asleep, begin_sleep, costs = threading.Semaphore(0), Kukuri._sleep, []
    with ThreadPoolExecutor(50, "reader") as threads, Kukuri.open("wakeups-test", **options) as node:
        room, quiet = (node.join(name, history=True) for name in ("busy", "quiet"))
        monkeypatch.setattr(Kukuri, "_sleep", sleep)
        for count in (5, 50):
            asleep = threading.Semaphore(0)
            waiting = [threads.submit(next, quiet.messages()) for _ in range(count)]
            assert all(asleep.acquire(timeout=DEADLINE_S) for _ in waiting)
            checks.take()
            for at in range(20):
                room.send(at)
            costs.append(checks.take())
            quiet.send("over")
            assert {one.result(DEADLINE_S).data for one in waiting} == {"over"}
    assert costs[1] < 1.5 * costs[0]
