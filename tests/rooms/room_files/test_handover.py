"""How a room finds its files, asks about them and saves the receipts."""

from asyncio import ensure_future, sleep
from base64 import b64encode
from functools import partial

import pytest

from kits.handover_kit import Questions, handover_of, hold, inside, node_of, pair, room_of_two, topic_of
from kits.named_rows import table
from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.rooms.room_files import handover
from kukuri_sidecar.rooms.room_files.constants import RETRY_S
from kukuri_sidecar.rooms.room_files.following import Following
from kukuri_sidecar.rooms.room_files.mentions import Mentions
from kukuri_sidecar.rooms.room_files.unjoined import Stores
from kukuri_sidecar.wire.room_files import Status
from sim.family import founder
from sim.safe_files import add, announce, away, is_sent, keeper_of, member, opens, put, share, states
from sim.town.power import Power
from sim.town.town import in_town


@pytest.fixture
def questions(monkeypatch):
    return Questions(monkeypatch)


async def may_leave(device, *going, wait_s=10):
    """Return whether the files allow a leave, together with these devices."""
    ids, deadline = [node_of(one).endpoint_id for one in going], device.laptop.town.now + wait_s
    return await inside(device, node_of(device).room_files.hand_over(topic_of(device), ids, deadline))


async def with_spare(town):
    """Ben holds a copy of Ada's file."""
    ada, ben = await pair(town)
    file = await share(ada)
    assert await is_sent(ada)
    return ada, ben, file


async def restart(device):
    await device.laptop.quit()
    await device.laptop.start()


# --- unsent ------------------------------------------------------------------------------------------------


@in_town
async def test_a_waiting_host_hears_of_a_receipt_at_once(town, questions):
    ada, _ = await pair(town)
    questions.answer_with(None)
    await share(ada)
    await sleep(100)
    questions.answer_with(Status.HELD, after_s=0.1)
    began = town.now
    assert await is_sent(ada)
    assert town.now - began < 0.5
    assert await questions.during(100) == []


@in_town
async def test_the_host_is_shown_the_file_that_is_being_sent_and_then_the_newest(town, questions):
    ada, ben = await pair(town)
    questions.answer_with(None, after_s=60)
    await ada.laptop.call("config.set", patch={"bandwidth": {"up_bytes_per_s": 50_000}})
    large, _, newest = [await share(ada, size) for size in (400_000, 1, 2)]
    opening = ensure_future(opens(ben, large))
    await sleep(1)
    first, second = await inside(ada, node_of(ada).room_files.unsent(topic_of(ada), 2))
    assert (first.hash.hex(), first.state, 0 < first.sent_bytes < first.size) == (
        large["hash"],
        "sending",
        True,
    )
    assert (second.hash.hex(), *second[1:]) == (newest["hash"], 2, 0, "waiting")
    assert await opening


@in_town
async def test_a_file_is_as_new_as_the_newest_message_or_value_that_names_it(town):
    ada = await founder(town)
    first, second = await share(ada), await share(ada)
    for file, name in ((first, announce), (second, lambda *_: put(ada, "logo", second)), (first, announce)):
        await sleep(1)
        await name(ada, file)
        assert next(iter(await states(ada))) == file["hash"]


@in_town
async def test_a_restart_offers_the_newest_file_first_and_a_new_neighbour_ends_the_pause(town, questions):
    ada, ben = await pair(town)
    questions.answer_with(None)
    hashes = []
    for _ in range(3):
        hashes.insert(0, (await share(ada, 10))["hash"])
        await sleep(0.1)
    await restart(ada)
    assert (await questions.during(50))[:3] == hashes
    await restart(ben)
    assert set(await questions.during(10)) == set(hashes)


