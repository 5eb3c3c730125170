"""The order in which a cursor that is behind gives live and fetched messages, and resuming anywhere in it."""

from __future__ import annotations

import anyio
import pytest

from kukuri_sidecar.events import TopicEntryEvent
from kukuri_sidecar.rooms.history.ledger import LATE, SORTED
from kukuri_sidecar.rooms.history.queries.matching import Filter
from kukuri_sidecar.rooms.history.timeline import cursors
from kukuri_sidecar.rooms.history.timeline.position import Position
from kukuri_sidecar.wire.envelope import parse_envelope
from sim.keepers import Member, Village
from sim.nodes import TOPIC

pytestmark = pytest.mark.anyio


async def replay(member: Member, after: str, wanted: Filter | None = None) -> list[TopicEntryEvent]:
    topic, history, following = (
        member.topics.require(TOPIC),
        member.history.of(TOPIC),
        member.history.following,
    )
    number, _ = following.follow(topic, history, None, Position.parse(after), past=False, wanted=wanted)
    await anyio.sleep(1)
    following.unfollow(number)
    return [one for one in member.events if isinstance(one, TopicEntryEvent) and one.cursor == number]


def text_of(entries: list[TopicEntryEvent]) -> str:
    return b"".join(one.payload_b64 for one in entries).decode()


async def stored(village: Village, arrivals: str) -> Member:
    """Return a member that has got these letters, which are dated by the alphabet. Capitals were fetched."""
    author, member = await village.member(), await village.member()
    await author.enter()
    await member.enter()
    for letter in sorted(arrivals, key=str.lower):
        author.publish(letter.encode(), queue=True, ttl_s=None)
        await anyio.sleep(0.1)
    contents = {parse_envelope(row.content).payload.decode(): row.content for row in author.rows()}
    for letter in arrivals:
        content = contents[letter]
        member.history.of(TOPIC).record(content, parse_envelope(content), (SORTED | LATE) * letter.isupper())
    member.history.of(TOPIC).wake()
    await anyio.sleep(3)
    return member


@pytest.mark.parametrize("wanted", [None, Filter(folded=True)], ids=["plain", "folded"])
async def test_what_came_after_a_catch_up_is_replayed_after_it(
    village: Village, wanted: Filter | None
) -> None:
    said = [b"lunch at 12", b"who comes?", b"lunch at 1", b"I do"]
    author = await village.member()
    await author.enter()
    for payload in said[:2]:
        author.publish(payload, queue=True, ttl_s=None)
    await anyio.sleep(1)
    village.skip(hours=1)
    late = await village.member()
    await late.enter(author)
    await anyio.sleep(5)
    for payload in said[2:]:
        author.publish(payload)
    await anyio.sleep(1)
    assert [bool(row.flags & SORTED) for row in reversed(late.rows())] == [True, True, False, False]
    assert [one.payload_b64 for one in await replay(late, "0.0", wanted)] == said


@pytest.mark.parametrize(
    ("arrivals", "order"),
    [
        pytest.param("aCBdFEg", "aBCdEFg", id="two catch-ups"),
        pytest.param("DCeBAf", "ABCDef", id="live ones between the pages of one catch-up"),
        pytest.param("Za", "Za", id="the answer to a fast clock"),
        pytest.param("zaB", "zaB", id="a live one from a fast clock"),
        pytest.param("ZaB", "aBZ", id="a fetched one from a fast clock"),
    ],
)
async def test_a_replay_goes_on_from_each_of_its_positions(
    village: Village, arrivals: str, order: str
) -> None:
    member = await stored(village, arrivals)
    entries = await replay(member, "0.0")
    assert text_of(entries) == order
    for count, entry in enumerate(entries, 1):
        assert text_of(await replay(member, entry.position)) == order[count:]


@pytest.mark.parametrize("portion", [1, 2, 3, 4])
async def test_live_messages_wait_for_every_portion_before_them(
    village: Village, portion: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cursors, "SORTED_ROWS", portion)
    monkeypatch.setattr(cursors, "STEP_ROWS", 2)
    member = await stored(village, "ABCdeFGh")
    entries = await replay(member, "0.0")
    assert text_of(entries) == "ABCdeFGh"
    for count, entry in enumerate(entries, 1):
        assert text_of(await replay(member, entry.position)) == "ABCdeFGh"[count:]


async def test_the_positions_of_a_release_that_gave_all_live_ones_first_still_resume(
    village: Village,
) -> None:
    member = await stored(village, "aCBdFEg")
    rows = {parse_envelope(row.content).payload.decode(): row for row in member.rows()}
    start, end = rows["a"].arrival - 1, rows["g"].arrival
    # What 0.8.0 gave with a, d, g, B, C, E and F.
    positions = [f"{rows[letter].arrival}.{start}" for letter in "adg"]
    positions += [f"{end}.{start}.b{end}.{rows[letter].position.hex()}" for letter in "BCEF"]
    rests = [text_of(await replay(member, position)) for position in positions]
    assert rests == ["BCdEFg", "BCEFg", "BCEF", "CEF", "EF", "F", ""]
