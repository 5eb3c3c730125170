"""Sidecars up to 0.2.0 ignore our frame of settings, and we name what their offers show of theirs.

Later ones read our version from that frame.
"""

import pytest

from e2e.hosts import are_neighbors, meet, new_topic, peer_info
from e2e.mistakes import ROOM, diagnosis, first, join
from kukuri_sidecar import __version__
from peers import released
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.long]


async def is_unharmed(new, old, topic):
    await new.publish(topic, b"after the settings")
    await old.wait_messages(topic, 1)
    assert (await peer_info(old, new.endpoint_id))["faults"] == {}
    assert not [one for one in old.events if one["type"] in ("topic.invalid", "topic.neighbor_down")]


async def test_a_neighbour_of_0_2_0():
    async with node() as new, released.node(commit=released.FOURTH) as old:
        topics = []
        for ours, theirs in (({}, {}), ({"state": None}, {}), ({}, {"state": None})):
            await join(old, key_hex=(key := new_topic()), **(ROOM | theirs))
            topics.append(await join(new, key_hex=key, bootstrap=[old.address], **(ROOM | ours)))
            await are_neighbors(topics[-1], new, old)
        same, we_lack, they_lack = topics
        await new.wait("topic.mismatch", topic_id=we_lack, setting="state", own=True)
        assert await first(new, we_lack) == await first(new, they_lack) == "state_off"
        told = await diagnosis(new, same)
        assert [one["code"] for one in told["findings"]] == ["version_differs"]
        assert told["neighbors"][0]["version"] == "0.2.0 or older"
        await is_unharmed(new, old, same)


@pytest.mark.parametrize(
    "commit", released.ALL[released.ALL.index(released.FIFTH) :], ids=lambda commit: commit[:7]
)
async def test_a_release_and_we_name_each_others_version(commit):
    async with node() as new, released.node(commit=commit) as old:
        await meet(topic := new_topic(), new, old, **ROOM)
        theirs = old.info["version"]
        for host, own, other in ((old, theirs, __version__), (new, __version__, theirs)):
            told = await diagnosis(host, topic)
            assert [one["version"] for one in told["neighbors"]] == [other]
            (finding,) = told["findings"]
            assert finding["code"] == "version_differs"
            assert f"runs version {other} of the sidecar, and this device runs {own}." in finding["message"]


@pytest.mark.slow
@pytest.mark.parametrize("commit", released.WITHOUT_GROUPS)
async def test_earlier_releases(commit):
    async with node() as new, released.node(commit=commit) as old:
        await meet(topic := new_topic(), new, old, mode="signed")
        await new.join(topic, state={})
        assert await first(new, topic) == "state_off"
        await is_unharmed(new, old, topic)
