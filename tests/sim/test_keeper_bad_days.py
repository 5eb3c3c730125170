"""A keeper whose disk is full, whose table is older or lost, or that has a wrong key."""

import json
import os
import shutil
from asyncio import sleep
from dataclasses import replace

import pytest

from e2e.groups import bring, invite, put, reads, say
from e2e.kept_files import fetch, kept, share
from kits.operator_kit import (
    FIXED_PORT,
    MEASURE_S,
    WAIT_S,
    app,
    copy_of,
    enrolled,
    files_of,
    findings,
    hurry,
    keys_of,
    lose_table,
    marks,
    meets,
    offer,
    open_keeper,
    rooms,
    rows,
    send,
    stored,
    unwritable,
)
from kits.sealing_kit import KEY, spellings
from kukuri_sidecar.assembly.servers import expiry
from kukuri_sidecar.assembly.servers.enrolled_marks import MARKS_FOLDER
from kukuri_sidecar.assembly.servers.enrolled_table import EnrolledTable
from kukuri_sidecar.assembly.servers.keeper_reasons import REASONS, UNCLAIMED
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.wire.enrolment import Request, Step, key_proof
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from sim.town.host import node
from sim.town.keeper import serve
from sim.town.system import full_disk
from sim.town.town import in_town

DAY_S = 2 * MEASURE_S
SMALL, LARGE = 1 << 18, 1 << 20
OVERSIZE = 140_000  # Files get half of a quota, so SMALL has no room for this.
EXPIRY = {"expire": 1, "lower": {"expire": 1}}


@pytest.fixture(autouse=True)
def short_days(monkeypatch):
    hurry(monkeypatch)
    monkeypatch.setattr(expiry, "DAY_S", DAY_S)


async def with_photo(host, served, size=600):
    """Return a new group, and a file of which the keeper has said that it is kept."""
    topic = await enrolled(host, served)
    photo = await share(host, topic, bytes(size))
    assert await kept(host, topic, photo) == "kept"
    return topic, photo


async def unclaimed(town, size=600, **options):
    """Return a stopped keeper that has lost its table, and a member of its group who is away."""
    ada = await app(town, served := await open_keeper(town, **options))
    topic, photo = await with_photo(ada, served, size)
    for one in (ada, served):
        await one.laptop.quit()
    lose_table(served)
    return served, ada, topic, photo


def sealed_files(served, topic):
    return [one for one in files_of(served, topic) if "sealed-files" in one.parts]


# --- a full disk -------------------------------------------------------------------------------------------


@pytest.mark.parametrize("total", [None, 1000_000])
@in_town
async def test_a_disk_that_reports_no_free_byte_stops_no_keeper(town, monkeypatch, total):
    ada = await app(town, served := await open_keeper(town, total=total))
    monkeypatch.setattr(shutil, "disk_usage", lambda path: (0, 0, 0))
    await sleep(MEASURE_S + 1)
    await served.laptop.quit()
    await enrolled(ada, served := await serve(served.laptop, enrol=True, total=total))
    assert served._keeper.figures().get("limit_bytes") == (total and 800_000)


@in_town
async def test_a_keeper_starts_on_a_full_disk_and_saves_its_quota_and_marks_later(town):
    ada = await app(town, served := await open_keeper(town, quota=SMALL))
    topic = await enrolled(ada, served)
    await served.laptop.quit()
    shutil.rmtree(served.laptop._profile / MARKS_FOLDER)
    with unwritable("table", "marks"), full_disk(served.laptop):
        await meets(ada, topic, served := await serve(served.laptop, enrol=True, quota=LARGE, **EXPIRY))
    await sleep(MEASURE_S + 1)
    assert (rows(served)[topic].quota_bytes, marks(served)) == (LARGE, {topic: "enrolled"})


@in_town
async def test_a_group_enrols_although_it_cannot_be_marked_yet(town):
    ada = await app(town, served := await open_keeper(town))
    with unwritable("marks"):
        topic = await enrolled(ada, served)
        assert (rows(served)[topic].state, marks(served)) == ("kept", {})
    await sleep(MEASURE_S + 1)
    assert marks(served) == {topic: "enrolled"}


