"""What a member answers when it is asked to hold a file. The tests ask in place of the author."""

from asyncio import ensure_future, sleep
from base64 import b64encode
from contextlib import ExitStack

import pytest

from kits.handover_kit import Questions, hold, node_of, pair, room_of_two, topic_of
from kits.named_rows import table
from kukuri_sidecar.errors import BlobCorrupt, DiskFull, TransferStalled
from kukuri_sidecar.proto.pins import PinKind
from kukuri_sidecar.rooms.room_files import spares
from kukuri_sidecar.rooms.room_files.following import Following
from kukuri_sidecar.rooms.room_files.handover import RoomHandover
from kukuri_sidecar.rooms.room_files.space import Space
from sim.safe_files import add, limit, opens, share, spare_bytes
from sim.town.town import in_town

SIZE = 30_000


@pytest.fixture(autouse=True)
def silent_authors(monkeypatch):
    Questions(monkeypatch).answer_with(None)


async def shared(device, count):
    files = [await share(device, SIZE) for _ in range(count)]
    await sleep(1)
    return files


def slow_downloads(monkeypatch, device, error=None):
    """Let each download of a device begin after 3 s, or fail at once. Return a list of their hashes."""
    transfers, begun = node_of(device).blobs.transfers, []
    get = transfers.get

    async def slowly(wanted):
        begun.append(wanted.hash.hex())
        if error:
            raise error
        await sleep(3)
        return await get(wanted)

    monkeypatch.setattr(transfers, "get", slowly)
    return begun


@in_town
async def test_only_a_whole_copy_for_this_room_is_held(town):
    ada, ben = await pair(town)
    lacking, opened, damaged, elsewhere = await shared(ada, 4)
    assert await opens(ben, opened)
    assert await opens(ben, damaged)
    (ben.laptop._profile / "blobs" / f"{damaged['hash']}.data").unlink()
    await ben.laptop.call("blob.add", data_b64=b64encode(elsewhere["data"]).decode())
    rows = {
        "it lacks the file": (await hold(ben, ada, lacking), "dropped"),
        "nothing names the file": (await hold(ben, ada, await add(ada), fetch=True), "unknown"),
        "the name is cut short": (await hold(ben, ada, opened, kind=b""), "dropped"),
        "a folder is asked for": (await hold(ben, ada, opened, kind=b"\1"), "dropped"),
        "its host has opened the file": (await hold(ben, ada, opened), "held"),
        "its data is gone": (await hold(ben, ada, damaged), "dropped"),
        "it has the file outside the room": (await hold(ben, ada, elsewhere), "dropped"),
        "it is asked to fetch the file": (await hold(ben, ada, lacking, fetch=True), "held"),
        "it is asked to mend its copy": (await hold(ben, ada, damaged, fetch=True), "held"),
    }
    assert {name: found for name, (found, expected) in rows.items() if found != expected} == {}
    assert await spare_bytes(ben) == SIZE


@in_town
async def test_no_copy_is_fetched_for_a_hidden_person_or_before_the_room_is_read(town, monkeypatch):
    ada, ben = await pair(town)
    (file,) = await shared(ben, 1)
    with monkeypatch.context() as patch:
        patch.setattr(Following, "catch_up", lambda *_: sleep(0, False))
        assert await hold(ada, ben, file, fetch=True) == "unknown"
    monkeypatch.setattr(type(topic_of(ada).access), "hidden", frozenset([bytes.fromhex(ben.who)]))
    assert await hold(ada, ben, file, fetch=True) == "dropped"


@in_town
async def test_a_member_of_a_public_topic_fetches_nothing_and_promises_nothing(town):
    ada, ben = await room_of_two(town)
    files = [*await shared(ada, 1), await add(ada)]
    for file in files:  # It does not look whether anything names the file.
        assert await hold(ben, ada, file, fetch=True) == "dropped"
        assert await opens(ben, file)
        assert await hold(ben, ada, file) == "held"
    assert (await ben.call("topic.leave", remove_blobs=True))["reasons"] == []


@in_town
async def test_a_mirrored_file_needs_the_space_of_spare_copies_and_an_opened_one_does_not(town):
    ada, ben = await pair(town)
    await ben.call("topic.join", mirror={})
    mirrored, opened, second = await shared(ada, 3)
    await sleep(5)
    assert await opens(ben, opened)
    await limit(ben, spare_bytes=SIZE)
    assert [await hold(ben, ada, one) for one in (mirrored, second)] == ["held", "dropped"]
    await limit(ben, spare_bytes=0)
    assert [await hold(ben, ada, one) for one in (mirrored, opened)] == ["held", "held"]
    await ben.call("topic.join", mirror={"max_bytes": 0})
    await sleep(5)
    assert await spare_bytes(ben) == SIZE


