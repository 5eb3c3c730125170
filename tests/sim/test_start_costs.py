"""A start and a client's joins of the remembered groups do no work that changes nothing."""

import sqlite3
from asyncio import current_task, gather, sleep
from base64 import b64decode
from contextlib import closing
from types import SimpleNamespace

import anyio
import pytest

from kits.account_kit import events, group, start, until
from kukuri_sidecar.assembly.node import Node
from kukuri_sidecar.node.service import Service
from kukuri_sidecar.node.storage import open_files
from kukuri_sidecar.node.storage.sqlite_file import SqliteFile
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.proto.group.account.core import Account
from kukuri_sidecar.rooms.persistence.memory import Keeper
from kukuri_sidecar.rooms.shared_state import store as state_store
from sim.town.town import in_town


def count_calls(patch, owner, name):
    calls, original = [], getattr(owner, name)

    def counted(*arguments):
        calls.append(arguments)
        return original(*arguments)

    patch.setattr(owner, name, counted)
    return calls


async def texts(laptop, topic):
    page = await laptop.call("topic.history", topic_id=topic)
    return sorted(b64decode(one["payload_b64"]) for one in page["messages"])


@in_town
async def test_a_start_of_unchanged_groups_begins_no_transaction(town):
    ada = await start(town)
    topics = [await group(ada, name) for name in "abc"]
    await ada.say(topics[0], b"hello", if_isolated="queue")
    await ada.call("state.set", topic_id=topics[0], key="key", value_b64="AA==")
    await sleep(5)
    await ada.quit()
    with pytest.MonkeyPatch.context() as patch:
        transactions = count_calls(patch, SqliteFile, "transact")
        await ada.start()
        await sleep(5)
    assert transactions == []
    assert await texts(ada, topics[0]) == [b"hello"]


@in_town
async def test_joining_open_groups_again_visits_no_other_group(town):
    ada, ben = await gather(start(town), start(town))
    topics = [await group(ben, name, ada) for name in "abc"]
    await ada.call("account.create")
    await sleep(30)
    with pytest.MonkeyPatch.context() as patch:
        surveys, hints = count_calls(patch, Account, "work"), count_calls(patch, Keeper, "save_hints")
        for topic in topics:
            await ada.call("topic.join", topic_id=topic, presence={})
            await sleep(0.5)
        assert (surveys, hints) == ([], [])
        await ada.call("topic.leave", topic_id=topics[0], forget=False)
        await ada.call("topic.join", topic_id=topics[0])
        await sleep(0.5)
        assert surveys
        hints.clear()
        await ada.call("topic.join", topic_id=topics[1], bootstrap=[ben.id])
        assert hints


@in_town
async def test_a_remembered_group_connects_stores_notifies_and_serves_without_a_call(town):
    ada, ben, cem = await gather(start(town), start(town), start(town))
    await group(ada, "quiet")
    topic = await group(ada, "club", ben, cem)
    await sleep(5)
    await gather(ada.quit(), cem.quit())
    await ada.start()
    await sleep(30)
    ada.events.clear()
    await ben.say(topic, b"hello")
    await sleep(5)
    assert [one["topic_id"] for one in events(ada, "topic.message")] == [topic]
    await gather(ben.quit(), ada.quit())
    await gather(ada.start(), cem.start())
    await until(lambda: texts(cem, topic), [b"hello"])


@in_town
async def test_a_start_waits_for_no_thread_once_callers_can_keep_it_busy(town):
    ada, ben = await gather(start(town), start(town))
    for name in "abc":
        await group(ben, name, ada)
    await ada.call("account.create")
    await sleep(30)
    await ada.quit()
    with pytest.MonkeyPatch.context() as patch:
        opened, hops = count_calls(patch, Topics, "open_saved"), []
        run_sync = anyio.to_thread.run_sync

        def hop(job, *arguments, **options):
            if current_task() in starting:
                hops.append(len(opened))
            return run_sync(job, *arguments, **options)

        def watched(run):
            async def running(service, *, task_status):
                task = current_task()
                starting.add(task)

                def started():
                    starting.discard(task)
                    task_status.started()

                await run(service, task_status=SimpleNamespace(started=started))

            return running

        starting = set()
        for owner in (Node, *(one for one in Service.__subclasses__() if "run" in vars(one))):
            patch.setattr(owner, "run", watched(owner.run))
        patch.setattr(anyio.to_thread, "run_sync", hop)
        await ada.start()
    assert len(opened) == 4
    assert set(hops) == {0}


@pytest.mark.parametrize(("keys", "is_visited"), [(3, False), (4, True), (5, True)])
@in_town
async def test_a_start_returns_only_to_a_state_too_large_to_check_at_once(town, keys, is_visited):
    ada = await start(town)
    topic = await group(ada, "club")
    for key in range(keys):
        await ada.call("state.set", topic_id=topic, key=str(key), value_b64="AA==")
    await ada.quit()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(state_store, "INDEX_SLOTS", 4)
        steps = count_calls(patch, state_store.StateStore, "index_keys")
        await ada.start()
        await sleep(5)
    assert bool(steps) == is_visited


def state_file(laptop, topic):
    (path,) = laptop.sidecar.node.profile.path.glob(f"state-{topic}.*.sqlite")
    return path


@in_town
async def test_a_start_indexes_a_value_that_lacks_its_key(town):
    ada = await start(town)
    topic = await group(ada, "club")
    await ada.call("state.set", topic_id=topic, key="key", value_b64="AA==")
    path = state_file(ada, topic)
    await ada.quit()
    with closing(sqlite3.connect(path)) as sql, sql:
        assert sql.execute("UPDATE slots SET key = NULL").rowcount
    await ada.start()
    await sleep(5)
    assert [one["key"] for one in (await ada.call("state.list", topic_id=topic))["entries"]] == ["key"]


@pytest.mark.parametrize("fate", ["sound", "damaged", "missing", "killed", "copied"])
@in_town
async def test_beyond_the_open_files_a_start_opens_for_writing_only_what_needs_it(town, fate):
    ada = await start(town)
    *_, topic = [await group(ada, name) for name in "abc"]
    await sleep(30)
    await ada.call("state.set", topic_id=topic, key="key", value_b64="AA==")
    path = state_file(ada, topic)
    left = {one: one.read_bytes() for one in path.parent.glob(f"{path.name}*")}
    await ada.quit()
    if fate == "damaged":
        path.write_bytes(b"not a database" * 100)
    elif fate == "missing":
        path.unlink()
    elif fate == "killed":
        for one, data in left.items():
            one.write_bytes(data)
    elif fate == "copied":
        with closing(sqlite3.connect(path)) as sql:
            sql.execute("PRAGMA journal_mode = DELETE")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(open_files, "QUIET_FILES", 2)
        created = count_calls(patch, SqliteFile, "create")
        await ada.start()
    assert {file.name for (file,) in created[2:]} == (set() if fate == "sound" else {path.name})
    assert bool(ada.sidecar.node.shared_states.warnings) == (fate == "damaged")
    kept = (await ada.call("state.get", topic_id=topic, key="key"))["value_b64"]
    assert kept == (None if fate in ("damaged", "missing") else "AA==")
    await ada.call("state.set", topic_id=topic, key="key", value_b64="AQ==")
    await ada.quit()
    await ada.start()
    assert (await ada.call("state.get", topic_id=topic, key="key"))["value_b64"] == "AQ=="
