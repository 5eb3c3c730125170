"""What an unfinished download takes of the store, of the space for spare copies and of the disk."""

from asyncio import create_task, sleep, wait
from contextlib import nullcontext
from dataclasses import replace

import pytest

from kits.named_rows import table
from kits.small_disk import small_disk
from kukuri_sidecar.errors import DiskFull, LimitReached
from kukuri_sidecar.rooms.blobs import store
from sim.family import founder
from sim.safe_files import SLOW, add, away, back, is_sent, keeper_of, limit, member, share, spare_bytes
from sim.town.town import in_town

STORE, FILM = 500_000, 450_000
LINE = replace(SLOW, up_kbit=400, down_kbit=400)


async def pair(town, **limits):
    ada = await founder(town)
    ben = await member(town, ada)
    await limit(ben, **{"blob_store_bytes": STORE, "spare_bytes": 0} | limits)
    ben.laptop.router.set_line(LINE)
    return ada, ben


async def film_of(ada, kind="file"):
    if kind != "folder":
        return await share(ada, FILM)
    ((folder := ada.laptop.town.new_folder()) / "film").write_bytes(ada.laptop.town.rng.randbytes(FILM - 4))
    (folder / "name").write_bytes(b"film")
    return await ada.call("blob.add", path=str(folder))


def parts(folder):
    """Return the size of each partial file or folder."""
    return [
        sum(file.stat().st_size for file in (one, *one.rglob("*")) if file.is_file())
        for one in sorted(folder.glob("*.part"))
    ]


def parts_of(device):
    return parts(device.laptop._profile / "blobs")


async def until_begun(folder, before=0):
    for _ in range(600):
        if sum(parts(folder)) > before + 60_000:
            return
        await sleep(0.1)
    raise AssertionError("no download has begun")


async def begin(device, file, folder=None):
    """Return the task of a download that has some of its data."""
    watched, path = folder or device.laptop._profile / "blobs", folder and str(folder / file["hash"])
    before = sum(parts(watched))
    task = create_task(device.call("blob.get", ticket=file["ticket"], path=path, wait=True))
    await until_begun(watched, before)
    return task


async def cancel(task):
    task.cancel()
    await wait([task])


async def stored(device):
    return (await device.call("blob.usage"))["stored_bytes"]


@pytest.mark.parametrize("end", ["cancel", "kill"])
@pytest.mark.parametrize("kind", ["file", "folder", "from a keeper"])
@in_town
async def test_an_idle_part_counts_what_it_has_and_goes_only_for_a_file_that_then_fits(town, kind, end):
    ada, ben = await pair(town)
    film = await film_of(ada, kind)
    if kind == "from a keeper":
        await keeper_of(town, ada)
        assert await is_sent(ada)
        await away(ada)
    task = await begin(ben, film)
    if end == "kill":
        await ben.laptop.kill()
        await back(ben)
    await cancel(task)
    assert [await stored(ben)] == (had := parts_of(ben))
    await add(ben, 80_000)
    with pytest.raises(LimitReached):
        await add(ben, STORE - 80_000)
    with pytest.raises(LimitReached):
        await ben.call("blob.get", ticket=film["ticket"])
    assert parts_of(ben) == had
    await add(ben, STORE - 90_000)
    assert parts_of(ben) == []
    assert [one["state"] for one in (await ben.call("blob.list"))["blobs"]] == ["complete"] * 2


@pytest.mark.parametrize("kind", ["file", "folder", "from a keeper", "without a provider"])
@in_town
async def test_a_running_download_keeps_its_room(town, kind):
    ada, ben = await pair(town)
    film = await film_of(ada, kind)
    if kind == "from a keeper":
        await keeper_of(town, ada)
        assert await is_sent(ada)
        await away(ada)
    await cancel(await begin(ben, film))
    task = await begin(ben, film)
    if kind == "without a provider":
        await away(ada)
        await sleep(40)
    assert FILM <= await stored(ben) < STORE
    with pytest.raises(LimitReached):
        await add(ben, 80_000)
    await back(*[ada] * (kind == "without a provider"))
    assert (await task)["size"] == FILM


@pytest.mark.parametrize("kind", ["file", "folder"])
@in_town
async def test_a_resumed_download_takes_the_room_of_another_part_and_not_its_own(town, kind):
    ada, ben = await pair(town, blob_store_bytes=2 * STORE)
    films = [await film_of(ada, kind) for _ in range(2)]
    for film in films:
        await cancel(await begin(ben, film))
    await limit(ben, blob_store_bytes=STORE, spare_bytes=0)
    assert (await ben.call("blob.get", ticket=films[0]["ticket"]))["received_bytes"] < FILM - 40_000
    assert parts_of(ben) == []


@in_town
async def test_only_as_many_parts_go_as_must_and_the_oldest_first(town):
    ada, ben = await pair(town, blob_store_bytes=2 * STORE)
    films = [await film_of(ada) for _ in range(2)]
    for film in films:
        await cancel(await begin(ben, film))
    await add(ben, 2 * STORE - await stored(ben))
    rows = (await ben.call("blob.list"))["blobs"]
    assert [one["hash"] for one in rows if one["state"] == "partial"] == [films[1]["hash"]]


