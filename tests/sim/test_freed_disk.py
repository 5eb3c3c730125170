"""Keepers and mirrors fetch what came while their disk was full, once it has room."""

from asyncio import sleep

import pytest

from kits.named_rows import table
from kits.small_disk import RESERVE_BYTES, small_disk
from sim.family import founder
from sim.safe_files import keeper_of, limit, member, share
from sim.town.keeper import serve
from sim.town.stories import WAYS
from sim.town.town import in_town

PHOTO, PLENTY = 30_000, 50 << 30


async def room_with(town, holder, files_bytes=1 << 30):
    ada = await founder(town, is_group=holder != "public keeper")
    if holder == "blind keeper":
        return ada, (await keeper_of(town, ada, files_bytes)).laptop
    if holder == "public keeper":
        box = town.laptop(WAYS["no DHT"] | WAYS["no relay"], router="none")
        await serve(box, (await ada.call("topic.invite"))["invitation"], files_bytes=files_bytes)
    else:
        await limit(ben := await member(town, ada), spare_bytes=0)
        await ben.call("topic.join", mirror={"max_bytes": files_bytes})
        box = ben.laptop
    await sleep(5)
    return ada, box


def files_at(laptop):
    return len([*laptop._profile.glob("blobs/*.data"), *laptop._profile.glob("sealed-files/*/*")])


@table(
    "free, reported",
    {
        "only the reserve is left": (RESERVE_BYTES, None),
        "no byte is left": (0, None),
        "a quota that the free space does not show": (0, PLENTY),
    },
)
@pytest.mark.parametrize("holder", ["mirror", "public keeper", "blind keeper"])
@in_town
async def test_a_file_that_met_a_full_disk_is_fetched_within_a_minute_of_its_freeing(
    town, holder, free, reported
):
    ada, box = await room_with(town, holder)
    with small_disk(box, free) as disk:
        disk.reported = reported
        await share(ada, PHOTO)
        await sleep(300)
        assert files_at(box) == 0
        disk.free = PLENTY
        await sleep(60)
        assert files_at(box) == 1
        await sleep(60)
        disk.looks = 0
        await sleep(200)
        assert disk.looks == 0


@in_town
async def test_so_is_one_that_waits_for_room_to_arrive_in(town):
    ada, box = await room_with(town, "blind keeper")
    for _ in range(3):
        await share(ada, PHOTO)
    await sleep(10)
    with small_disk(box, RESERVE_BYTES // 2) as disk:
        await share(ada, PHOTO)
        await sleep(300)
        assert files_at(box) == 3
        disk.free = PLENTY
        await sleep(60)
        assert files_at(box) == 4


@table(
    "files_bytes, count",
    {"the disk is smaller than the quota": (1 << 30, 1), "the quota has dropped a file": (PHOTO + 1_000, 2)},
)
@in_town
async def test_nothing_watches_the_disk_while_no_file_waits_for_it(town, files_bytes, count):
    ada, box = await room_with(town, "mirror", files_bytes)
    with small_disk(box, RESERVE_BYTES + PHOTO + 5_000) as disk:
        for _ in range(count):
            await share(ada, PHOTO)
            await sleep(5)
        await sleep(60)
        disk.looks = 0
        await sleep(700)
        assert (files_at(box), disk.looks) == (1, 0)
