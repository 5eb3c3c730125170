"""An applicant is not left outside by a restart, a removed keeper or an old decline."""

import errno
import json
from asyncio import sleep
from itertools import pairwise

import pytest

from kits.account_kit import group, members, restart
from kits.door_kit import apply, decide, door, has, lists, start
from kukuri_sidecar.events import GroupChangedEvent, GroupJoinRequestEvent, PeerStateEvent
from kukuri_sidecar.node.storage import profile
from kukuri_sidecar.proto.group import holding
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.rooms.groups import applicant
from sim.town.town import in_town

DAY_S = 86_400


def saved(laptop):
    return list(laptop._profile.glob("*.requests"))


def core(laptop, topic):
    return laptop.sidecar.node.groups.open[bytes.fromhex(topic)].group


def through(member):
    return {"bootstrap": [f"{member.id}@{member.ip}:4433"]}


async def only_a_member_is_online(town):
    ada, ben, eve = await start(town), await start(town), await start(town)
    topic = await group(ada, "club", ben)
    link = await door(ada, topic)
    await sleep(1)
    await ada.quit()
    return ada, ben, eve, topic, link


async def replace_link(admin, topic):
    made = await admin.call("topic.invite", topic_id=topic, approval=True)
    await admin.call("group.withdraw", topic_id=topic, invitation_id=made["invitation_id"])
    return await door(admin, topic)


async def advice(laptop, topic):
    found = (await laptop.call("topic.diagnose", topic_id=topic, timeout_ms=0))["findings"][0]
    return found["code"], found["remedy"]


# --- a member holds the request ----------------------------------------------------------------------------


@pytest.mark.parametrize("options", [{}, {"storage_key": bytes(range(32))}], ids=["plain", "sealed"])
@in_town
async def test_a_request_outlives_a_kill_of_the_member_that_holds_it(town, options):
    ada, ben, eve, topic, link = await only_a_member_is_online(town)
    ben.options = options
    await restart(ben)
    await apply(eve, link, greeting="a secret greeting", **through(ben))
    await has(eve, topic, "request", "held")
    await ben.kill()
    await eve.quit()
    await ben.start()
    await ada.start()
    await lists(ada, topic, {eve: "a secret greeting"}, patience_s=20)
    assert b"a secret" not in saved(ben)[0].read_bytes()
    await ben.call("topic.leave", topic_id=topic)
    assert saved(ben) == []


@in_town
async def test_a_restored_member_gets_the_requests_from_the_others(town):
    ada, ben, eve, topic, link = await only_a_member_is_online(town)
    await apply(eve, link, **through(ben))
    await has(eve, topic, "request", "held")
    await eve.quit()
    made = await ben.call("profile.backup", path=str(path := town.new_folder() / "backup"), unencrypted=True)
    assert not made["damaged"]
    await ada.start()
    await lists(ada, topic, {eve: ""}, patience_s=20)
    await ben.kill()
    ben.wipe()
    restore(path, ben._profile, None, lambda *_: None)
    assert saved(ben) == []
    await ben.start()
    await sleep(20)
    assert saved(ben)


@in_town
async def test_a_member_with_a_full_disk_answers_busy_but_passes_the_request_on(town, monkeypatch):
    def write(path, *args, **options):
        if ben._profile in path.parents:
            raise OSError(errno.ENOSPC, "No space left on device")
        return write_private(path, *args, **options)

    ada, ben, eve, topic, link = await only_a_member_is_online(town)
    write_private = profile.write_private
    with monkeypatch.context() as patch:
        patch.setattr(profile, "write_private", write)
        await apply(eve, link, **through(ben))
        await has(eve, topic, "request", "busy")
        await eve.quit()
        await ada.start()
        await lists(ada, topic, {eve: ""}, patience_s=20)
        assert saved(ben) == []
    await sleep(30)
    assert saved(ben)
    assert not ben.sidecar.node.profile.troubles


# --- the applicant remembers that --------------------------------------------------------------------------


async def held_and_alone(town):
    ada, eve = await start(town), await start(town)
    topic = await group(ada, "club")
    link = await door(ada, topic)
    await apply(eve, link, greeting="one")
    await has(eve, topic, "request", "held")
    await sleep(6)
    other = await replace_link(ada, topic)
    await ada.quit()
    return ada, eve, topic, link, other


@pytest.mark.parametrize("stop", ["quit", "kill"])
@in_town
async def test_an_applicant_remembers_held_and_goes_on_asking(town, stop):
    ada, eve, topic, link, _ = await held_and_alone(town)
    await getattr(eve, stop)()
    await eve.start()
    found = await eve.call("topic.diagnose", topic_id=topic, timeout_ms=0)
    assert found["findings"][0]["code"] == "awaiting_approval"
    await apply(eve, link, greeting="one")
    await sleep(12)
    assert await members(eve, topic, "request") == "held"
    await ada.start()
    await has(eve, topic, "standing", "withdrawn", patience_s=40)