@pytest.mark.parametrize("is_running", [True, False])
@in_town
async def test_a_group_is_deleted_and_stays_banned_although_the_table_cannot_be_written(town, is_running):
    ada = await app(town, served := await open_keeper(town))
    (topic, _), other = await with_photo(ada, served), await enrolled(ada, served)
    await (sleep(0) if is_running else served.laptop.quit())
    with unwritable("table"):
        with full_disk(served.laptop):
            assert rooms(served.laptop._profile, delete=topic)["deleted"]
            await sleep(5)
            assert files_of(served, topic) == {}
        await sleep(5)
        assert stored(served) == {other}
    await (served.laptop.kill() if is_running else sleep(0))
    served = await serve(served.laptop, enrol=True)
    await sleep(5)
    assert (await offer(ada, served, topic), rows(served)[topic].state) == (False, "deleted")


@in_town
async def test_a_group_expires_on_a_full_disk(town):
    served = await open_keeper(town)
    ada, ben = await app(town, served), await app(town, served)
    (topic, _), other = await with_photo(ada, served), await enrolled(ben, served)
    for one in (ada, served):
        await one.laptop.quit()
    with unwritable("table", "marks", while_=lambda: files_of(served, topic)):
        served = await serve(served.laptop, enrol=True, **EXPIRY)
        await meets(ben, other, served)
        assert files_of(served, topic)
        with full_disk(served.laptop):
            await sleep(DAY_S + 2 * MEASURE_S + 2)
        assert files_of(served, topic) == {}
    await sleep(MEASURE_S + 1)
    assert (set(rows(served)), set(marks(served)), stored(served)) == ({other},) * 3


# --- an older copy, or no table ----------------------------------------------------------------------------


@pytest.mark.parametrize("mishap", ["older copy", "lost table"])
@in_town
async def test_a_group_that_the_table_lacks_is_served_again_with_all_that_it_had(town, mishap):
    served = await open_keeper(town)
    ada, ben = await app(town, served), await app(town, served)
    await bring(ada, old := await enrolled(ada, served), ben)
    await served.laptop.quit()
    put_back = copy_of(served)
    await meets(ada, old, served := await serve(served.laptop, enrol=True))
    await bring(ada, new := await enrolled(ada, served), ben)
    await ben.laptop.quit()
    await say(ada, new, b"hello")
    assert await kept(ada, new, photo := await share(ada, new, b"a rose")) == "kept"
    for one in (ada, served):
        await one.laptop.quit()
    put_back() if mishap == "older copy" else lose_table(served)
    served = await serve(served.laptop)  # Without `--enrol`.
    assert (UNCLAIMED in served.said, new[:10] in served.said) == (True, True)
    await ben.laptop.start()
    for topic in (old, new):
        await meets(ben, topic, served)
    assert b"hello" in await ben.wait_messages(new, 2)
    assert await kept(ben, new, photo) == "kept"
    assert await fetch(ben, new, photo) == b"a rose"
    await served.laptop.quit()
    assert (set(rows(served, "kept")), (await serve(served.laptop)).said) == ({old, new}, "")


@in_town
async def test_older_databases_beside_the_logs_of_a_killed_keeper_fill_up_again(town):
    served = await open_keeper(town)
    ada, ben = await app(town, served), await app(town, served)
    topic, photo = await with_photo(ada, served)
    await served.laptop.quit()
    put_back, folder = copy_of(served), served.laptop._profile
    await meets(ada, topic, served := await serve(served.laptop, enrol=True))
    await bring(ada, topic, ben)
    await ben.laptop.quit()
    for number in range(20):
        await say(ada, topic, b"%d" % number * 500)
    await sleep(15)
    await share(ada, topic, b"a rose")
    await put(ada, topic, key=b"value")
    await sleep(0.3)
    logs = {one: one.read_bytes() for one in folder.glob("*-wal")}
    assert sum(map(bool, logs.values())) >= 2
    await served.laptop.kill()
    for path, content in logs.items():  # The town's kill closes the databases.
        path.write_bytes(content)
    put_back()
    await meets(ada, topic, served := await serve(served.laptop, enrol=True))
    await sleep(20)
    assert (await kept(ada, topic, photo), await findings(ada, topic)) == ("kept", [])
    await ada.laptop.quit()
    await ben.laptop.start()
    assert b"19" * 500 in await ben.wait_messages(topic, 22)


