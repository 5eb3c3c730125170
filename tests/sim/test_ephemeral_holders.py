"""The copies of a node without a profile end with its process, so they count only for its like."""

from asyncio import sleep

import pytest

from kits.named_rows import table
from sim.family import founder, guest, send
from sim.leavers import WRITES, leaves, private_room, refusal, without_profile
from sim.safe_files import away, back, is_sent, opens, share, states
from sim.town.town import in_town


async def codes(device):
    found = (await device.call("topic.diagnose", timeout_ms=0))["findings"]
    return {one["code"]: one["peers"] for one in found}


async def visitor_of(town, ada, **options):
    visitor = await without_profile(town, **options)
    visitor.topic_id = await visitor.laptop.join(**await ada.laptop.invite(ada.topic_id))
    await sleep(5)
    return visitor


@pytest.mark.parametrize("what", WRITES)
@pytest.mark.parametrize("kind", ["group", "private", "public"])
@in_town
async def test_a_visitor_does_not_end_unsent(town, kind, what):
    if kind == "group":
        ben = await founder(town)
        ada = await guest(town, ben)
    else:
        ada, ben = await private_room(town, 2, **{"password": None} if kind == "public" else {})
    visitor = await visitor_of(town, ben)
    await away(ben)
    await sleep(10)
    assert "no_profile" not in await codes(ada)
    await WRITES[what](ada)
    assert not await is_sent(ada, 10)
    assert (await visitor.call("topic.sync"))["messages"] == (what == "message")
    assert (await codes(ada))["no_profile"] == [visitor.laptop.id]
    assert await refusal(ada) == ["unsent"]
    await back(ben)
    assert await is_sent(ada)
    assert "no_profile" not in await codes(ada)
    await leaves(ada)


@table(
    "author, holder, counts",
    {
        "both have a profile": ({}, {}, True),
        "only the holder has one": ({"ephemeral": True}, {}, True),
        "only the author has one": ({}, {"ephemeral": True}, False),
        "neither has one": ({"ephemeral": True}, {"ephemeral": True}, True),
        "the holder is in a test network": ({}, {"ephemeral": True, "test_network": True}, True),
        "the author is in a test network": ({"test_network": True}, {"ephemeral": True}, True),
    },
)
@in_town
async def test_whose_copies_count(town, author, holder, counts):
    ada = await without_profile(town, **{"ephemeral": False} | author)
    ada.topic_id = (await ada.laptop.call("group.create", name="family"))["topic_id"]
    ben = await visitor_of(town, ada, **{"ephemeral": False} | holder)
    assert await is_sent(ada, 5) == counts  # of the invitation
    file = await share(ada)
    assert await opens(ben, file)
    assert await is_sent(ada, 20) == counts
    assert list(await states(ada)) == ([] if counts else [file["hash"]])


@in_town
async def test_a_visitor_does_not_hear_of_a_removal_for_the_group(town):
    ada = await founder(town)
    eve = await guest(town, ada)
    await visitor_of(town, ada)
    await away(eve)
    await ada.call("group.remove", endpoint_id=eve.laptop.id)
    assert not await is_sent(ada, 20)
    assert "no_profile" in await codes(ada)


@in_town
async def test_a_visitor_does_not_take_over_a_leavers_entries(town):
    ada = await founder(town)
    ben, cem = await guest(town, ada), await guest(town, ada)
    await visitor_of(town, ada)
    await away(ada)
    await send(ben, {})
    await leaves(ben)
    await sleep(10)
    assert await refusal(cem) == ["unsent"]


@in_town
async def test_a_visitor_does_not_count_as_the_holder_of_a_file_that_it_has_added(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    visitor = await visitor_of(town, ada)
    await away(ada)
    await share(visitor)
    assert await is_sent(visitor)
    await away(visitor, ben)
    await sleep(3_700)
    await back(ben)
    assert await refusal(ben) == ["files"]
