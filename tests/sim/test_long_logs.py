"""A long log reaches a device on a slow line whole, whichever of the two sides takes care of that."""

from asyncio import sleep
from math import inf

import pytest

from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.proto.group.exchange import Exchange
from sim.town.long_logs import Club, slow, tell
from sim.town.system import OURS, released_program
from sim.town.town import in_town

DEVICES, REMOVALS = 100, 40  # With much less, no stream overtakes another.
LINE = slow(64)


async def falls_behind(
    town, *, is_new, role="member", sender=OURS, receiver=OURS, size=(DEVICES, REMOVALS), line=LINE
):
    club = await Club(town).found(sender)
    late = await (club.laptop(receiver) if is_new else club.bring(receiver, role))
    await late.quit()
    await club.grow(*size)
    late.router.set_line(line)
    await late.start()
    await (club.invite(late, role) if is_new else late.call("topic.join", topic_id=club.topic_id))
    return club, late


async def catches_up(club, late):
    assert await club.level(club.owner, late) < inf
    theirs, ours = [await one.call("group.members", topic_id=club.topic_id) for one in (club.owner, late)]
    assert ours["standing"] == "active"
    assert len(ours["people"]) == len(theirs["people"])


async def codes(club, laptop):
    result = await laptop.call("topic.diagnose", topic_id=club.topic_id, timeout_ms=0)
    return [one["code"] for one in result["findings"]]


async def a_member_and_then_a_newcomer_catch_up(town):
    club, late = await falls_behind(town, is_new=False)
    await catches_up(club, late)
    await late.quit()
    await catches_up(club, await club.invite(await club.laptop(line=LINE)))


@in_town
async def test_the_sender_alone_keeps_the_log_in_order(town, monkeypatch):
    monkeypatch.setattr(Exchange, "_ask_again", lambda *_: None, raising=False)
    await a_member_and_then_a_newcomer_catch_up(town)


@in_town
async def test_the_receiver_alone_gets_what_was_overtaken(town, monkeypatch):
    monkeypatch.setattr(Link, "keep_stream", lambda *_: None, raising=False)
    await a_member_and_then_a_newcomer_catch_up(town)


@pytest.mark.long
@pytest.mark.last_release
@pytest.mark.parametrize("is_new", [False, True])
@pytest.mark.parametrize(
    ("old", "role"),
    [("sender", "member"), ("receiver", "member"), ("sender", "keeper"), ("receiver", "keeper")],
)
@in_town
async def test_a_long_log_passes_between_us_and_the_last_release(town, old, role, is_new):
    sides = {old: released_program()}
    await catches_up(*await falls_behind(town, is_new=is_new, role=role, **sides))


@pytest.mark.parametrize(
    "old", [None, *(pytest.param(one, marks=pytest.mark.long) for one in ("keeper", "member"))]
)
@in_town
async def test_a_member_gets_a_long_log_from_a_keeper(town, old):
    programs = {old: released_program()} if old else {}
    club = await Club(town).found()
    keeper, late = [await club.bring(programs.get(role, OURS), role) for role in ("keeper", "member")]
    await late.quit()
    await club.grow(DEVICES, REMOVALS)
    assert await club.level(club.owner, keeper) < inf
    await club.owner.quit()
    late.router.set_line(LINE)
    await late.start()
    await late.call("topic.join", topic_id=club.topic_id)
    assert await club.level(keeper, late) < inf


@pytest.mark.parametrize("is_old", [False, pytest.param(True, marks=pytest.mark.long)])
@in_town
async def test_an_approved_applicant_stays_until_it_has_the_log(town, is_old):
    club = await Club(town).found()
    await club.grow(60, 20)
    link = await club.owner.call("topic.invite", topic_id=club.topic_id, approval=True)
    late = await club.laptop(released_program() if is_old else OURS, slow(32, 0.3))
    await late.call("topic.join", invitation=link["invitation"])
    await sleep(30)
    await club.owner.call("group.approve", topic_id=club.topic_id, endpoint_id=late.id)
    await catches_up(club, late)


@in_town
async def test_a_device_that_returns_is_not_its_former_person_while_the_log_arrives(town):
    club = await Club(town).found()
    late = await club.bring()
    former = (await late.call("group.wait", topic_id=club.topic_id))["person"]
    await club.grow(30, 0)
    assert await club.level(club.owner, late) < inf
    await late.call("topic.leave", topic_id=club.topic_id)
    await sleep(5)
    late.router.set_line(LINE)
    await club.invite(late)
    person = (await late.call("group.wait", topic_id=club.topic_id, timeout_ms=120_000))["person"]
    assert person not in (former, None)
    await catches_up(club, late)


@in_town
async def test_the_diagnosis_names_missing_records_even_after_their_sender_has_gone(town):
    club, late = await falls_behind(town, is_new=False, size=(40, 20), line=slow(20))
    await sleep(15)
    assert "log_incomplete" in await codes(club, late)
    assert "log_incomplete" not in await codes(club, club.owner)
    await club.owner.kill()
    assert await club.until(lambda: not club.membership(late).has_contact) < inf
    await sleep(120)
    assert "log_incomplete" in await codes(club, late)
    await club.owner.start()
    await club.owner.call("topic.join", topic_id=club.topic_id)
    await catches_up(club, late)
    assert "log_incomplete" not in await codes(club, late)


@pytest.mark.parametrize("number", [0, pytest.param(3, marks=pytest.mark.long)])
def test_connected_members_end_with_the_same_log(number):
    told, broken = tell(number)
    assert not broken, told