@in_town
async def test_nothing_touches_an_unclaimed_group_until_its_key_is_offered(town):
    served, ada, topic, photo = await unclaimed(town, 100_000)
    before, shared = files_of(served, topic), 110_000
    served = await serve(served.laptop, enrol=True, **EXPIRY, quota=1 << 16, files_bytes=shared)
    eve = await app(town, served)
    own = (await eve.call("group.create", name="own", keeper=False))["topic_id"]
    await served.give(await invite(eve, own, role="keeper"))
    assert await kept(eve, own, await share(eve, own, bytes(50_000))) == "kept"
    assert not await offer(eve, served, topic)
    await sleep(DAY_S + 2 * MEASURE_S + 2)
    assert (files_of(served, topic), rows(served)) == (before, {})
    figures = served._keeper.figures()
    assert (figures["used_bytes"] > 100_000, figures["refusals_total"]["wrong-key"]) == (True, 1)
    assert [one["used_ms"] for one in rooms(served.laptop._profile)["rooms"] if "used_ms" in one] == [None]
    await ada.laptop.start()
    await meets(ada, topic, served)
    assert (await kept(ada, topic, photo, 0), rows(served)[topic].quota_bytes) == ("kept", 256 << 20)


@in_town
async def test_a_removed_member_who_offers_an_unclaimed_group_first_does_no_harm(town):
    served = await open_keeper(town)
    ada, eve = await app(town, served), await app(town, served)
    topic, photo = await with_photo(ada, served)
    await bring(ada, topic, eve)
    access_key = keys_of(eve, topic).secret[32:]
    for one in (eve, served):  # The keeper's log still lists her.
        await one.laptop.quit()
    await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
    await ada.laptop.quit()
    lose_table(served)
    served = await serve(served.laptop, enrol=True)
    await eve.laptop.start()
    assert [await offer(eve, served, topic, key) for key in (bytes(32), access_key)] == [False, True]
    await sleep(WAIT_S + 5)
    await eve.laptop.quit()
    await ada.laptop.start()
    await meets(ada, topic, served)
    assert (await kept(ada, topic, photo, 0), await findings(ada, topic)) == ("kept", [])


@pytest.mark.parametrize("obstacle", ["no place", "full disk"])
@in_town
async def test_an_adoption_that_fails_erases_nothing_and_is_tried_again(town, obstacle):
    served, ada, topic, photo = await unclaimed(town)
    served.laptop.config |= {"limits": {"topics": 1}}
    served = await serve(served.laptop, topics=["lobby"] * (obstacle == "no place"))
    with unwritable("table", while_=lambda: obstacle == "full disk"):
        await ada.laptop.start()
        await sleep(20)
        assert (await findings(ada, topic), rows(served)) == (["keeper_refused"], {})
        await served.laptop.kill()
    assert len(sealed_files(served, topic)) == 1
    await meets(ada, topic, await serve(served.laptop), 300)
    assert await kept(ada, topic, photo, 0) == "kept"


@in_town
async def test_a_group_is_adopted_with_room_for_what_is_stored_whatever_its_mark_says(town):
    served, ada, topic, photo = await unclaimed(town, 100_000, quota=LARGE)
    (mark,) = (served.laptop._profile / MARKS_FOLDER).iterdir()
    mark.rename(mark.with_name(mark.name.replace(f".{LARGE}.", ".65536.")))  # 0.8.0 raises it unmarked.
    served = await serve(served.laptop)
    await ada.laptop.start()
    await meets(ada, topic, served)
    assert (await kept(ada, topic, photo, 0), len(sealed_files(served, topic))) == ("kept", 1)