@in_town
async def test_a_file_that_comes_back_to_its_path_is_offered_to_the_next_neighbour(town, questions):
    ada, ben = await pair(town)
    await away(ben)
    (path := town.new_folder() / "rose").write_bytes(b"a rose")
    file = await announce(ada, await ada.call("blob.add", path=str(path), copy=False))
    assert await states(ada) == {file["hash"]: "alone"}
    hidden = path.rename(path.with_suffix(".away"))
    assert await states(ada) == {}
    hidden.rename(path)
    await ben.laptop.start()
    assert file["hash"] in await questions.during(10)


@in_town
async def test_a_file_that_is_lost_or_removed_is_not_offered_again(town, questions):
    ada, _ = await pair(town)
    questions.answer_with(None)
    lost, removed, moved, kept = [await share(ada) for _ in range(4)]
    other = await ada.laptop.join(topic="other", **town.new_room())
    await ada.laptop.call("blob.add", topic_id=other, data_b64=b64encode(moved["data"]).decode())
    await sleep(1)
    for one in (removed, moved):
        await ada.call("blob.remove", hash=one["hash"])
    assert set(await questions.during(20)) == {lost["hash"], kept["hash"]}
    assert len(handover_of(ada)._core.files) == 2
    (ada.laptop._profile / "blobs" / f"{lost['hash']}.data").unlink()
    assert await states(ada) == {kept["hash"]: "stalled"}


@in_town
async def test_a_value_keeps_a_file_unsent_after_its_message_has_expired(town, questions):
    ada, ben = await room_of_two(town, history={"hours": 1}, state={}, **town.new_room())
    questions.answer_with(None)
    expiring, lasting = await share(ada), await share(ada)
    await put(ada, "logo", lasting)
    await sleep(1)
    assert len(await states(ada)) == 2
    assert [await hold(ben, ada, one) for one in (expiring, lasting)] == ["dropped", "dropped"]
    town.skip_days(1)
    await sleep(10)
    assert list(await states(ada)) == [lasting["hash"]]
    assert [await hold(ben, ada, one) for one in (expiring, lasting)] == ["unknown", "dropped"]


@in_town
async def test_only_rooms_with_files_are_followed_and_only_until_they_are_left(town):
    ada = await founder(town)
    other = await ada.laptop.join(topic="other", history={"forever": True}, **town.new_room())
    file = await ada.laptop.call("blob.add", topic_id=other, data_b64="AAAA")
    followed = node_of(ada).room_files.rooms.handovers.rooms
    ((topic_id, work),) = followed.items()
    assert topic_id.hex() == other
    await ada.laptop.call("topic.leave", topic_id=other)
    assert (followed, work.scope.cancel_called) == ({}, True)
    await announce(ada, await ada.laptop.call("blob.add", data_b64="AAAA"))
    assert await states(ada) == {file["hash"]: "alone"}


async def is_asked_after_download(device, questions, file, peer):
    await sleep(1)
    with device.laptop._running():
        node_of(device).blobs.transfers.uploads.on_served(bytes.fromhex(file["hash"]), peer)
    await questions.during(0.1)
    return (peer, "keep") in [(one.peer, one.kind) for one in questions]


@in_town
async def test_a_download_brings_a_question_only_to_a_member_that_stays(town, questions):
    ada, ben = await pair(town)
    keeper = await keeper_of(town, ada)
    questions.answer_with(None)
    is_asked = partial(is_asked_after_download, ada, questions, await share(ada))
    peers = node_of(ben).endpoint_id, node_of(keeper).endpoint_id
    assert [await is_asked(one) for one in peers] == [True, False]
    assert not await may_leave(ada, ben)
    assert not await is_asked(peers[0])


@in_town
async def test_a_download_brings_no_question_to_a_peer_that_has_not_shown_the_key(town, questions):
    ada, _ = await room_of_two(town, **town.new_room())
    questions.answer_with(None)
    assert not await is_asked_after_download(ada, questions, await share(ada), bytes(32))


