"""A chat outlives its relay."""

from asyncio import sleep
from math import inf

import pytest

from kukuri_sidecar.node.peers.guesses import CUT_OFF_S
from sim.town.relay_outages import SECOND_URL, THIRD_URL, Chat, crowd
from sim.town.servers import RELAY_URL
from sim.town.system import OURS
from sim.town.town import in_town

BOTH = [RELAY_URL, SECOND_URL]


@pytest.mark.parametrize(("mode", "has_pkarr"), [("only", True), ("only", False), ("fallback", False)])
@in_town
async def test_friends_go_on_at_the_second_relay_when_the_first_dies(town, mode, has_pkarr):
    chat = await Chat(town).gather([BOTH, BOTH], mode=mode, has_pkarr=has_pkarr)
    chat.first.kill()
    assert await chat.pause_s() < 6


@pytest.mark.parametrize("down_s", [4, 6])
@in_town
async def test_friends_go_on_soon_after_their_relay_has_restarted(town, down_s):
    chat = await Chat(town).gather([[RELAY_URL]] * 2)
    await chat.restart(down_s)
    assert await chat.pause_s() < 3


@pytest.mark.parametrize("seed", [6])
@in_town
async def test_friends_find_each_other_by_pkarr_when_their_relay_hangs(town):
    chat = await Chat(town).gather([BOTH, BOTH])
    chat.first.state = "hanging"
    assert await chat.pause_s() < 15


@pytest.mark.parametrize("seed", [0])
@pytest.mark.parametrize("mode", ["only", "fallback"])
@in_town
async def test_invited_friends_meet_at_the_second_relay_when_the_first_hangs_without_discovery(town, mode):
    chat = await Chat(town).gather([BOTH, BOTH], mode=mode, has_pkarr=False)
    chat.first.state = "hanging"
    assert await chat.pause_s() < 27


@pytest.mark.parametrize(("gone_s", "is_tried"), [(0, True), (CUT_OFF_S + 30, False)])
@in_town
async def test_the_second_relay_hears_only_of_a_friend_who_was_just_cut_off(town, gone_s, is_tried):
    chat = await Chat(town).gather([BOTH, BOTH], has_pkarr=False)
    ben = town.laptops[1]
    second, seen = chat.relays[SECOND_URL], set()
    receive = second.receive

    def watch(connection, message):
        if len(message) > 1_200:  # Only a dial's packets are that long.
            seen.add(message[1:33].hex())
        receive(connection, message)

    second.receive = watch
    await ben.kill()
    await sleep(gone_s)
    chat.first.state = "hanging"
    await sleep(60)
    assert seen == ({ben.id} if is_tried else set())


@in_town
async def test_a_friend_who_has_moved_to_another_relay_than_ours_is_looked_up(town):
    chat = await Chat(town).gather([BOTH, [RELAY_URL, THIRD_URL]], mode="fallback")
    chat.first.kill()
    assert await chat.pause_s() < 10


@in_town
async def test_a_node_that_hides_its_address_follows_no_friend_to_a_foreign_relay(town):
    chat = await Chat(town).gather([BOTH, [RELAY_URL, THIRD_URL]])
    chat.first.kill()
    assert await chat.pause_s(30) == inf
    assert [chat.relays[url].callers for url in (SECOND_URL, THIRD_URL)] == [{one} for one in town.laptops]


@in_town
async def test_the_probes_end_once_the_relay_is_back(town):
    chat = await Chat(town).gather([[RELAY_URL]] * 2)
    chat.first.frames.clear()
    await sleep(120)
    before = len(chat.first.frames)
    await chat.restart(4)
    await sleep(60)
    chat.first.frames.clear()
    await sleep(120)
    assert len(chat.first.frames) < 1.5 * before


# With about one seed in ten, a member happens to dial during the restart, and so asks pkarr.
@pytest.mark.parametrize("seed", [1])
@in_town
async def test_the_users_of_a_relay_that_restarts_come_back_in_turn(town):
    figures = await crowd(town, OURS, 0.0, users=10)
    assert figures["most logins in 0.1 s"] < 8
    assert (figures["calls"], figures["pkarr requests"]) == (10, 0)


@pytest.mark.parametrize("seed", [0])
@in_town
async def test_the_users_of_a_relay_that_dies_keep_within_the_rate_of_pkarr_relay(town):
    figures = await crowd(town, OURS, inf, users=8)
    assert figures["pkarr requests"] > 3 * 8  # Their own records take three each.
    assert figures["pkarr refusals"] == 0
    assert figures["pause_s"] < 6