@in_town
async def test_a_quota_that_was_raised_after_the_copy_stays(town):
    ada = await app(town, served := await open_keeper(town, quota=SMALL))
    topic = await enrolled(ada, served)
    await served.laptop.quit()
    put_back = copy_of(served)
    await meets(ada, topic, served := await serve(served.laptop, quota=LARGE))
    assert await kept(ada, topic, await share(ada, topic, bytes(OVERSIZE))) == "kept"
    for one in (ada, served):
        await one.laptop.quit()
    put_back()
    served = await serve(served.laptop)
    await sleep(5)
    assert (rows(served)[topic].quota_bytes, len(sealed_files(served, topic))) == (LARGE, 1)


@in_town
async def test_a_copy_in_which_a_group_was_still_waiting_does_not_erase_it(town, monkeypatch):
    ada, copies, add = await app(town, served := await open_keeper(town)), [], EnrolledTable.add

    def add_and_copy(*arguments):
        add(*arguments)
        copies.append(copy_of(served))

    monkeypatch.setattr(EnrolledTable, "add", add_and_copy)
    topic, _ = await with_photo(ada, served)
    for one in (ada, served):
        await one.laptop.quit()
    copies[0]()
    assert rows(served)[topic].state == "waiting"
    served.laptop.config |= {"limits": {"topics": 1}}
    before, served = files_of(served, topic), await serve(served.laptop, topics=["lobby"])
    await sleep(WAIT_S + 5)
    assert (files_of(served, topic), rows(served)) == (before, {})


@pytest.mark.parametrize("mishap", ["older copy", "lost table"])
@in_town
async def test_a_ban_outlasts(town, mishap):
    ada = await app(town, served := await open_keeper(town))
    (topic, _), other = await with_photo(ada, served), await enrolled(ada, served)
    await served.laptop.quit()
    put_back = copy_of(served)
    rooms(folder := served.laptop._profile, delete=topic)
    put_back() if mishap == "older copy" else lose_table(served)
    served = await serve(served.laptop, enrol=True)
    await meets(ada, other, served)
    assert not await offer(ada, served, topic)
    assert (stored(served), rooms(folder, banned=True)) == ({other}, {"banned": [{"topic_id": topic}]})


@pytest.mark.parametrize(("has_trace", "is_running"), [(True, True), (False, True), (True, False)])
@in_town
async def test_an_unclaimed_group_is_deleted(town, has_trace, is_running):
    served, _, topic, _ = await unclaimed(town)
    served = await serve(served.laptop)
    if not has_trace:  # The node holds a bounded number.
        served.laptop.sidecar.node.topics.traces.forget(TopicId.from_hex(topic), is_private=True)
    rooms(served.laptop._profile, delete=topic)
    if not is_running:
        await served.laptop.kill()
        served = await serve(served.laptop)
    await sleep(5)
    assert (files_of(served, topic), rows(served)[topic].state) == ({}, "deleted")


@pytest.mark.parametrize("copied", ["deleting", "deleted"])
@in_town
async def test_a_lifted_ban_does_not_come_back_with_a_copy(town, copied):
    ada = await app(town, served := await open_keeper(town))
    topic, folder = await enrolled(ada, served), served.laptop._profile
    await ada.laptop.quit()
    rooms(folder, delete=topic)
    await sleep(5 * (copied == "deleted"))
    await served.laptop.kill()
    put_back = copy_of(served)
    rooms(folder, allow=topic)
    served = await serve(served.laptop, enrol=True)
    await ada.laptop.start()
    await meets(ada, topic, served)
    assert await kept(ada, topic, photo := await share(ada, topic, b"a rose")) == "kept"
    for one in (ada, served):
        await one.laptop.quit()
    put_back()
    served = await serve(served.laptop)
    await sleep(5)
    assert (rooms(folder, banned=True), len(sealed_files(served, topic))) == ({"banned": []}, 1)
    await ada.laptop.start()
    assert await kept(ada, await meets(ada, topic, served), photo) == "kept"


