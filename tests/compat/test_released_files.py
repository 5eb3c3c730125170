"""Files, receipts and the trash, between the last release and ours, and across its upgrade."""

from asyncio import create_task, sleep, wait

import pytest

from sim.family import start
from sim.safe_files import announce, away, back, is_sent, limit, opens, put, share
from sim.town.internet import UNLIMITED, Line
from sim.town.system import OURS, released_program
from sim.town.town import in_town

pytestmark = [pytest.mark.long, pytest.mark.last_release]
SIZE = 30_000  # that of ``share``
TRASH_DAYS, DAYS_BEFORE = 3, 2


def program_of(name):
    return OURS if name == "ours" else released_program()


async def founder(town, program, **options):
    ada = await start(town, program=program)
    made = await ada.laptop.call("group.create", name="family")
    ada.topic_id, ada.who = made["topic_id"], made["person"]
    await ada.call("topic.join", **options)
    return ada


async def guest(town, owner, program, role="member", **options):
    device, link = await start(town, program=program), await owner.call("topic.invite", role=role)
    device.topic_id = await device.laptop.join(invitation=link["invitation"], presence=None, **options)
    await sleep(3)
    return device


def on_disk(device):
    """Return how many files it has, whole or not."""
    patterns = ("blobs/*.data", "blobs/*.part", "sealed-files/*/*")
    return sum(len([*device.laptop._profile.glob(one)]) for one in patterns)


async def usage(device):
    """Return the number of files of each kind that it has."""
    sizes = await device.call("blob.usage")
    counts = {kind: sizes[f"{kind}_bytes"] // SIZE for kind in ("stored", "mirrored", "spare", "trash")}
    return {kind: count for kind, count in counts.items() if count}


async def retract(device, *files):
    for one in files:
        await device.call("topic.retract", message_id=one["id"])
    await sleep(10)


async def upgrade(*devices):
    await away(*devices)
    for one in devices:
        one.laptop.program = OURS


@pytest.mark.parametrize("role", ["member", "keeper"])
@pytest.mark.parametrize(("author", "holder"), [("ours", "released"), ("released", "ours")])
@in_town
async def test_a_holder_gives_receipts_and_follows_retractions(town, author, holder, role):
    owner = await founder(town, program_of(holder))
    ada = await guest(town, owner, program_of(author), free_files=True)
    holder = await guest(town, owner, program_of(holder), role, mirror={} if role == "keeper" else None)
    await away(owner)
    named, own, moderated = [await share(ada) for _ in range(3)]
    assert await is_sent(ada)
    assert on_disk(holder) == 3

    await retract(ada, own)
    assert on_disk(ada) == on_disk(holder) == 2
    await back(owner)
    await retract(owner, moderated)
    assert (await usage(ada))["trash"] == (await usage(holder))["trash"] == 1
    await away(owner)

    await announce(ada, moderated)
    await announce(ada, await ada.call("blob.add", data_b64="AAAA"))
    assert await is_sent(ada)
    await sleep(5)
    assert "trash" not in await usage(ada) | await usage(holder)
    assert on_disk(holder) == 3
    await away(ada)
    await back(owner)
    assert [await opens(owner, one) for one in (named, moderated)] == [True, True]


async def pass_day(town, *devices):
    await away(*devices)
    town.skip_days(1)
    await back(*devices)


@in_town
async def test_each_trash_keeps_its_remaining_days_and_gives_back_what_is_named_again(town, monkeypatch):
    old = released_program()
    for program in (old, OURS):
        monkeypatch.setattr(program.module("rooms.room_files.trash"), "KEPT_DAYS", TRASH_DAYS)
    owner = await founder(town, old)
    ada = await guest(town, owner, old, free_files=True)
    files = named, again, _ = [await share(ada) for _ in range(3)]
    assert await is_sent(ada)  # So the owner has the spare copies.
    mirror = await guest(town, owner, old, mirror={})
    await limit(mirror, spare_bytes=0)
    keeper = await guest(town, owner, old, "keeper", mirror={})
    devices = {"stored": ada, "spare": owner, "mirrored": mirror, "kept": keeper}

    async def all_have(live, trash):
        for kind, device in devices.items():
            wanted = {kind: live * (kind != "kept"), "trash": trash}  # No figure counts a keeper's files.
            assert await usage(device) == {name: count for name, count in wanted.items() if count}, kind
            assert on_disk(device) == live + trash, kind

    await sleep(5)
    await retract(owner, *files[1:])
    for _ in range(DAYS_BEFORE):
        await pass_day(town, *devices.values())
    await all_have(1, 2)

    await upgrade(*devices.values())
    await back(*devices.values())
    await all_have(1, 2)
    await put(owner, "again", again)
    await sleep(10)
    await all_have(2, 1)
    for _ in range(TRASH_DAYS - DAYS_BEFORE):
        await pass_day(town, *devices.values())
    await all_have(2, 0)

    # Each still serves them alone, and follows the retraction of a message from before the upgrade.
    reader = await guest(town, owner, OURS)
    await away(*devices.values())
    for kind, device in devices.items():
        await back(device)
        assert [await opens(reader, one) for one in (named, again)] == [True, True], kind
        await reader.call("blob.clear")
        await away(device)
    await back(*devices.values())
    await retract(ada, named)
    await all_have(1, 0)


@in_town
async def test_fetched_files_and_unfinished_downloads_outlast_the_upgrade(town):
    ada = await founder(town, released_program())
    ben = await guest(town, ada, released_program())
    await limit(ben, spare_bytes=0)
    fetched, regretted = await share(ada), await share(ada)
    resumed, retracted = await share(ada, 600_000), await share(ada, 600_000)
    assert [await opens(ben, one) for one in (fetched, regretted)] == [True, True]
    ben.laptop.router.set_line(Line(down_kbit=1_000, round_trip_s=0.04))
    for file in (resumed, retracted):
        await wait([call := create_task(opens(ben, file))], timeout=3)
        assert call.cancel()
        await wait([call])
    ben.laptop.router.set_line(UNLIMITED)

    await upgrade(ben)
    await away(ada)
    await back(ben)
    assert on_disk(ben) == 4
    assert await opens(ben, fetched)
    await back(ada)
    assert 0 < (await ben.call("blob.get", ticket=resumed["ticket"]))["received_bytes"] < resumed["size"]
    assert await opens(ben, resumed)
    await retract(ada, regretted, retracted)
    assert (on_disk(ben), (await usage(ben))["trash"]) == (3, 1)
