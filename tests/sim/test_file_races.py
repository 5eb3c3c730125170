"""The garbage collector's timing: news that comes while it works, and how it waits."""

from asyncio import sleep

import pytest

from e2e.groups import bring, create, meet, pause, put
from e2e.hosts import join
from e2e.kept_files import PUBLIC, add, fetch, naming, plain_in, share, share_private
from kits.freed_files import ROOM, SMALL, STORE_BYTES, held, picture, retract
from kukuri_sidecar.rooms.room_files import candidates
from kukuri_sidecar.rooms.room_files.garbage_collector import GarbageCollector
from peers.sidecar import RpcError
from sim.town.host import node
from sim.town.town import in_town


async def needs_space(host):
    usage = await host.call("blob.usage")
    try:
        await add(host, None, bytes(STORE_BYTES - usage["stored_bytes"] + 1))
    except RpcError as error:
        assert error.kind == "limit_reached"  # noqa: PT017 - either answer is right


@pytest.mark.parametrize(("news", "at_room"), [("named", 1), ("named", 2), ("added", 1), ("added", 2)])
@in_town
async def test_a_file_stays_that_is_named_or_added_while_space_is_freed(town, monkeypatch, news, at_room):
    async with node(town, config=SMALL) as ada:
        topics, contents = [await join(ada, **ROOM | {"topic": one}) for one in "ab"], (picture(), picture())
        files = [await add(ada, *pair) for pair in zip(topics, contents, strict=True)]
        for topic, file in zip(topics, files, strict=True):
            await put(ada, topic, old=naming(file))
            await put(ada, topic, old=None)
        await sleep(5)
        in_store, calls = candidates.in_store, []

        async def slow_in_store(*arguments):
            calls.append(pins := await in_store(*arguments))
            if len(calls) == at_room and news == "named":
                await put(ada, topics[0], again=naming(files[0]))
            elif len(calls) == at_room:
                await add(ada, topics[0], contents[0])
            return pins

        monkeypatch.setattr(candidates, "in_store", slow_in_store)
        await needs_space(ada)
        assert len(calls) >= at_room
        assert files[0]["hash"] in await held(ada)


@in_town
async def test_a_plain_copy_that_was_just_opened_is_erased_although_its_room_is_paused(town):
    disk = town.new_folder()
    async with node(town) as ada, node(town, data_dir=disk) as ben:
        topic, content = await create(ada), picture()
        file = await share_private(ada, topic, (await bring(ada, topic, ben))["person"], content)
        await sleep(1)
        assert await fetch(ben, topic, file) == content
        await retract(ada, topic, file)
        await sleep(1)
        await pause(ben, topic)
        assert plain_in(disk, content)
        await sleep(10)
        assert not plain_in(disk, content)


@in_town
async def test_a_room_whose_state_stays_full_is_not_looked_at_every_second(town, monkeypatch):
    async with node(town) as ada, node(town) as ben:
        topic = await join(ada, **PUBLIC | {"state": {"max_bytes": 2_000}})
        file = await share(ada, topic, picture())
        await join(ben, **PUBLIC)
        await put(ben, topic, album=bytes(2_500))
        await meet(ada, topic, ben)
        await ada.wait("state.synced", complete=False)
        await retract(ada, topic, file)
        await sleep(10)
        collect, looks = GarbageCollector._collect, []
        monkeypatch.setattr(GarbageCollector, "_collect", lambda *given: looks.append(1) or collect(*given))
        await sleep(100)
        assert len(looks) < 20
        assert await held(ada) == {file["hash"]}
