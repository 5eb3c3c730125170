"""Messages that are published without a neighbour, in a topic with history."""

import anyio
import pytest
from msgspec.structs import replace

from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.events import TopicPublishedEvent
from kukuri_sidecar.wire.envelope import OVERHEAD_BYTES
from sim.keepers import DAY, Member, Village
from sim.nodes import TOPIC, until

pytestmark = pytest.mark.anyio


def write(member: Member, payload: bytes, ttl_s: float | None = None, *, keep: bool = True) -> None:
    member.topics.publish(
        TOPIC, payload, neighbors_only=False, queue=True, queue_ttl_s=ttl_s, confirm=False, keep=keep
    )


def states(member: Member) -> list[str]:
    return [event.state for event in member.events if isinstance(event, TopicPublishedEvent)]


@pytest.mark.parametrize("wait_s", [10, 600])
async def test_more_than_64_wait_longer_than_90_s_and_are_acked(village: Village, wait_s: int) -> None:
    author, said = await village.member(), [b"%d" % number for number in range(200)]
    await author.enter()
    for payload in said:
        write(author, payload)
    assert author.kept == said
    await anyio.sleep(wait_s)
    reader = await village.member()
    await reader.enter(author)
    await anyio.sleep(10)
    assert (reader.kept, sorted(reader.received), states(author)) == (said, sorted(said), ["acked"] * 200)


async def test_a_member_without_history_leaves_an_old_one_stored(village: Village) -> None:
    author, reader = await village.member(), await village.member()
    await author.enter()
    write(author, b"old")
    await anyio.sleep(600)
    write(author, b"fresh")
    await reader.enter(author, limits=None)
    await anyio.sleep(40)
    assert (reader.received, states(author)) == ([b"fresh"], ["acked", "stored"])


async def test_an_explicit_time_to_live_and_live_only_messages_are_not_stored(village: Village) -> None:
    author = await village.member()
    await author.enter()
    write(author, b"hurry", ttl_s=5)
    write(author, b"cursor", keep=False)
    await anyio.sleep(31)
    assert (author.kept, states(author)) == ([], ["expired"] * 2)


@pytest.mark.parametrize("limit", [{"max_messages": 3}, {"max_bytes": 3 * (OVERHEAD_BYTES + 1)}])
async def test_a_history_full_of_unsent_messages_refuses_the_next(village: Village, limit: dict) -> None:
    author = await village.member()
    await author.enter(limits=replace(DAY, **limit))
    for payload in (b"1", b"2", b"3"):
        write(author, payload)
    with pytest.raises(LimitReached, match=f"raise history.{next(iter(limit))}"):
        write(author, b"4")
    assert author.kept == [b"1", b"2", b"3"]


@pytest.mark.parametrize(("forget", "state"), [(False, "stored"), (True, "failed")])
async def test_leaving_says_whether_they_are_kept(village: Village, forget: bool, state: str) -> None:
    author = await village.member()
    await author.enter()
    write(author, b"note")
    await author.topics.leave(TOPIC, forget=forget)
    assert states(author) == [state]


@pytest.mark.parametrize("restarts", [False, True])
async def test_its_author_is_told_when_it_expires_unread(village: Village, tmp_path, restarts: bool) -> None:
    author, reader = await village.member(9, tmp_path), await village.member()
    await author.enter()
    write(author, b"read")
    await anyio.sleep(200)
    await reader.enter(author)
    await until(lambda: states(author) == ["acked"])
    await reader.topics.leave(TOPIC)
    await anyio.sleep(5)
    write(author, b"unread")
    await anyio.sleep(2)
    if restarts:
        await author.kill()
        author = await village.member(9, tmp_path)
        await author.enter()
    author.events.clear()
    village.skip(hours=25)
    author.history.open[TOPIC]._ahead_s = lambda: [0]
    await anyio.sleep(70)
    assert states(author) == ["expired"]