@pytest.mark.parametrize("change", ["greeting", "link"])
@in_town
async def test_held_does_not_outlive_the_request_that_it_was_for(town, change):
    _, eve, topic, link, other = await held_and_alone(town)
    await restart(eve)
    assert json.loads((eve._profile / "groups.json").read_text())["topics"][0]["group"]["held_ms"]
    assert await members(eve, topic, "request") == "held"
    await (apply(eve, link, greeting="two") if change == "greeting" else apply(eve, other, greeting="one"))
    assert await members(eve, topic, "request") == "unsent"
    await eve.kill()
    await eve.start()
    assert await members(eve, topic, "request") == "unsent"


# --- whom and how often it asks ----------------------------------------------------------------------------


@pytest.mark.parametrize(("answer", "away_s"), [("held", 0), ("held", 120), ("busy", 0), ("declined", 0)])
@in_town
async def test_a_keeper_that_is_removed_unawares_does_not_keep_an_applicant_to_itself(town, answer, away_s):
    ada = await town.laptop({"enable_dht": False}, router="none").start()  # She is gone before any search.
    ben, keeper, eve = [await town.laptop(router="none").start() for _ in range(3)]
    topic = await group(ada, "club", ben)
    await ada.call("group.set_role", topic_id=topic, endpoint_id=ben.id, role="admin")
    await apply(keeper, (await ada.call("topic.invite", topic_id=topic, role="keeper"))["invitation"])
    await has(keeper, topic, "standing", "active")
    await sleep(2)
    link = await door(ada, topic)
    await sleep(2)
    await ada.quit()
    await ben.call("peer.set", endpoint_id=keeper.id, blocked=True)
    await decide(ben, "remove", topic, keeper)
    if answer != "held":
        keeper.sidecar.node.groups.open[bytes.fromhex(topic)].requests.holder.answer = lambda _: answer
    if away_s:
        await ben.quit()
    await apply(eve, link)
    await has(eve, topic, *(("standing", answer) if answer == "declined" else ("request", answer)))
    if away_s:
        await sleep(away_s)
        await ben.start()
    await lists(ben, topic, {eve: ""}, patience_s=1_000 if away_s else 45)
    assert await members(keeper, topic, "standing") == "active"
    await decide(ben, "approve", topic, eve)
    await has(eve, topic, "standing", "active", patience_s=20)


@pytest.mark.parametrize("answer", ["declined", pytest.param("withdrawn", marks=pytest.mark.long), "held"])
@in_town
async def test_only_a_refused_applicants_pauses_grow_beyond_half_an_hour(town, monkeypatch, answer):
    speed = 30 if answer == "held" else 120  # A day takes too long.
    for name in ("LONGEST_PAUSE_S", "LONGEST_UNANSWERED_S", "LONGEST_REFUSED_S"):
        monkeypatch.setattr(applicant, name, getattr(applicant, name) / speed)
    ada, eve, calls = await start(town), await start(town), []
    topic = await group(ada, "club")
    await apply(eve, await door(ada, topic))
    await lists(ada, topic, {eve: ""})
    if answer == "declined":
        await decide(ada, "decline", topic, eve)
    elif answer == "withdrawn":
        await replace_link(ada, topic)

    def note(event):
        if isinstance(event, PeerStateEvent) and event.state == "connected":
            calls.append(town.now)

    ada.on_event = note
    await sleep(600 if answer == "held" else 3_000)
    longest_s = (1_800 if answer == "held" else DAY_S) / speed
    pauses = [later - earlier for earlier, later in pairwise(calls)]
    assert longest_s / 2 <= pauses[-1] <= max(pauses) <= longest_s + 15
    for cause in (lambda: eve.call("topic.join", topic_id=topic), lambda: restart(eve)):
        await sleep(13)
        calls.clear()
        await cause()
        await sleep(1)
        assert calls


@in_town
async def test_one_refusal_after_a_long_wait_does_not_silence_an_applicant(town, monkeypatch):
    monkeypatch.setattr(applicant, "LONGEST_PAUSE_S", 30.0)
    ada, eve = await start(town), await start(town)
    topic = await group(ada, "club")
    await apply(eve, await door(ada, topic))
    await sleep(400)
    with monkeypatch.context() as patch:
        patch.setattr(holding.Holder, "answer", lambda *_: "declined")
        await has(eve, topic, "standing", "declined", patience_s=50)
    await sleep(13)
    ada.events.clear()
    await sleep(70)
    assert [one for one in ada.events if isinstance(one, PeerStateEvent) and one.state == "connected"]


# --- declines ----------------------------------------------------------------------------------------------


