"""Both releases share a signed topic with us: as before up to their 50 a second, and unharmed above that."""

import anyio
import pytest

from e2e.hosts import new_topic, peer_info, topic_info, until
from e2e.signed_calls import collect, events, gather, hears, numbered, outcomes, stream
from e2e.test_topic_history import kept
from peers import released
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.long]

each_release = pytest.mark.parametrize("commit", released.WITHOUT_ROOMS, ids=lambda commit: commit[:7])


@each_release
async def test_signed_messages_pass_both_ways_at_40_a_second(commit: str) -> None:
    topic, said = new_topic(), numbered(120, 256)
    async with released.node(commit=commit) as old, node() as ours:
        await gather(topic, old, ours)
        for author, listener in ((ours, old), (old, ours)):
            await stream(author, topic, said, 40, confirm=True)
            assert await outcomes(author, topic, len(said)) == ["acked"] * len(said)
            await hears(listener, topic, said)
        for host, other in ((ours, old), (old, ours)):
            assert (await peer_info(host, other.endpoint_id))["faults"] == {}
            assert (await topic_info(host, topic))["invalid"] == 0


@each_release
async def test_a_release_hears_messages_that_are_not_kept(commit: str) -> None:
    topic, said = new_topic(), numbered(20)
    async with released.node(commit=commit) as old, node() as ours:
        await gather(topic, old, ours)
        for index, payload in enumerate(said):
            await ours.publish(topic, payload, keep=index % 2 == 0)
        assert sorted(await old.wait_messages(topic, len(said))) == sorted(said)


@pytest.mark.parametrize("who_is_late", ["ours", "released"])
async def test_history_passes_both_ways(who_is_late: str) -> None:
    topic, said = new_topic(), numbered(40, 256)
    async with released.node(commit=released.SECOND) as old, node() as ours, node() as author:
        keeper, late = (old, ours) if who_is_late == "ours" else (ours, old)
        await gather(topic, keeper, author, history={})
        await stream(author, topic, said, 40)
        await hears(keeper, topic, said)
        await author.call("topic.leave", topic_id=topic)
        await gather(topic, keeper, late, history={})
        assert all(event["late"] for event in await collect(late, "topic.message", topic, len(said)))
        assert await kept(late, topic) == said
        assert sorted(late.messages(topic)) == sorted(said)
        for host, other in ((ours, old), (old, ours)):
            assert (await peer_info(host, other.endpoint_id))["faults"] == {}


@each_release
async def test_1000_a_second_get_us_no_ban_and_reach_who_joined_through_a_release(commit: str) -> None:
    topic, said = new_topic(), numbered(15_000, 256)
    async with released.node(commit=commit) as old, node() as author, node() as newcomer:
        await gather(topic, old, author)
        await newcomer.join(topic, old.address, mode="signed")
        await newcomer.wait("topic.neighbor_up", topic_id=topic)
        await stream(author, topic, said, 1000, if_busy="wait")
        await hears(newcomer, topic, said)

        async def is_heard_again() -> bool:
            await author.publish(topic, b"calm")
            await anyio.sleep(0.5)
            return b"calm" in old.messages(topic)

        await until(is_heard_again, "message at the release after the flood")
        assert events(old, "topic.neighbor_down", topic) == []
        for host, other in ((old, author), (old, newcomer), (author, old), (newcomer, old)):
            assert (await peer_info(host, other.endpoint_id))["state"] == "connected"