@pytest.mark.parametrize("before", ["kept", "unclaimed", "banned", "expired"])
@in_town
async def test_a_copy_does_not_put_the_operators_room_under_a_quota_or_a_ban(town, before):
    served = await open_keeper(town, quota=SMALL)
    ada, ben = await app(town, served), await app(town, served)
    topic, _ = await enrolled(ada, served), await enrolled(ben, served)
    line = await invite(ada, topic, role="keeper")
    for one in (ada, served):
        await one.laptop.quit()
    put_back = copy_of(served)
    if before == "unclaimed":
        lose_table(served)
    elif before == "banned":
        rooms(served.laptop._profile, delete=topic)
    elif before == "expired":
        served = await serve(served.laptop, **EXPIRY)
        await sleep(DAY_S + 3 * MEASURE_S + 2)
        assert topic not in stored(served)
        await served.laptop.quit()
    served = await serve(served.laptop, line, files_bytes=LARGE)
    await ada.laptop.start()
    assert (
        await kept(ada, await meets(ada, topic, served), await share(ada, topic, bytes(OVERSIZE))) == "kept"
    )
    access_key = keys_of(ada, topic).secret[32:]
    for one in (ada, served):
        await one.laptop.quit()
    put_back()
    files, served = files_of(served, topic), await serve(served.laptop, enrol=True)  # Without the line.
    await sleep(5)
    assert not await offer(ben, served, topic, access_key)
    assert (files_of(served, topic), topic in rows(served)) == (files, False)


@in_town
async def test_the_marks_of_a_sealed_profile_hold_no_key_and_still_recognise_it(town):
    laptop = town.laptop(FIXED_PORT, router="none")
    laptop.options = {"storage_key": KEY}
    ada = await app(town, served := await serve(laptop, enrol=True))
    topic = await enrolled(ada, served)
    await laptop.quit()
    (mark,) = (laptop._profile / MARKS_FOLDER).iterdir()
    access_key = keys_of(ada, topic).secret[32:]
    secrets = (access_key, KEY, key_proof(access_key, bytes.fromhex(ada.endpoint_id)))
    assert not [form for one in secrets for form in spellings(one) if form[:8] in os.fsencode(mark.name)]
    assert mark.read_bytes() == b""
    lose_table(served)
    await meets(ada, topic, await serve(laptop))
    assert access_key not in (laptop._profile / "enrolled.sqlite").read_bytes()


# --- a wrong key -------------------------------------------------------------------------------------------


async def blocked(town):
    """Return a keeper that has lost its disk, and to which a removed member has given a wrong key first."""
    served = await open_keeper(town)
    ada, eve = await app(town, served), await app(town)
    await bring(ada, topic := await enrolled(ada, served), eve)
    await sleep(5)
    for one in (eve, served):
        await one.laptop.quit()
    await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
    await ada.laptop.quit()
    saved = eve.laptop._profile / "groups.json"
    served.laptop.wipe()
    served = await serve(served.laptop, enrol=True)
    await eve.laptop.start()
    real = keys_of(eve, topic).secret[32:]
    await eve.laptop.quit()
    saved.write_text(saved.read_text().replace(real.hex(), "07" * 32))
    eve.laptop.config |= {"keepers": [served.address]}
    await eve.laptop.start()
    await meets(eve, topic, served)
    await eve.laptop.quit()
    await ada.laptop.start()
    await sleep(10)
    return served, ada, topic


@pytest.mark.parametrize("way_out", ["invitation", "deletion"])
@in_town
async def test_a_wrong_key_is_told_to_the_members_and_the_operator_who_has_a_way_out(town, caplog, way_out):
    served, ada, topic = await blocked(town)
    assert await findings(ada, topic) == ["keeper_refused"]
    assert f"{REASONS['wrong-key']}: {topic[:10]}" in caplog.text
    assert await send(ada, served, Request(Step.CHECK, bytes.fromhex(topic)))  # without a proof
    assert not await offer(ada, served, topic, keys_of(ada, topic).secret[32:])
    assert rows(served)[topic].access_key == b"\7" * 32
    if way_out == "invitation":
        await served.give(await invite(ada, topic, role="keeper"))
    else:
        await served.laptop.quit()
        for option in ("delete", "allow"):
            rooms(served.laptop._profile, **{option: topic})
        served = await serve(served.laptop, enrol=True)
    await say(ada, await meets(ada, topic, served, 300), b"hello")
    assert await findings(ada, topic) == []
    await bring(ada, topic, ben := await app(town, served))
    await reads(ben, topic, b"hello")


