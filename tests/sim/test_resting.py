"""Quiet groups only listen in the DHT, and their members still meet. `make town` runs more stories."""

from asyncio import sleep

import pytest

from kits.cases import slow
from kukuri_sidecar.node.rendezvous import roster
from kukuri_sidecar.node.rendezvous.resting import AWAKE_S, FEW_DEVICES, WAKES_BURST
from sim.town import quiet
from sim.town.stories import WAYS
from sim.town.system import OURS, released_program
from sim.town.town import in_town

long = pytest.mark.long


async def wait_alone(town, laptop, days, for_s=AWAKE_S + 30):
    for one in reversed(town.laptops):
        if one.sidecar:
            await one.quit()
    await sleep(quiet.FORGOTTEN_S)
    town.skip_days(days)
    await laptop.start()
    await sleep(for_s)


@pytest.mark.parametrize(
    "number", [2, *(pytest.param(one, marks=long) for one in (0, 1)), *slow(*range(3, 11))]
)
def test_a_quiet_story_keeps_its_time(number):
    story = quiet.tell(number)
    assert not story.late, str(story)


@pytest.mark.parametrize("is_resting", [True, pytest.param(False, marks=long)])
@in_town
async def test_a_recovery_key_finds_a_lone_member_without_the_pkarr_relay(town, monkeypatch, is_resting):
    owner, heir = (
        town.laptop(),
        town.laptop(WAYS["no pkarr"], program=OURS if is_resting else released_program()),
    )
    topic_id = await quiet.found(town, owner)
    recovery = (await owner.call("group.export", topic_id=topic_id))["recovery"]
    await quiet.admit(town, topic_id, owner, ben := town.laptop())
    for one in (owner, ben):
        await one.quit()
    speed = 6 if is_resting else 1
    monkeypatch.setattr(roster, "LISTEN_S", roster.LISTEN_S / speed)
    town.set_time(4.9 if is_resting else 4.5)
    town.skip_days(2 if is_resting else 0)
    await ben.start()
    if is_resting:
        await sleep(AWAKE_S + 30)
        # The DHT forgets the roster that he has written, which would otherwise take hours.
        town.dht._wide = town.dht._wide.copy(lambda: town.now)
    else:
        await sleep(2.6 * 3600)  # By then, the roster that he has written is under a key that has ended.
    assert await quiet.rests(ben) == is_resting
    await heir.start()
    await heir.join(invitation=recovery)
    most_s = quiet.BY_ROSTER_S / speed
    assert await quiet.meet(town, topic_id, ben, heir, most_s) < most_s


@long
@pytest.mark.parametrize(
    ("config", "others", "days", "rests"),
    [
        ({}, 1, 0.95, False),
        ({}, FEW_DEVICES, 1, True),
        ({}, FEW_DEVICES + 1, 1, False),
        ({"rendezvous": {"schemes": ["announce", "provider"], "pkarr": True}}, 1, 2, False),
        (WAYS["no relay"], 1, 2, False),
        (WAYS["no pkarr"], 1, 2, False),
    ],
)
@in_town
async def test_which_groups_rest(town, config, others, days, rests):
    ada, *friends = [town.laptop(config) for _ in range(1 + others)]
    await quiet.found(town, ada, *friends)
    await wait_alone(town, ada, days)
    assert await quiet.rests(ada) == rests


@long
@pytest.mark.parametrize("event", ["invitation", "sleep", "move", "pkarr fails"])
@in_town
async def test_a_resting_group_announces_nothing_until_it_wakes(town, event):
    topic_id = await quiet.found(town, ada := town.laptop())
    await wait_alone(town, ada, 2)
    counters = ada.sidecar.node.rendezvous.tried(bytes.fromhex(topic_id))["announce"]
    announces = counters.announces
    await sleep(1_500)
    assert counters.announces == announces
    if event == "invitation":
        await ada.invite(topic_id)
    elif event == "sleep":
        ada.sleep()
        await sleep(60)
        ada.wake()
    elif event == "move":
        ada.move()
    else:
        town.pkarr.fails_for = {ada}
    await sleep(AWAKE_S + 20 if event == "pkarr fails" else 30)
    assert counters.announces > announces
    assert not await quiet.rests(ada)


@long
@in_town
async def test_addresses_that_stay_silent_do_not_keep_a_group_awake(town):
    topic_id = await quiet.found(town, ada := town.laptop(), ben := town.laptop(WAYS["no relay"]))
    await wait_alone(town, ada, 2)
    town.internet.cut_off, woke = {ada.router}, []
    for _ in range(WAKES_BURST + 1):
        ben.move()
        await ben.start()
        await sleep(10)
        await ben.quit()
        await sleep(quiet.BY_POLL_S)
        woke.append(not await quiet.rests(ada))
        searches = (await ada.call("topic.diagnose", topic_id=topic_id, timeout_ms=1))["searches"]
        assert searches[0]["announced"]
        await sleep(AWAKE_S)
    assert woke == [True] * WAKES_BURST + [False]
    meeting, node = OURS.module("assembly.diagnostics.topic_meeting"), ada.sidecar.node
    with ada._running():
        searches = meeting.searches_of(node, node.topics.find(bytes.fromhex(topic_id)))
    assert [(one.announced, one.is_resting) for one in searches] == [(False, True), (True, False)]


@long
@pytest.mark.parametrize(
    ("case", "most_h"),
    [("days", 6), ("hours", 1.75), ("chosen", 0.5), ("no relay", 0.5), ("room", 0.5)],
)
@in_town
async def test_the_pause_grows_with_the_absence_of_a_friend_who_will_call(town, case, most_h):
    ada = town.laptop({"connect": {"backoff_max_ms": 1_800_000}} if case == "chosen" else {})
    await quiet.found(town, ada, ben := town.laptop(WAYS.get(case)))
    if case == "room":
        await ben.join(**await ada.invite(await ada.join(**town.new_room())))
        await sleep(5)
    await wait_alone(town, ada, 0.5 if case == "hours" else 3, 180)
    with ada._running():
        pause_s = ada.sidecar.node.peers.retry_at(bytes.fromhex(ben.id)) - town.loop.time()
    assert 0.35 * most_h < pause_s / 3600 <= most_h
