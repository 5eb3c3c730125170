"""What a user sees of a file whose message was retracted or has expired."""

from asyncio import sleep

import pytest

from kits.pin_stage import SETTLE_S, address, block, downloads, nap, start
from kukuri_sidecar.rooms.backup.restoring import restore
from sim.leavers import restart
from sim.safe_files import announce, share, spare_bytes
from sim.town.internet import Line
from sim.town.town import in_town

SIZE = 1_000


async def with_photo(town, history=None, **options):
    """Ada has shared a photo and Ben has opened it. Cy lacks it. With a ``history`` the room is no group."""
    ada, ben, cy = [await start(town) for _ in range(3)]
    if history:
        ada.topic_id = await ada.laptop.join(topic="album", history=history, **town.new_room(), **options)
    else:
        ada.topic_id = (await ada.laptop.call("group.create", name="family"))["topic_id"]
        await ada.call("topic.join", **options)
    for one in (ben, cy):
        one.topic_id = await one.laptop.join(**await ada.laptop.invite(ada.topic_id), **options)
        await sleep(1)
    photo = await share(ada, SIZE)
    await ben.call("blob.get", ticket=photo["ticket"])
    await sleep(1)
    return ada, ben, cy, photo


async def retract(device, file):
    await device.call("topic.retract", message_id=file["id"])
    await sleep(SETTLE_S)


async def serves(holder, other, asker, file):
    """Return whether ``holder`` gives out a file while ``other`` is out of reach."""
    await block(other, asker)
    await asker.call("topic.join", bootstrap=[address(holder)])
    await sleep(2)
    is_served = await downloads(asker, file)
    await block(other, asker, blocked=False)
    return is_served


async def is_backed_up(device, file):
    path, profile = device.laptop.town.new_folder() / "backup", device.laptop.town.new_folder()
    await device.laptop.call("profile.backup", path=str(path), unencrypted=True)
    restore(path, profile, None, lambda *_: None)
    return any(profile.glob(f"blobs/**/{file['hash']}*"))


def is_on_disk(device, file):
    return any(device.laptop._profile.glob(f"blobs/**/{file['hash']}*"))


async def fates(ada, ben, cy, file):
    """Return for its author and for the member who has opened it: served, backed up, on the disk."""
    return [
        (await serves(one, other, cy, file), await is_backed_up(one, file), is_on_disk(one, file))
        for one, other in ((ada, ben), (ben, ada))
    ]


KEPT, IN_TRASH = [(True, True, True)] * 2, [(False, False, True)] * 2


async def lasts_30_days(town, ada, ben, cy, file):
    await cy.laptop.quit()
    for days, is_there in ((29, True), (2, False)):
        for _ in range(days):  # A longer sleep would count as one day.
            await nap(town, 24)
            await sleep(1)
        await sleep(SETTLE_S)
        assert [is_on_disk(one, file) for one in (ada, ben)] == [is_there] * 2


@in_town
async def test_by_default_a_retracted_photo_is_in_the_trash_until_it_is_named_again_or_for_30_days(town):
    ada, ben, cy, photo = await with_photo(town)
    await retract(ada, photo)
    assert await fates(ada, ben, cy, photo) == IN_TRASH
    photo = await announce(ada, photo)
    await sleep(SETTLE_S)
    assert await fates(ada, ben, cy, photo) == KEPT
    await retract(ada, photo)
    for one in (ada, ben):
        await restart(one)
        assert (await one.call("blob.usage"))["trash_bytes"] == SIZE
    await lasts_30_days(town, ada, ben, cy, photo)


@pytest.mark.parametrize("history", [None, {"forever": True}], ids=["group", "remembered topic"])
@in_town
async def test_an_explicit_false_keeps_a_retracted_photo_also_after_a_restart(town, history):
    ada, ben, cy, before = await with_photo(town, history, free_files=False)
    after = await share(ada, SIZE)
    await ben.call("blob.get", ticket=after["ticket"])
    await retract(ada, before)
    for one in (ada, ben):
        await restart(one)
        await one.call("topic.join")  # A join that leaves the option out keeps it.
    await retract(ada, after)
    await sleep(SETTLE_S)
    for photo in (before, after):
        assert await fates(ada, ben, cy, photo) == KEPT


@in_town
async def test_with_expired_the_picture_of_an_expired_message_is_in_the_trash_for_30_days(town):
    ada, ben, cy, photo = await with_photo(town, {"hours": 2}, free_files="expired")
    for hours, fate in ((1, KEPT), (2, None), (1, IN_TRASH)):  # A device may look only once an hour.
        await nap(town, hours)
        await sleep(SETTLE_S)
        assert fate is None or await fates(ada, ben, cy, photo) == fate
    await lasts_30_days(town, ada, ben, cy, photo)


@pytest.mark.parametrize("is_restarted", [False, True])
@in_town
async def test_a_half_taken_spare_copy_is_counted_and_goes_with_its_retraction(town, is_restarted):
    ada, ben = await start(town), await start(town, spare_bytes=1 << 30)
    ada.topic_id = (await ada.laptop.call("group.create", name="family"))["topic_id"]
    ben.topic_id = await ben.laptop.join(**await ada.laptop.invite(ada.topic_id))
    await sleep(2)
    ada.laptop.router.set_line(Line(up_kbit=400))
    video, store = await share(ada, 600_000), ben.laptop._profile / "blobs"
    await sleep(6)
    await ada.laptop.kill()
    await sleep(60)
    if is_restarted:
        await restart(ben)
    (part,) = store.glob("*.part")
    assert part.read_bytes().startswith(video["data"][:100_000])
    counted = await spare_bytes(ben)
    ada.laptop.router.is_up = False  # Or Ben would get the rest first.
    await ada.laptop.start()
    await ada.call("topic.retract", message_id=video["id"])
    ada.laptop.router.is_up = True
    await ben.call("topic.join", bootstrap=[address(ada)])
    await sleep(30)
    assert not (await ben.call("topic.history"))["messages"]
    left = [one.name for one in store.rglob("*") if one.suffix in (".part", ".tree", ".data")]
    assert (100_000 <= counted <= video["size"], left, await spare_bytes(ben)) == (True, [], 0)