@in_town
async def test_a_check_needs_the_callers_own_proof_or_none_and_no_wrong_one_harms(town):
    served = await open_keeper(town)
    ada, eve = await app(town, served), await app(town, served)
    topic = await enrolled(ada, served)
    key, group_id = keys_of(ada, topic).secret[32:], bytes.fromhex(topic)
    ours, hers = (key_proof(key, bytes.fromhex(one.endpoint_id)) for one in (ada, eve))
    checks = [(ada, hers), (ada, bytes(32)), (eve, hers), (eve, ours), (eve, b""), (ada, ours), (ada, b"")]
    answers = [await send(one, served, Request(Step.CHECK, group_id, proof=proof)) for one, proof in checks]
    assert answers == [False] * 5 + [True] * 2
    assert served._keeper.figures()["refusals_total"]["wrong-key"] == 3
    assert (rows(served)[topic].access_key, await findings(ada, topic)) == (key, [])


# --- what else decides to erase ----------------------------------------------------------------------------


@in_town
async def test_a_kept_group_that_cannot_be_joined_is_neither_erased_nor_expired(town):
    served = await open_keeper(town)
    ada, ben = await app(town, served), await app(town, served)
    topic, _ = await with_photo(ada, served)
    for one in (ada, served):
        await one.laptop.quit()
    served.laptop.config |= {"limits": {"topics": 1}}
    before, served = files_of(served, topic), await serve(served.laptop, topics=["lobby"], **EXPIRY)
    await ben.call("peer.connect", peer=served.address)
    await sleep(DAY_S + 2 * MEASURE_S + 2)
    assert (files_of(served, topic), rows(served)[topic].state) == (before, "kept")


@in_town
async def test_an_offer_that_runs_out_does_not_erase_what_has_become_the_operators_room(town):
    served = await open_keeper(town)
    ada, eve = await app(town), await app(town, served)
    topic = (await ada.call("group.create", name="own"))["topic_id"]
    assert await offer(eve, served, topic)
    await served.give(await invite(ada, topic, role="keeper"))
    await sleep(WAIT_S + 5)
    assert (served.topic_ids, topic in stored(served)) == ([topic], True)


@pytest.mark.parametrize("news", ["a visit", "a hand-over", "a hand-over under way"])
@in_town
async def test_news_while_the_count_is_saved_stops_an_expiry(town, monkeypatch, news):
    served = await open_keeper(town, expire=1)
    ada, ben = await app(town, served), await app(town, served)
    topic, _ = await enrolled(ada, served), await enrolled(ben, served)
    await ada.laptop.quit()
    desk, group_id, has_come = served._keeper._enrolled, TopicId.from_hex(topic), []
    is_due = expiry.Expiry.is_due

    def is_due_after_news(self, row):
        if is_due(self, desk.rows.get(group_id, row)) and not has_come:
            has_come.append(news)
            if news == "a visit":
                self.called(EndpointId.from_hex(ada.endpoint_id))
            elif news == "a hand-over":
                desk._forget(group_id)
            else:
                desk._changing.add(group_id)
        return is_due(self, row)

    desk.rows[group_id] = desk.rows.pop(group_id)  # Its turn comes after that of Ben's group.
    monkeypatch.setattr(expiry.Expiry, "is_due", is_due_after_news)
    await sleep(DAY_S + 2 * MEASURE_S + 2)
    assert (has_come, topic in stored(served)) == ([news], True)
    assert news != "a hand-over under way" or desk.rows[group_id].state == "kept"