@in_town
async def test_no_receipt_is_given_once_a_leave_has_begun(town, monkeypatch):
    ada, ben = await pair(town)
    topic, files = topic_of(ben), await shared(ada, 3)
    for one in files[1:]:
        assert await opens(ben, one)
    store = node_of(ben).blobs.transfers.store

    async def answer(file, owner, step, *, fetch=False):
        """The leave begins just before this step of the answer."""
        real = getattr(owner, step)

        async def begin_leave(*arguments, **options):
            if not topic.is_leaving:
                leave.enter_context(topic.departure())
            return await real(*arguments, **options)

        with monkeypatch.context() as patch, ExitStack() as leave:
            patch.setattr(owner, step, begin_leave)
            status = await hold(ben, ada, file, fetch=fetch)
        held = store.record(bytes.fromhex(file["hash"]))
        return status, bool(held and held.has(None, PinKind.SPARE))

    assert await answer(files[0], spares.Spares, "_reserve", fetch=True) == ("dropped", False)
    assert await answer(files[1], spares.Spares, "_keep") == ("dropped", False)
    assert await answer(files[2], RoomHandover, "relied_on") == ("dropped", True)
    with topic.departure():
        assert await hold(ben, ada, await add(ada)) == "dropped"
    monkeypatch.setattr(RoomHandover, "relied_on", lambda *_, **__: ben.call("topic.leave", forget=False))
    assert await hold(ben, ada, files[2]) == "dropped"


@table(
    "bound, answer",
    {"jobs": ("MAX_JOBS_PER_PEER", "wanted"), "copies": ("MAX_SPARES", "dropped"), "disk": (None, "dropped")},
)
@in_town
async def test_a_running_download_is_not_repeated_and_counts_towards_each_bound(
    town, monkeypatch, bound, answer
):
    ada, ben = await pair(town)
    first, second = await shared(ada, 2)
    if bound:
        monkeypatch.setattr(spares, bound, 1)
    else:
        monkeypatch.setattr(
            node_of(ben).room_files.rooms.cache, "space", lambda _: sleep(0, Space(3 * SIZE - 1, SIZE))
        )
    begun = slow_downloads(monkeypatch, ben)
    assert [await hold(ben, ada, one, fetch=True) for one in (first, first, second)] == [
        "wanted",
        "wanted",
        answer,
    ]
    await sleep(5)
    assert (begun, await hold(ben, ada, first)) == ([first["hash"]], "held")


@in_town
async def test_an_interrupted_download_gives_its_place_to_a_new_copy(town, monkeypatch):
    ada, ben = await pair(town)
    await ada.laptop.call("config.set", patch={"bandwidth": {"up_bytes_per_s": 50_000}})
    large, (small,) = await share(ada, 600_000), await shared(ada, 1)
    assert await hold(ben, ada, large, fetch=True) == "wanted"
    await sleep(3)
    await ben.laptop.kill()
    await ben.laptop.start()
    await sleep(5)
    monkeypatch.setattr(spares, "MAX_SPARES", 1)
    assert [await hold(ben, ada, one, fetch=True) for one in (small, large)] == ["wanted", "dropped"]


@table(
    "error, answer, later",
    {
        "a full disk": (DiskFull("full"), "dropped", "held"),
        "a silent author": (TransferStalled("silent"), "unknown", "held"),
        "wrong data, which counts for the day": (BlobCorrupt("wrong"), "unknown", "dropped"),
    },
)
@in_town
async def test_a_failed_download_is_not_repeated_for_a_while(town, monkeypatch, error, answer, later):
    ada, ben = await pair(town)
    await limit(ben, spare_bytes=2 * SIZE)
    file, other = await shared(ada, 2)
    with monkeypatch.context() as patch:
        slow_downloads(patch, ben, error)
        assert await hold(ben, ada, file, fetch=True) == answer
    await sleep(spares.FAILED_S - 1)
    assert await hold(ben, ada, file, fetch=True) == answer
    await sleep(1)
    began = town.now
    assert [await hold(ben, ada, one, fetch=True) for one in (file, other)] == [later, "dropped"]
    assert town.now - began < spares.WAIT_S


@in_town
async def test_a_file_that_the_host_is_getting_is_promised(town):
    ada, ben = await pair(town)
    await ada.laptop.call("config.set", patch={"bandwidth": {"up_bytes_per_s": 50_000}})
    file = await share(ada, 400_000)
    opening = ensure_future(opens(ben, file))
    await sleep(1)
    assert await hold(ben, ada, file) == "wanted"
    assert await opening


@in_town
async def test_a_copy_whose_message_is_retracted_during_its_download_is_deleted(town, monkeypatch):
    ada, ben = await pair(town)
    (file,) = await shared(ada, 1)
    slow_downloads(monkeypatch, ben)
    assert await hold(ben, ada, file, fetch=True) == "wanted"
    await ada.call("topic.retract", message_id=file["id"])
    await sleep(3)
    assert await spare_bytes(ben) == SIZE
    await sleep(10)
    assert await spare_bytes(ben) == 0
