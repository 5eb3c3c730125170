"""Adapting to a slow line does not hold back messages that are late for another reason."""

from asyncio import sleep
from dataclasses import replace

import pytest

from kits.cases import slow
from sim.town.bad_lines import Friends
from sim.town.internet import Line
from sim.town.stories import WAYS
from sim.town.town import run

CLEAN = Line(8_000, 8_000, round_trip_s=0.2)
LATER = {"repairs": replace(CLEAN, loss=0.05), "a queue of others": replace(CLEAN, round_trip_s=0.7)}


async def burst_s(town, line, is_group, is_adaptive):
    config = WAYS["defaults"] | {
        "bandwidth": {"adaptive": is_adaptive},
        "gossip": {"max_message_bytes": 16_384},
    }
    _, ben = town.laptop(config, router="open"), town.laptop(config, line=CLEAN)
    friends = await Friends(town).gather(is_group=is_group)
    await sleep(15)
    assert (await ben.call("peer.list", state="connected"))["peers"][0]["path"] == "direct"
    ben.router.set_line(line)
    began = town.now
    for _ in range(150):
        await ben.say(friends.topic_id, payload := town.rng.randbytes(10_000), if_busy="wait")
    await friends.all_hear(ben, payload)
    await friends.judge()
    return town.now - began


@pytest.mark.long
@pytest.mark.parametrize("is_group", [True, *slow(False)])
@pytest.mark.parametrize("cause", LATER)
def test_a_burst_takes_little_longer_than_without_adapting(cause, is_group):
    adapting_s, plain_s = (run(burst_s, 0, LATER[cause], is_group, is_on) for is_on in (True, False))
    assert adapting_s <= 1.5 * plain_s