@in_town
async def test_a_file_whose_holder_is_removed_goes_to_another_member_unasked(town, questions):
    ada, ben, file = await with_spare(town)
    cem = await member(town, ada)
    questions.answer_with(None)
    await ada.call("group.remove", endpoint_id=ben.laptop.id)
    assert file["hash"] in await questions.during(1)
    assert {one.peer.hex() for one in questions} == {cem.laptop.id}
    assert not await is_asked_after_download(ada, questions, file, node_of(ben).endpoint_id)


@in_town
async def test_a_receipt_that_arrives_while_its_file_is_read_again_is_not_asked_for_twice(
    town, questions, monkeypatch
):
    ada, _ = await pair(town)
    questions.answer_with(Status.HELD, after_s=1)
    file, run = await share(ada), Mentions.run
    await sleep(0.5)

    async def slowly(self, action, *arguments):
        result = await run(self, action, *arguments)
        return await sleep(action == self.look, result)

    monkeypatch.setattr(Mentions, "run", slowly)
    await announce(ada, file)
    assert await questions.during(10) == []
    assert await is_sent(ada, 0)


# --- an index that fails -----------------------------------------------------------------------------------


@pytest.mark.parametrize("method", ["hashes", "look"])
@in_town
async def test_a_failing_index_is_read_again_after_a_pause(town, questions, monkeypatch, method):
    ada, _ = await pair(town)
    real, failures = getattr(Mentions, method), []
    questions.answer_with(None)
    file = await share(ada)
    await sleep(1)
    await ada.laptop.quit()

    def failing(*arguments):
        failures.append(town.now)
        if town.now < failures[0] + 2 * RETRY_S and len(failures) < 20:
            raise StorageError("the disk fails", operation="read")
        return real(*arguments)

    monkeypatch.setattr(Mentions, method, failing)
    await ada.laptop.start()
    assert file["hash"] in await questions.during(4 * RETRY_S)
    count = len(failures)
    await sleep(30)
    assert len(failures) == count < 20, "once it has been read, no try reads it again"


@in_town
async def test_while_a_room_cannot_be_read_any_file_added_there_may_be_named(town, monkeypatch):
    ada, ben = await pair(town)
    assert await opens(ben, await add(ada))
    other = await ada.laptop.join(topic="other", **town.new_room())
    await ada.laptop.call("blob.add", topic_id=other, data_b64="AAAA")
    assert await is_sent(ada)
    monkeypatch.setattr(Following, "catch_up", lambda *_: sleep(0, False))
    assert [await is_sent(one, 0) for one in (ada, ben)] == [False, True]
    assert not await may_leave(ada)
    await ben.call("blob.clear")
    await ben.laptop.call("blob.add", data_b64="AAAA")
    assert await may_leave(ben)


# --- relying on each other ---------------------------------------------------------------------------------


@table(
    "wishes, is_receipt_kept, is_recent",
    {
        "about another file": ([("other", True)], True, True),
        "of a member that stays": ([("file", False)], True, False),
        "of a member that leaves": ([("file", True)], False, False),
        "of one that leaves, and then stays": ([("file", True), ("file", False)], False, False),
    },
)
@in_town
async def test_a_receipt_that_crosses_a_question(town, questions, wishes, is_receipt_kept, is_recent):
    ada, ben = await pair(town)
    questions.answer_with(None)
    files = {"other": await share(ben)}
    await sleep(1)
    assert await opens(ada, files["other"])
    questions.answer_with(Status.HELD, after_s=1)
    files["file"] = await share(ada)
    await sleep(0.5)
    questions.answer_with(None)
    for name, is_leaving in wishes:
        assert await hold(ada, ben, files[name], is_leaving=is_leaving) == "held"
    await sleep(2)
    await ada.call("blob.remove", hash=files["other"]["hash"])
    assert (await is_sent(ada, 0), await may_leave(ada)) == (is_receipt_kept, is_recent)