@in_town
async def test_rooms_deletes_no_room_that_is_in_the_file_or_that_a_running_keeper_has(town):
    ada, served = await app(town), await open_keeper(town)
    topic = (await ada.call("group.create", name="own"))["topic_id"]
    await served.give(await invite(ada, topic, role="keeper"))
    assert rooms(served.laptop._profile, delete=topic) == 3
    await served.laptop.quit()
    with pytest.raises(UnusableInput, match="remove line 1"):
        rooms(served.laptop._profile, delete=topic, invitations=str(served.file))
    assert (stored(served), marks(served)) == ({topic}, {})


@in_town
async def test_a_deletion_waits_for_a_change_that_is_under_way(town):
    ada = await app(town, served := await open_keeper(town))
    topic = await enrolled(ada, served)
    with served._keeper._enrolled._change(TopicId.from_hex(topic)):
        rooms(served.laptop._profile, delete=topic)
        await sleep(5)
        assert stored(served) == {topic}
    await sleep(5)
    assert stored(served) == set()


async def counter_of(town):
    """Return a keeper's count of days, by which Ada's group is due while Ben stays connected."""
    served = await open_keeper(town)
    ada, ben = await app(town, served), await app(town, served)
    topic, _ = await enrolled(ada, served), await enrolled(ben, served)
    await ada.laptop.quit()
    await sleep(MEASURE_S + 1)
    town.skip_days(1)
    desk = served._keeper._enrolled

    async def count(*steps_s):
        counter = expiry.Expiry(desk._node, desk.rows, 1, desk._table, desk._call)
        with served.laptop._running():
            for passed_s in steps_s:
                await counter.count(passed_s)
        return counter

    return served, count, desk.rows[TopicId.from_hex(topic)]


@in_town
async def test_only_a_kept_group_expires(town):
    _, count, row = await counter_of(town)
    counter, states = await count(0, DAY_S), ("kept", "waiting", "deleting")
    assert [counter.is_due(replace(row, state=one)) for one in states] == [True, False, False]


@in_town
async def test_a_caller_who_names_a_group_may_be_a_member_whom_its_log_lacks(town):
    _, count, row = await counter_of(town)
    (counter := await count(0, DAY_S)).called(EndpointId(bytes(32)))
    assert counter.is_due(row)
    counter.called(EndpointId(bytes(32)), row.group_id)
    assert not counter.is_due(row)


@in_town
async def test_the_count_of_a_group_that_is_not_served_starts_again_with_the_keeper(town, monkeypatch):
    monkeypatch.setattr(expiry, "SAVE_S", 1)
    served, count, row = await counter_of(town)
    await count(0, DAY_S)
    assert (await count(0)).is_due(row)
    with served.laptop._running():
        await served.laptop.sidecar.node.topics.leave(row.group_id, forget=False)
    assert not (await count(0)).is_due(row)


@in_town
async def test_deleting_a_room_leaves_what_the_host_holds_and_the_limits_of_other_rooms(town):
    async with node(town, data_dir=(folder := town.new_folder())) as ada:
        topic, other = [await ada.laptop.join(topic=name, history={}, remember=False) for name in "ab"]
        photo = await share(ada, topic, b"a rose")
    rooms(folder, delete=topic)
    traces = json.loads((folder / "topic-traces.json").read_text())["traces"]
    assert [one["topic_id"] for one in traces] == [other]
    assert (folder / "blobs" / f"{photo['hash']}.json").exists()


@in_town
async def test_an_expiry_that_a_member_comes_too_late_for_does_not_take_the_keeper_out(town):
    ada = await app(town, served := await open_keeper(town, expire=1))
    topic = await enrolled(ada, served)
    (row := served._keeper._enrolled.rows[TopicId.from_hex(topic)]).state = "expired"
    await sleep(MEASURE_S + 1)
    assert served._keeper._enrolled.rows.get(row.group_id) is not row
    assert (await ada.call("group.members", topic_id=topic))["keepers"] == [served.endpoint_id]
    await meets(ada, topic, served)
