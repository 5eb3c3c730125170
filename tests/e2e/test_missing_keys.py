"""A group's data outlasts a run without the secrets that open it."""

import sqlite3
from contextlib import closing

import pytest

from e2e.groups import bring, create, entries, put, reads, say, shows, texts
from e2e.hosts import until
from kits.freed_files import SMALL, given_up, keeps_only
from peers.sidecar import RpcError, named, node
from sim.devices import b64

pytestmark = pytest.mark.anyio

VALUES = {f"rose{number}": b"red" for number in range(70)}  # More than one step of the index takes.


async def garden(host):
    topic = await create(host)
    await put(host, topic, **VALUES)
    await say(host, topic, b"planted")
    return topic


async def lists_nothing(host, topic):
    async def is_so():
        try:
            return await entries(host, topic) == {}
        except RpcError:
            return False

    await until(is_so, "the end of the repair")


def damage_state(folder):
    with closing(sqlite3.connect(next(folder.glob("state-*.sqlite")))) as sql, sql:
        sql.execute("UPDATE totals SET json = 'torn'")


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "is_damaged"), [("group-*.log", False), ("identity.json", False), ("identity.json", True)]
)
async def test_putting_the_file_back_brings_everything_back(tmp_path, name, is_damaged):
    folder = tmp_path / "ada"
    async with node(data_dir=named(folder)) as ada:
        topic = await garden(ada)
    (file,) = folder.glob(name)
    file.replace(tmp_path / "aside")
    if is_damaged:
        damage_state(folder)
    async with node(data_dir=named(folder)) as ada:
        if is_damaged:
            await lists_nothing(ada, topic)
        assert (await entries(ada, topic), await texts(ada, topic)) == ({}, [])
    (tmp_path / "aside").replace(file)
    async with node(data_dir=named(folder)) as ada:
        await shows(ada, topic, **VALUES)
        await reads(ada, topic, b"planted")


@pytest.mark.virtual
async def test_a_row_that_cannot_be_opened_may_name_any_file(tmp_path):
    folder, aside = tmp_path / "ada", tmp_path / "aside"
    profile = {"config": SMALL, "data_dir": named(folder)}
    async with node(**profile) as ada:
        topic = await create(ada)
        await ada.call("topic.join", topic_id=topic, free_files=True)
        file = await given_up(ada, topic)
    index = {path: path.read_bytes() for path in folder.glob("room-files.sqlite*")}
    async with node(**profile) as ada:
        await say(ada, topic, file["ticket"].encode())
    # As after a power cut, the index of files has not seen that message.
    for path in folder.glob("room-files.sqlite*"):
        path.unlink()
    for path, data in index.items():
        path.write_bytes(data)
    for source, target in ((folder / "identity.json", aside), (aside, folder / "identity.json")):
        source.replace(target)
        async with node(**profile) as ada:
            await keeps_only(ada, file)


@pytest.mark.long
async def test_readers_get_what_was_locked_when_a_member_brings_the_rest_of_the_log(tmp_path):
    async with node() as ben:
        async with node(data_dir=named(tmp_path)) as ada:
            topic = await create(ada)
            await put(ada, topic, zinnia=b"old")
            await bring(ada, topic, ben)
            early = (log := next(tmp_path.glob("group-*.log"))).read_bytes()
            async with node() as eve:
                await bring(ada, topic, eve)
            await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
            await put(ada, topic, **VALUES)
            await say(ada, topic, b"planted")
            await reads(ben, topic, b"planted")
            await ben.call("topic.leave", topic_id=topic, forget=False)
        log.write_bytes(early)
        async with node(data_dir=named(tmp_path)) as ada:
            await ada.call("events.subscribe", types=["topic.entry"])
            await ada.call("topic.follow", topic_id=topic, past=True)
            page = await ada.call("state.list", topic_id=topic, limit=1)
            assert [one["key"] for one in page["entries"]] == ["zinnia"]
            await ben.call("topic.join", topic_id=topic, bootstrap=[ada.address])
            await ada.wait("topic.entry", payload_b64=b64(b"planted"))
            assert (await ada.wait("state.changed"))["version"] > page["version"] + 1
            assert await entries(ada, topic) == VALUES | {"zinnia": b"old"}
