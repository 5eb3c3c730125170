"""Honest members exchange history on the virtual clock."""

from pathlib import Path

import anyio
import pytest
from msgspec.structs import replace

from kukuri_sidecar.events import TopicSyncedEvent
from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.proto.history.exchange import REFRESH_S, RETRY_S, SILENCE_S, HistoryExchange
from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.rooms.replication.stream import TopicLines
from kukuri_sidecar.wire.envelope import parse_envelope, seal
from kukuri_sidecar.wire.gossip_messages import Gossip
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.ids import TopicId
from rooms.history.test_writing_alone import write
from sim.keepers import DAY, Member, Village
from sim.nodes import TOPIC, until

pytestmark = pytest.mark.anyio

FOREVER = HistoryLimits.forever()


def synced(member: Member) -> list[tuple[bool, bool]]:
    return [(one.complete, one.older) for one in member.events if isinstance(one, TopicSyncedEvent)]


@pytest.mark.long
async def test_each_message_is_sent_once_and_newest_first_though_many_offer_it(village: Village) -> None:
    a, _, said = await village.talkers(60)
    village.skip(hours=23)
    for _ in range(9):
        others, late = list(village.started), await village.member()
        await late.enter(*others)
        await anyio.sleep(10)
        assert late.received == said[::-1]
        assert {(one.late, one.verified, one.author) for one in late.messages} == {(True, True, a.id.hex())}
    # A transfer that ends because the neighbours change may have had a few pages in flight.
    assert sum(member.served for member in village.started) < 2 * 9 * len(said)


