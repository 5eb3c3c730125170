"""Following files costs nothing in the rooms that a change does not concern."""

from asyncio import sleep

import pytest

from e2e.groups import put
from e2e.hosts import join
from e2e.kept_files import add as add_to
from e2e.kept_files import naming
from kits import freed_files
from kits.scripted_caller import add, private_room
from kukuri_sidecar.rooms.room_files.mentions import Mentions
from kukuri_sidecar.rooms.room_files.references import References
from sim.family import send, start
from sim.town.host import node
from sim.town.town import in_town


def watch(monkeypatch):
    """Return the sets of the rooms that are looked at from now on, and of those whose rows are queried."""
    seen, queried, cursors, run = set(), set(), References.cursors, Mentions.run
    monkeypatch.setattr(
        References, "cursors", lambda self: seen.add(self.topic.topic_id.hex()) or cursors(self)
    )
    monkeypatch.setattr(Mentions, "run", lambda self, *a: queried.add(self.room[:32].hex()) or run(self, *a))
    return seen, queried


async def rooms(town, count):
    laptop = (await start(town)).laptop
    return [await private_room(town, laptop, free_files=True) for _ in range(count)]


async def holds(room):
    return bool((await room.call("blob.list"))["blobs"])


@in_town
async def test_taking_a_like_back_visits_no_other_room(town, monkeypatch):
    ada, other = await rooms(town, 2)
    await send(other, await add(other, b"photo"))
    await sleep(5)
    seen, queried = watch(monkeypatch)
    like = await send(ada, {"emoji": "+"})
    await sleep(1)
    await ada.call("topic.retract", message_id=like)
    await sleep(5)
    assert seen == queried == {ada.topic_id}


@pytest.mark.parametrize("pause_s", [0, 5])
@in_town
async def test_a_retracted_file_wakes_only_the_room_that_has_kept_it(town, monkeypatch, pause_s):
    ada, second, quiet = await rooms(town, 3)
    await send(quiet, await add(quiet, b"other photo"))
    await sleep(5)
    _, queried = watch(monkeypatch)
    file = await add(ada, b"photo")
    first, forwarded = await send(ada, file), await send(second, file)
    await sleep(pause_s)
    await ada.call("topic.retract", message_id=first)
    await sleep(10)
    assert await holds(ada)
    await second.call("topic.retract", message_id=forwarded)
    await sleep(10)
    assert not await holds(ada)
    assert queried == {ada.topic_id, second.topic_id}


@pytest.mark.parametrize("news", ["a write", "a deletion"])
@in_town
async def test_a_state_is_read_again_after_a_restart_only_when_that_matters(town, monkeypatch, news):
    disk, read, of_write = town.new_folder(), [], References.of_write
    async with node(town, data_dir=disk) as ada:
        topic = await join(ada, **freed_files.ROOM)
        other = await join(ada, **freed_files.ROOM | {"topic": "other"})
        file = await freed_files.say(ada, other, await add_to(ada, other, b"photo"))
        await put(ada, topic, logo=naming(await add_to(ada, topic, b"logo")))
        await put(ada, topic, title=b"text")
        await sleep(5)
    monkeypatch.setattr(
        References, "of_write", lambda self, at, one: read.append(at) or of_write(self, at, one)
    )
    async with node(town, data_dir=disk) as ada:
        await join(ada, **freed_files.ROOM)
        await join(ada, **freed_files.ROOM | {"topic": "other"})
        await sleep(5)
        assert read == []
        if news == "a write":
            await put(ada, topic, more=b"text")
            await sleep(1)
        else:
            await freed_files.retract(ada, other, file)
            await freed_files.goes(ada, file)
        assert len(set(read)) == (3 if news == "a write" else 2)