@in_town
async def test_a_decline_ends_with_its_link_and_a_removal_does_not(town):
    ada, eve, max_ = [await start(town) for _ in range(3)]
    topic = await group(ada, "club", max_)
    await decide(ada, "remove", topic, max_)
    await has(max_, topic, "standing", "removed")
    for _ in range(2):
        link = await replace_link(ada, topic)
        for one in (eve, max_):
            await apply(one, link)
        await has(max_, topic, "standing", "declined")
        await lists(ada, topic, {eve: ""})
        assert await members(eve, topic, "standing") == "waiting"
        size = len(core(ada, topic).log.entries)
        for _ in range(2):
            await decide(ada, "decline", topic, eve)
            assert len(core(ada, topic).log.entries) == size + 1
        await apply(eve, link, greeting="please")
        await has(eve, topic, "standing", "declined")
        await lists(ada, topic, {})
    await apply(eve, await replace_link(ada, topic))
    await lists(ada, topic, {eve: ""})
    await decide(ada, "approve", topic, eve)
    await has(eve, topic, "standing", "active")


@in_town
async def test_a_decline_can_be_repeated_after_its_link_has_gone(town):
    ada, eve = await start(town), await start(town)
    topic = await group(ada, "club")
    await apply(eve, await door(ada, topic))
    await lists(ada, topic, {eve: ""})
    await decide(ada, "decline", topic, eve)
    await replace_link(ada, topic)
    records = len(core(ada, topic).log.entries)
    await decide(ada, "decline", topic, eve)
    assert len(core(ada, topic).log.entries) == records


# --- the date ----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("date_ms", [None, 0, (1 << 48) - 1])
@in_town
async def test_admins_get_the_date_that_the_applicant_claims(town, date_ms):
    ada, eve = await start(town), await start(town)
    topic = await group(ada, "club")
    link = await door(ada, topic)
    await ada.quit()
    eve.ahead_s = -DAY_S
    await apply(eve, link)
    if date_ms is None:
        with eve._running():
            date_ms = pytest.approx(core(eve, topic).wall_ms(), abs=1_000)
    else:
        core(eve, topic).keys.asked_ms = date_ms
    await ada.start()
    await lists(ada, topic, {eve: ""}, patience_s=45)
    (event,) = [one for one in ada.events if isinstance(one, GroupJoinRequestEvent)]
    (listed,) = await members(ada, topic, "join_requests")
    assert [event.join_requests[0].claimed_at_ms, listed["claimed_at_ms"]] == [date_ms, date_ms]


@in_town
async def test_a_removed_device_hears_of_the_refusal_and_is_not_sent_to_a_new_link(town):
    ada, eve, max_ = [await start(town) for _ in range(3)]
    topic = await group(ada, "club", max_)
    link, events = await door(ada, topic), []
    await decide(ada, "remove", topic, max_)
    await has(max_, topic, "standing", "removed")
    await apply(eve, link)
    await lists(ada, topic, {eve: ""})
    await decide(ada, "decline", topic, eve)
    max_.on_event = events.append
    for one in (eve, max_):
        await apply(one, link)
        await has(one, topic, "standing", "declined")
    assert [one.standing for one in events if isinstance(one, GroupChangedEvent)][-1] == "declined"
    for one, was_removed in ((eve, False), (max_, True)):
        code, remedy = await advice(one, topic)
        assert (code, "No link" in remedy) == ("join_declined", was_removed)
        assert ("only a personal invitation" in str(core(one, topic).standing_error())) == was_removed


@in_town
async def test_opening_a_withdrawn_link_does_not_silence_an_applicant_whose_request_is_held(
    town, monkeypatch
):
    for name in ("LONGEST_PAUSE_S", "LONGEST_UNANSWERED_S", "LONGEST_REFUSED_S"):  # A day takes too long.
        monkeypatch.setattr(applicant, name, getattr(applicant, name) / 120)
    ada, eve = await start(town), await start(town)
    old = await door(ada, topic := await group(ada, "club"))
    await apply(eve, await replace_link(ada, topic))
    await has(eve, topic, "request", "held")
    await apply(eve, old)
    await has(eve, topic, "standing", "withdrawn")
    await restart(eve)
    calls = []

    def note(event):
        if isinstance(event, PeerStateEvent) and event.state == "connected":
            calls.append(town.now)

    ada.on_event = note
    await sleep(400)
    assert max(later - earlier for earlier, later in pairwise([*calls, town.now])) <= 1_800 / 120 + 15
    await lists(ada, topic, {eve: ""})
    code, remedy = await advice(eve, topic)
    assert (code, "earlier" in remedy) == ("invitation_withdrawn", True)

    await apply(eve, await replace_link(ada, topic))
    await has(eve, topic, "request", "held")
    await replace_link(ada, topic)
    await has(eve, topic, "standing", "withdrawn")
    assert await advice(eve, topic) == ("invitation_withdrawn", "Ask an admin for a new invitation.")