@in_town
async def test_the_bound_on_parts_spares_a_running_download(town, monkeypatch):
    monkeypatch.setattr(store, "MAX_PARTIALS", 1)
    ada, ben = await pair(town, blob_store_bytes=2 * STORE)
    tasks = [await begin(ben, await film_of(ada)) for _ in range(2)]
    assert [(await task)["size"] for task in tasks] == [FILM, FILM]


@table(
    "is_at_path, call, size, is_running, stays",
    {
        "an add needs its space": (False, "add", 130_000, False, False),
        "an add fits beside it": (False, "add", 50_000, False, True),
        "an add would not fit even then": (False, "add", 400_000, False, True),
        "it is running": (False, "add", 130_000, True, True),
        "a download needs its space": (False, "get", 130_000, False, False),
        "a download to a path needs it": (False, "save", 130_000, False, False),
        "it lies beside a path": (True, "add", 130_000, False, False),
        "it would give way to itself": (False, "resume", FILM, False, True),
    },
)
@in_town
async def test_an_idle_part_gives_way_on_a_full_disk(town, is_at_path, call, size, is_running, stays):
    ada, ben = await pair(town, blob_store_bytes=10 * STORE)
    film, photo, downloads = await film_of(ada), await add(ada, size), town.new_folder()
    task = await begin(ben, film, downloads if is_at_path else None)
    if not is_running:
        await cancel(task)
        await sleep(1)
    (source := town.new_folder() / "photo").write_bytes(photo["data"])
    (had,) = parts(downloads) + parts_of(ben)
    method, params = {
        "add": ("blob.add", {"path": str(source), "copy": True}),
        "get": ("blob.get", {"ticket": photo["ticket"]}),
        "save": ("blob.get", {"ticket": photo["ticket"], "path": str(downloads / "photo")}),
        "resume": ("blob.get", {"ticket": film["ticket"]}),
    }[call]
    free = FILM - had - 10_000 if call == "resume" else 100_000
    with (
        small_disk(ben.laptop, free, downloads),
        pytest.raises(DiskFull) if stays and size > free else nullcontext(),
    ):
        await ben.call(method, **params)
    assert sum(parts(downloads) + parts_of(ben)) >= had if stays else not parts(downloads) + parts_of(ben)
    await cancel(task)


@table("size, stays", {"it then fits": (30_000, False), "it would not fit": (400_000, True)})
@in_town
async def test_a_disk_without_a_free_byte_is_judged_by_the_size_of_the_file(town, size, stays):
    ada, ben = await pair(town, blob_store_bytes=10 * STORE)
    await cancel(await begin(ben, await film_of(ada)))
    (source := town.new_folder() / "photo").write_bytes(bytes(size))
    with small_disk(ben.laptop, 0), pytest.raises(DiskFull) if stays else nullcontext():
        await ben.call("blob.add", path=str(source), copy=True)
    assert bool(parts_of(ben)) == stays


@table(
    "spare, size, is_taken, stays",
    {
        "the copy fits beside it": (STORE, 100_000, True, True),
        "the copy needs its space": (130_000, 60_000, True, False),
        "the copy would not fit even then": (80_000, 40_000, False, True),
    },
)
@in_town
async def test_an_idle_part_of_a_spare_copy_counts_what_it_has_and_gives_way(
    town, spare, size, is_taken, stays
):
    ada, ben = await pair(town, spare_bytes=10 * STORE)
    cem = await member(town, ada)
    for one in (ada, cem):
        await limit(one, spare_bytes=0)
    await share(cem, 50_000)
    assert await is_sent(cem)
    await film_of(ada)
    await until_begun(ben.laptop._profile / "blobs")
    assert await spare_bytes(ben) == 50_000 + FILM
    await ada.laptop.kill()
    await sleep(60)
    assert [await spare_bytes(ben) - 50_000] == (had := parts_of(ben))
    await limit(ben, spare_bytes=spare)
    await away(ben)  # Its day of downloads begins anew.
    await back(ben)
    await share(cem, size)
    assert await is_sent(cem, 30) == is_taken
    assert parts_of(ben) == had * stays


@in_town
async def test_a_part_of_a_spare_copy_that_gives_way_counts_as_a_download_of_the_day(town):
    ada, ben = await pair(town, spare_bytes=10 * STORE)
    cem = await member(town, ada)
    for one in (ada, cem):
        await limit(one, spare_bytes=0)
    await share(cem, 200_000)
    assert await is_sent(cem)
    await film_of(ada)
    await until_begun(ben.laptop._profile / "blobs")
    await ada.laptop.kill()
    await limit(ben, spare_bytes=300_000)
    await away(ben)
    await back(ben)
    await share(cem, 70_000)
    assert await is_sent(cem, 30)
    await share(cem, 25_000)
    assert not await is_sent(cem, 30)
