"""A file stays whenever it is not certain that nothing names it."""

from asyncio import Event, sleep

import pytest

from kits.scripted_caller import add, private_room, topic_of
from kukuri_sidecar.rooms.room_files.mentions import Mentions
from sim.family import send, start
from sim.town.internet import Line
from sim.town.streams import seconds_until
from sim.town.town import in_town


async def stored_bytes(device):
    usage = await device.call("blob.usage")
    return sum(usage[f"{kind}_bytes"] for kind in ("stored", "mirrored", "spare", "trash"))


async def send_and_retract(device, file):
    await device.call("topic.retract", message_id=await send(device, file))


@pytest.mark.parametrize("news", ["none", "named", "forwarded", "fetched", "option off", "paused"])
@in_town
async def test_news_just_before_the_deletion_saves_a_file(town, news):
    laptop = (await start(town)).laptop
    ada, other = await private_room(town, laptop, free_files=True), await private_room(town, laptop)
    file, thread = await add(ada, b"photo"), laptop.sidecar.node.blobs.transfers.thread
    run, is_due, may_run = thread.run, Event(), Event()

    async def run_late(action, *arguments):
        if action == thread.store.release:
            is_due.set()
            await may_run.wait()
        return await run(action, *arguments)

    thread.run = run_late
    await send_and_retract(ada, file)
    assert await seconds_until(town, is_due.is_set) < 10
    await {
        "none": lambda: sleep(0),
        "named": lambda: send(ada, file),
        "forwarded": lambda: send(other, file),
        "fetched": lambda: ada.call("blob.get", ticket=file["ticket"]),
        "option off": lambda: ada.call("topic.join", free_files=False),
        "paused": lambda: ada.call("topic.leave", forget=False),
    }[news]()
    may_run.set()
    await sleep(1)
    assert bool(await stored_bytes(ada)) == (news != "none")


@in_town
async def test_a_room_is_read_again_when_the_index_loses_its_rows(town):
    ada = await private_room(town, (await start(town)).laptop, free_files=True)
    named = await add(ada, b"named")
    await send(ada, named)
    await sleep(1)
    with ada.laptop._running():
        rows = Mentions(ada.laptop.sidecar.node.room_files.rooms.index, topic_of(ada).topic_id + b"private")
        await rows.run(rows.erase)
    for file in (named, await add(ada, b"given up")):
        await send_and_retract(ada, file)
        await sleep(5)
    assert [one["hash"] for one in (await ada.call("blob.list"))["blobs"]] == [named["hash"]]


@pytest.mark.parametrize(
    "option", [{"free_files": True, "state": {}}, {"mirror": {"max_bytes": 1_000}}], ids=["member", "mirror"]
)
@in_town
async def test_a_retraction_deletes_nothing_until_catching_up_has_ended(town, option):
    ada, ben = await private_room(town, (await start(town)).laptop), await start(town)
    ben.topic_id = await ben.laptop.join(**await ada.laptop.invite(ada.topic_id), **option)
    message = await send(ada, file := await add(ada, b"photo"))
    await sleep(3)
    if "free_files" in option:
        await ben.call("blob.get", ticket=file["ticket"])
    await ben.laptop.quit()
    await ada.call("topic.retract", message_id=message)
    for _ in range(30):
        await send(ada, bytes(3_000))
    await ada.laptop.quit()
    await ada.laptop.start()
    ben.laptop.router.set_line(Line(down_kbit=200))
    await ben.laptop.start()
    await seconds_until(town, lambda: any("Retracted" in type(one).__name__ for one in ben.laptop.events))
    await sleep(0.5)
    await ada.laptop.kill()
    await sleep(60)
    assert await stored_bytes(ben)
    await ada.laptop.start()
    await sleep(30)
    assert not await stored_bytes(ben)


@in_town
async def test_our_file_that_another_has_retracted_stays_in_the_trash_until_it_is_added_again(town):
    ada, ben = await private_room(town, (await start(town)).laptop, free_files=True), await start(town)
    ben.topic_id = await ben.laptop.join(**await ada.laptop.invite(ada.topic_id))
    for who, content in ((ben, b"photo"), (ada, b"a later file")):
        message = await send(who, await add(ada, content))
        await sleep(2)
        await who.call("topic.retract", message_id=message)
        await sleep(6)
        assert await stored_bytes(ada) == (await ada.call("blob.usage"))["trash_bytes"] == len(b"photo")
    file = await add(ada, b"photo")
    await sleep(2)
    assert (await ben.call("blob.get", ticket=file["ticket"]))["size"] == len(b"photo")