@in_town
async def test_a_receipt_that_its_giver_has_taken_back_stays_void_after_a_power_cut(town, questions):
    with Power() as power:
        ada, ben, file = await with_spare(town)
        await sleep(5)
        questions.answer_with(None)
        assert await hold(ada, ben, file, is_leaving=True) == "held"
        await power.cut(ada.laptop)
        await ada.laptop.start()
        assert not await is_sent(ada, 0)


# --- leaving -----------------------------------------------------------------------------------------------


@in_town
async def test_a_leave_relies_on_a_recent_receipt_unless_its_giver_denies_it_or_goes_too(town, questions):
    ada, ben, _ = await with_spare(town)
    questions.answer_with(None, after_s=60)
    began = town.now
    assert await may_leave(ada)
    assert town.now - began < 1.5
    questions.answer_with(Status.UNKNOWN)
    assert await may_leave(ada)
    questions.answer_with(Status.HELD)
    assert not await may_leave(ada, ben)
    assert await may_leave(ada)
    questions.answer_with(Status.DROPPED)
    assert not await may_leave(ada)
    assert town.now - began < 3, "nobody else could take the file, so there is nothing to wait for"


@in_town
async def test_a_leave_waits_for_the_first_neighbour_and_hears_of_its_receipt_at_once(town, questions):
    ada, _ = await pair(town)
    questions.answer_with(None)
    await share(ada)
    await sleep(1)
    await restart(ada)
    questions.answer_with(Status.HELD)
    assert not topic_of(ada).join.neighbors
    assert await may_leave(ada)


@in_town
async def test_a_leave_gives_a_member_time_to_hear_of_an_old_file(town, questions):
    _, ben, _ = await with_spare(town)
    await sleep(10)
    questions.answer_with(Status.UNKNOWN)
    leaving = ensure_future(may_leave(ben))
    await sleep(1)
    questions.answer_with(Status.HELD)
    assert await leaving


@in_town
async def test_a_refused_leave_offers_spare_copies_until_its_time_is_up(town, questions, monkeypatch):
    monkeypatch.setattr(handover, "RECENT_MS", 30_000)
    ada, ben, file = await with_spare(town)
    retracted = await share(ada)
    assert await is_sent(ada)
    questions.answer_with(None)
    assert not await may_leave(ben)
    assert all(one.file.is_for_leave for one in questions[-2:])
    await announce(ada, file)
    await ada.call("topic.retract", message_id=retracted["id"])
    await sleep(1)
    assert set(await questions.during(20)) == {file["hash"]}
    await sleep(10)
    assert await questions.during(60) == []


@in_town
async def test_a_leave_waits_for_no_file_that_has_gone_from_its_path(town):
    ada = await founder(town)
    (path := town.new_folder() / "rose").write_bytes(b"a rose")
    await announce(ada, await ada.call("blob.add", path=str(path), copy=False))
    assert not await may_leave(ada)
    path.unlink()
    assert await may_leave(ada)


@in_town
async def test_one_named_file_among_others_is_a_last_copy(town):
    ada = await founder(town)
    topic, files = topic_of(ada), node_of(ada).room_files
    for make, is_last in ((add, False), (share, True)):
        await make(ada)
        await sleep(1)
        assert (
            await inside(ada, files.has_last_copy(topic.topic_id, Stores(topic.access, 0, 0, b""))) == is_last
        )


@in_town
async def test_a_leave_asks_the_keeper_again_and_takes_its_old_receipt_only_once_renewed(town, questions):
    ada = await founder(town)
    await keeper_of(town, ada)
    first, second = await share(ada), await share(ada)
    assert await is_sent(ada)
    await sleep(20)
    questions.clear()
    assert await may_leave(ada)
    assert len({one.file.hash for one in questions}) == 1
    town.skip_days(1)
    await sleep(20)
    questions.clear()
    assert await may_leave(ada)
    assert {one.file.hash.hex() for one in questions} == {first["hash"], second["hash"]}