@pytest.mark.parametrize(
    ("limit", "count"),
    [
        *(({"max_messages": most}, min(most, 10)) for most in (9, 10, 11)),
        *(({"max_bytes": most}, most // 315) for most in (3149, 3150, 3151)),
        ({"hours": 2}, 0),
        ({"hours": 3}, 10),
    ],
)
@pytest.mark.repeated
async def test_a_member_fetches_within_its_own_limits(village: Village, limit: dict, count: int) -> None:
    a, _, said = await village.talkers(10)
    village.skip(hours=2)
    late = await village.member()
    await late.enter(a, limits=replace(DAY, **limit))
    await anyio.sleep(10)
    assert late.received == late.kept[::-1] == said[::-1][:count]
    assert late.peers.reputation.of(a.id).faults == {}


async def test_history_travels_on_to_members_that_asked_too_early(village: Village) -> None:
    a, b, said = await village.talkers(5)
    c, d = await village.member(), await village.member()
    village.net.apart |= {frozenset((d.id, one.id)) for one in (a, b)}
    await c.enter()
    await d.enter(c)
    await anyio.sleep(10)
    await c.enter(a)
    await anyio.sleep(10)
    assert d.kept == said


async def test_what_gossip_lost_is_fetched_in_the_end(village: Village) -> None:
    a, b, _ = await village.talkers(0)
    content = seal(a.secret, TOPIC, b"lost", ts_ms=a.wall_ms(), session=1, seq=1)
    a.history.open[TOPIC].record(content, parse_envelope(content))
    await anyio.sleep(REFRESH_S + 5)
    assert b.received == [b"lost"]


@pytest.mark.parametrize("restarts", [False, True])
async def test_a_live_copy_of_a_late_message_is_not_delivered(
    village: Village, tmp_path: Path, restarts: bool
) -> None:
    a, _, said = await village.talkers(2)
    limits = replace(DAY, max_messages=2)
    first = last = await village.member(9, tmp_path)
    await first.enter(a, limits=limits)
    await anyio.sleep(5)
    a.publish(b"this evicts the oldest")
    await anyio.sleep(5)
    if restarts:
        await first.kill()
        last = await village.member(9, tmp_path)
        await last.enter(a, limits=limits)
        await anyio.sleep(30)
    contents = [row.content for row in a.rows()]
    contents.append(seal(a.secret, TOPIC, b"new", ts_ms=a.wall_ms(), session=1, seq=1))
    a.say(last, *(Gossip(message_id(content), content, 0) for content in contents))
    await anyio.sleep(5)
    heard = first.received + (last.received if restarts else [])
    assert heard == [*said[::-1], b"this evicts the oldest", b"new"]


async def test_nothing_is_sent_until_history_is_added_and_then_nothing_comes_twice(village: Village) -> None:
    a, _, said = await village.talkers(3)
    await anyio.sleep(100)
    c, sent = await village.member(), len(a.sent)
    await c.enter(a, limits=None)
    await anyio.sleep(5)
    a.publish(b"live")
    await anyio.sleep(5)
    # The one frame asks the other talker whether it has stored the message.
    assert (c.received, c.sent, c.offers, len(a.sent)) == ([b"live"], [], [], sent + 1)
    await c.enter()
    await anyio.sleep(5)
    assert (c.received, c.kept) == ([b"live", *said[::-1]], [*said, b"live"])


async def test_a_peer_that_is_no_sidecar_is_told_nothing(village: Village) -> None:
    a, plain = await village.member(), await village.member()
    plain.topics.configure(resolve({"host": {"gossip": {"announce_capabilities": False}}}).config)
    await a.enter()
    await plain.enter(a, limits=None)
    await anyio.sleep(2 * REFRESH_S)
    assert (a.neighbors(), a.sent, a.offers) == (1, [], [])


async def test_who_was_away_too_long_is_told_that_there_is_more(village: Village) -> None:
    keeper, member = await village.member(), await village.member()
    await keeper.enter(limits=replace(DAY, hours=720))
    write(keeper, b"on Friday")
    village.skip(hours=60)
    await member.enter(keeper)
    await anyio.sleep(5)
    assert (member.kept, synced(member), synced(keeper)) == ([], [(True, True)], [(True, False)])
    await member.enter(limits=FOREVER)
    await anyio.sleep(5)
    assert (member.kept, synced(member)[1:]) == ([b"on Friday"], [(True, False)])


async def test_a_neighbour_without_history_completes_nothing(village: Village) -> None:
    member, other = await village.member(), await village.member()
    await member.enter()
    await anyio.sleep(10)
    await other.enter(member, limits=None)
    await anyio.sleep(10)
    assert synced(member) == [(False, False)]


@pytest.mark.long
async def test_many_topics_take_turns_at_one_neighbour(village: Village) -> None:
    holder, asker = await village.member(), await village.member()
    ids = [TopicId(bytes([number]) * 32) for number in range(1, 21)]
    for member, hints in ((holder, ()), (asker, (holder.hint,))):
        for topic_id in ids:
            await member.topics.join(JoinRequest(topic_id, None, hints, Mode.SIGNED, None, history={}))
            for _ in range(30 if member is holder else 0):
                holder.publish(bytes(3_000), queue=True, ttl_s=None, topic_id=topic_id)
        village.skip(hours=1)
    await until(lambda: len(asker.received) == 600, 60)
    assert (holder.served, asker.history.fill()["history_inbox_frames"][0]) == (600, 0)


async def test_a_crash_loses_at_most_the_last_second(village: Village, tmp_path: Path) -> None:
    a, _, _ = await village.talkers(0)
    keeper = await village.member(9, tmp_path)
    await keeper.enter(a)
    await until(keeper.neighbors)
    said = [b"%d" % number for number in range(30)]
    for payload in said:
        keeper.publish(payload)
        await anyio.sleep(0.1)
    await keeper.kill()
    restarted = await village.member(9, tmp_path)
    await restarted.enter()
    assert restarted.kept[:21] == said[:21]


@pytest.mark.long
async def test_a_live_message_overtakes_a_transfer_of_history(village: Village) -> None:
    a, _, said = await village.talkers(300)
    await anyio.sleep(100)
    a.endpoint.bytes_per_s = 100_000
    late = await village.member()
    await late.enter(a)
    await until(lambda: bool(late.received))
    a.publish(b"live")
    await until(lambda: len(late.received) > len(said))
    assert late.received.index(b"live") < len(said)


async def test_messages_for_neighbours_are_not_kept(village: Village) -> None:
    a, b, _ = await village.talkers(0)
    a.publish(b"typing", neighbors_only=True)
    await anyio.sleep(1)
    assert (b.received, a.kept, b.kept) == ([b"typing"], [], [])


async def test_a_paused_topic_has_no_partners(village: Village) -> None:
    a, b, said = await village.talkers(1)
    await a.topics.leave(TOPIC, forget=False)
    await anyio.sleep(1)
    assert [(one.kept, one.history.open[TOPIC].exchange.partners) for one in (a, b)] == [(said, {})] * 2


@pytest.mark.parametrize(
    ("silent_s", "offer_s", "pulls"),
    [
        pytest.param(SILENCE_S + 3, None, 1, id="late"),
        pytest.param(SILENCE_S + 3, SILENCE_S - 2, 2, id="offer before the timeout"),
        pytest.param(SILENCE_S + 3, SILENCE_S + 2, 2, id="offer after it"),
        pytest.param(SILENCE_S + RETRY_S + 3, None, 2, id="too late"),
    ],
)
async def test_a_late_answer_calls_off_the_retry_but_no_offer(
    village: Village, monkeypatch: pytest.MonkeyPatch, silent_s: float, offer_s: float | None, pulls: int
) -> None:
    """A busy keeper would otherwise repeat each fetch, and so stay busy."""
    a, late, began = await village.member(), await village.member(), list[HistoryExchange]()
    await a.enter()
    until_s, may_work, new_pull = (
        anyio.current_time() + silent_s,
        TopicLines.may_work,
        HistoryExchange._new_pull,
    )
    monkeypatch.setattr(
        TopicLines, "may_work", lambda *all_: anyio.current_time() > until_s and may_work(*all_)
    )
    monkeypatch.setattr(HistoryExchange, "_new_pull", lambda one, at: began.append(one) or new_pull(one, at))
    await late.enter(a)
    if offer_s:
        await anyio.sleep_until(until_s - silent_s + offer_s)
        a.history.open[TOPIC].offer()
    await anyio.sleep_until(until_s + 2 * RETRY_S)
    assert synced(late)[-1] == (True, False)
    assert sum(one is late.history.open[TOPIC].exchange for one in began) == pulls
