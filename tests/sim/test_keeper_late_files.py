"""A keeper works on a group's files only once there are some, and then as on any others."""

from asyncio import sleep

import pytest

from e2e.groups import bring, create
from e2e.kept_files import PICTURE, fetch, kept, share
from kukuri_sidecar.node.storage.names import all_names
from kukuri_sidecar.rooms.room_files.constants import INDEX_FILE, SEALED_FOLDER
from kukuri_sidecar.rooms.room_files.fetcher import Fetcher
from kukuri_sidecar.rooms.room_files.room import Room
from sim.town.host import NO_SERVERS, Host
from sim.town.keeper import serve
from sim.town.loop import RUNNING
from sim.town.town import in_town

PHOTO = PICTURE[:20_000]


async def family(town):
    """Return a keeper, and the two members of a group that is enrolled there."""
    box = town.laptop(NO_SERVERS | {"net": {"bind_v4": "0.0.0.0:4433"}}, router="none")
    await serve(box, enrol=True)
    config = NO_SERVERS | {"keepers": [f"{box.id}@{box.ip}:4433"]}
    ada, ben = (Host(town.laptop(config, router="none")) for _ in range(2))
    for host in (ada, ben):
        await host.laptop.start()
        host.info = await host.call("node.info")
    await bring(ada, topic := await create(ada), ben)
    await sleep(5)
    return box, ada, ben, topic


def starts(monkeypatch, laptop):
    """Return the list of the tasks that a laptop starts for its rooms from now on."""
    names = []

    def note(owner, name):
        work = getattr(owner, name)

        async def noted(self):
            if RUNNING.get().laptop is laptop:
                names.append(owner.__name__)
            await work(self)

        monkeypatch.setattr(owner, name, noted)

    note(Room, "_follow")
    note(Fetcher, "run")
    return names


async def doze(seconds, *laptops):
    """Let the timers of so many seconds come due at once, which is cheaper than idling."""
    await sleep(10)
    for laptop in laptops:
        laptop.sleep()
    await sleep(seconds)
    for laptop in laptops:
        laptop.wake(has_clock_stopped=False)
    await sleep(65)


def stored(laptop):
    return [one for one in (laptop._profile / SEALED_FOLDER).rglob("*") if one.is_file()]


@in_town
async def test_a_first_file_long_after_the_start_is_fetched_kept_and_freed(town, monkeypatch):
    box, ada, ben, topic = await family(town)
    for laptop in (ada.laptop, ben.laptop, box):
        await laptop.quit()
    started = starts(monkeypatch, box)
    await serve(box, enrol=True)
    await doze(4_000, box)
    assert started == []
    await ben.laptop.start()
    await doze(600, box, ben.laptop)
    assert started == ["Room"]
    photo = await share(ben, topic, PHOTO)
    assert await kept(ben, topic, photo) == "kept"
    assert started == ["Room", "Fetcher"]
    for laptop in (ben.laptop, box):
        await laptop.quit()
    await serve(box, enrol=True)
    await ada.laptop.start()
    await sleep(30)
    assert await fetch(ada, topic, photo) == PHOTO
    assert stored(box)
    await ben.laptop.start()
    await sleep(30)
    await ben.call("topic.retract", topic_id=topic, message_id=photo["message_id"])
    await sleep(30)
    assert not stored(box)


@pytest.mark.parametrize("lost", ["index", "files"])
@in_town
async def test_index_and_disk_are_compared_before_anybody_calls(town, lost):
    box, ada, ben, topic = await family(town)
    assert await kept(ben, topic, await share(ben, topic, PHOTO)) == "kept"
    for laptop in (ada.laptop, ben.laptop, box):
        await laptop.quit()
    if lost == "index":
        for name in all_names(INDEX_FILE):
            (box._profile / name).unlink(missing_ok=True)
    else:
        [file] = stored(box)
        file.unlink()
        file.parent.rmdir()
    await serve(box, enrol=True)
    await sleep(30)
    files = box.sidecar.node.room_files
    in_trash = await files.rooms.sealed_trash_bytes(None)
    assert (in_trash > 0, files.wanted_count) == ((True, 0) if lost == "index" else (False, 1))
