"""An account on one whole node, whose disk fails or whose host gets ahead of its work."""

from asyncio import create_task, sleep
from contextlib import closing, contextmanager
from sqlite3 import connect

import pytest

from kits.account_kit import (
    get,
    group,
    members,
    put,
    restart,
    settings,
    shows,
    start_direct,
    until,
)
from kukuri_sidecar.errors import ModeMismatch, StorageError
from kukuri_sidecar.proto.group.account.driver import Join, Plan
from kukuri_sidecar.wire.account import Directions
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.state import MAX_VALUES_BYTES
from sim.town.town import in_town


@contextmanager
def blocked(path):
    """Put a folder in the place of a file, which stops root too."""
    aside = path.rename(path.with_name("aside"))
    path.mkdir()
    yield
    path.rmdir()
    aside.rename(path)


async def carry_out(laptop, plan):
    """Return the obstacles of a plan that was made before the host's latest calls."""
    with laptop._running():
        await laptop.sidecar.node.accounts.current._driver.carry_out(plan, obstacles := {})
    return obstacles


@in_town
async def test_no_call_works_during_or_after_leaving(town):
    ada = await start_direct(town)
    recovery = (await ada.call("account.create"))["recovery"]
    await sleep(1)
    leaving = create_task(ada.call("account.leave"))
    for _ in range(2):  # It then has its turn, and has not finished.
        await sleep(0)
    with pytest.raises(ModeMismatch, match="has left"):
        await ada.call("account.unlock", recovery=recovery)
    await leaving
    for method in ("account.link", "account.lock", "account.leave"):
        with pytest.raises(ModeMismatch, match="no account"):
            await ada.call(method)


@in_town
async def test_an_account_that_cannot_be_saved_says_so_and_is_not_left(town):
    ada = await start_direct(town)
    await ada.call("account.create")
    await group(ada, "notes")
    with blocked(ada._profile / "groups.json"):
        await sleep(1)
        assert "not saved" in await get(ada, "note")
        with pytest.raises(StorageError):
            await ada.call("account.leave")
    await until(lambda: get(ada, "note"), None)
    await restart(ada)
    await shows(ada, notes="in")


@in_town
async def test_an_account_whose_file_cannot_be_read_does_no_work(town):
    ada = await start_direct(town)
    recovery = (await ada.call("account.create"))["recovery"]
    await put(ada, "theme", b"dark")
    await ada.quit()
    with closing(connect(min(ada._profile.glob("state-*.sqlite")))) as other:
        other.executescript("PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE")
        await ada.start()
        with pytest.raises(StorageError, match="account's file"):
            await ada.call("account.unlock", recovery=recovery)
        await ada.quit()
    await ada.start()
    assert await settings(ada) == {"theme": b"dark"}


@in_town
async def test_an_outdated_plan_neither_erases_nor_resumes_nor_enters_a_group(town):
    ada = await start_direct(town)
    await ada.call("account.create")
    entered, paused, left = [await group(ada, name) for name in ("entered", "paused", "left")]
    secrets = [ada.sidecar.node.topics.find(bytes.fromhex(one)).keys.secret for one in (paused, left)]
    secrets.append(bytes.fromhex(entered) + bytes(32))
    await ada.call("topic.leave", topic_id=paused, forget=False)
    await ada.call("topic.leave", topic_id=left)
    joins = [Join(GroupKeys(one, is_keeper=False), Directions()) for one in secrets]
    assert "paused" in (await carry_out(ada, Plan(joins=joins)))[bytes.fromhex(paused)]
    topics = (await ada.call("health.get"))["topics"]
    assert (topics["paused"], sum(topics.values())) == (1, 2)
    assert await members(ada, entered, "standing") == "active"


@in_town
async def test_a_group_that_waits_under_a_false_access_key_takes_the_next(town):
    ada, room = await start_direct(town), bytes(range(32))
    await ada.call("account.create")
    for access in (b"f" * 32, b"t" * 32):
        join = Join(GroupKeys(room + access, is_keeper=False), Directions())
        assert await carry_out(ada, Plan(joins=[join])) == {}
        assert ada.sidecar.node.topics.find(room).keys.secret == room + access


@in_town
async def test_a_plan_may_have_more_entries_than_one_write_takes(town):
    ada = await start_direct(town)
    await ada.call("account.create")
    entries = {b"%0137d" % at: b"x" for at in range(300)} | dict.fromkeys(
        [b"a", b"b"], bytes(MAX_VALUES_BYTES // 2 + 1)
    )
    await carry_out(ada, Plan(entries=entries))
    await restart(ada)
    driver = ada.sidecar.node.accounts.current._driver
    with ada._running():
        assert dict(driver.entries(driver.state.owner)).items() >= entries.items()
