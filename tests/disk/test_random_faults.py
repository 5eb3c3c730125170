"""Every answered write outlasts kills, a full disk, and failing writes and flushes. See ``make disk-faults``.

The seed fixes the calls and the faults, but not how the threads take turns.
"""

import os
from base64 import b64decode
from collections import Counter
from contextlib import suppress
from random import Random

import anyio
import pytest

from disk.kit import ALWAYS, Fault, check_files, kill, room
from e2e.groups import create, entries, put, say
from e2e.hosts import until
from peers.sidecar import RpcError

pytestmark = [pytest.mark.anyio, pytest.mark.long]

LATEST_CALL = {Fault.KILL: 600, Fault.FULL: 150, Fault.WRITE: 600, Fault.FLUSH: 30}


class Promises:
    """Makes one call at a time, and notes what each key, message and invitation may be afterwards."""

    def __init__(self, name, topic, is_group):
        self.name, self.topic = name, topic
        self.actions = [self.set, self.publish] * 3 + [self.retract] + [self.invite, self.withdraw] * is_group
        self.keys, self.messages, self.invitations = {}, {}, {}
        self.counts = Counter()

    async def set(self, host, rng):
        values = {
            f"{self.name}/{key}": rng.randbytes(rng.choice([0, 20, 900, 3_500])) or None
            for key in rng.sample(range(6), rng.randint(1, 3))
        }
        for key, value in values.items():
            self.keys.setdefault(key, {None}).add(value)
        await put(host, self.topic, **values)
        self.keys |= {key: {value} for key, value in values.items()}

    async def publish(self, host, rng):
        answer = await say(host, self.topic, text := rng.randbytes(rng.choice([20, 3_000])))
        self.messages[answer["message_id"]] = {text}

    async def retract(self, host, rng):
        if names := [name for name, may_be in self.messages.items() if None not in may_be]:
            self.messages[name := rng.choice(names)].add(None)
            await host.call("topic.retract", topic_id=self.topic, message_id=name)
            self.messages[name] = {None}

    async def invite(self, host, _):
        self.invitations[(await host.call("topic.invite", topic_id=self.topic))["invitation_id"]] = {"open"}

    async def withdraw(self, host, rng):
        if names := [name for name, may_be in self.invitations.items() if "open" in may_be]:
            self.invitations[name := rng.choice(names)].add("withdrawn")
            await host.call("group.withdraw", topic_id=self.topic, invitation_id=name)
            self.invitations[name] = {"withdrawn"}

    async def attempt(self, action, host, rng):
        try:
            await action(host, rng)
        except RpcError as error:
            if error.kind != "storage_error":
                raise
            self.counts["refused"] += 1
            return False
        self.counts["answered"] += 1
        return True

    async def work(self, host, rng, disk):
        try:
            left = rng.randint(1, 12)
            while left := left - bool(disk.struck):
                await self.attempt(rng.choice(self.actions), host, rng)
        except (AssertionError, anyio.BrokenResourceError, anyio.ClosedResourceError, ConnectionError):
            if not (disk.fault == Fault.KILL and disk.struck):
                raise

    async def recover(self, host, rng):
        for action in dict.fromkeys(self.actions):
            await until(lambda: self.attempt(action, host, rng), "recovery")  # noqa: B023

    async def check(self, host):
        messages = await self._all(host, "topic.history", "messages", "before")
        listed = (
            await self._all(host, "group.invitations", "invitations", "cursor") if self.invitations else []
        )
        for promised, found in (
            (self.keys, await entries(host, self.topic)),
            (self.messages, {one["message_id"]: b64decode(one["payload_b64"]) for one in messages}),
            (self.invitations, {one["invitation_id"]: one["state"] for one in listed}),
        ):
            for name, may_be in promised.items():
                assert found.get(name) in may_be, name
                promised[name] = {found.get(name)}

    async def _all(self, host, method, field, cursor):
        rows = (page := await host.call(method, topic_id=self.topic))[field]
        while page.get(cursor):
            page = await host.call(method, topic_id=self.topic, **{cursor: page[cursor]})
            rows += page[field]
        return rows


async def work_until_struck(host, callers, rng, disk):
    async def watch():
        await host.process.wait()
        assert disk.fault == Fault.KILL, host.log
        outer.cancel_scope.cancel()

    async with anyio.create_task_group() as outer:
        outer.start_soon(watch)
        async with anyio.create_task_group() as tasks:
            for caller in callers:
                tasks.start_soon(caller.work, host, Random(rng.random()), disk)
        outer.cancel_scope.cancel()


@pytest.mark.parametrize("run", range(int(os.environ.get("DISK_SEEDS", 3))))
async def test_no_answered_write_is_lost(disk, seed, run):
    rng, callers = Random(seed + run), []
    for fault in rng.sample([*LATEST_CALL], len(LATEST_CALL)):
        async with disk.node() as host:
            if not callers:
                topics = {await room(host): False, await create(host): True}
                callers = [Promises(name, *topic) for topic in topics.items() for name in "ab"]
            for caller in callers:
                await caller.check(host)
            disk.fail(fault, rng.randrange(LATEST_CALL[fault]), rng.choice([1, 3, ALWAYS]))
            await work_until_struck(host, callers, rng, disk)
            assert disk.struck
            if fault != Fault.KILL and rng.random() < 0.5:
                disk.fail(Fault.NONE)
                for caller in callers:
                    await caller.recover(host, Random(rng.random()))
            if fault == Fault.KILL or rng.random() < 0.7:
                with suppress(ProcessLookupError):
                    await kill(host)
        assert "Traceback" not in "".join(host.log)
        disk.fail(Fault.NONE)
        check_files(disk.path)
    async with disk.node() as host:
        for caller in callers:
            await caller.check(host)
    check_files(disk.path)
    print(dict(sum((caller.counts for caller in callers), Counter())))


async def test_a_kill_within_an_entry_of_a_groups_log_loses_nothing_that_was_answered(disk, rng):
    caller = None
    for _ in range(10):  # A periodic save may take the kill instead.
        async with disk.node() as host:
            caller = caller or Promises("a", await create(host), is_group=True)
            caller.actions = [caller.invite]
            await caller.check(host)
            if any(disk.path.glob("group-*.log.corrupt")):
                break
            await caller.invite(host, rng)
            disk.fail(Fault.KILL)
            await work_until_struck(host, [caller], rng, disk)
            await host.process.wait()
        disk.fail(Fault.NONE)
    else:
        pytest.fail("no kill hit the log")
    check_files(disk.path)
