"""Signed, auto and raw topics among simulated nodes, some of them hostile."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from random import Random

import anyio
import pytest

from kukuri_sidecar.errors import LimitReached, MessageTooLarge, NoNeighbors, RateLimited
from kukuri_sidecar.events import (
    Event,
    NeighborUpEvent,
    TopicGapEvent,
    TopicInvalidEvent,
    TopicPublishedEvent,
)
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.publish_queue import MAX_QUEUED_MESSAGES
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.proto.delivery.repair import HOLD_S
from kukuri_sidecar.proto.delivery.state import TICK_S
from kukuri_sidecar.proto.delivery.topic import BURST_S
from kukuri_sidecar.proto.gossip.events import Broadcast
from kukuri_sidecar.wire.delivery import Flaw
from kukuri_sidecar.wire.envelope import seal
from kukuri_sidecar.wire.gossip_messages import Gossip, Graft, IHave
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.ids import MessageId, TopicId
from sim.nodes import TOPIC, Node, World, simulated_world, until

pytestmark = pytest.mark.anyio

OTHER_TOPIC = TopicId(b"o" * 32)
SETTLED_S = 3.0  # by then every message has reached all nodes, including repairs by Graft
SIGNED, AUTO, RAW = Mode.SIGNED, Mode.AUTO, Mode.RAW


@pytest.fixture
async def world(rng: Random) -> AsyncIterator[World]:
    async with simulated_world(rng) as world:
        yield world


async def line(world: World, *modes: Mode) -> list[Node]:
    """Create nodes in a row: each can reach only the nodes beside it."""
    nodes = [await world.node() for _ in modes]
    world.chain(*nodes)
    for i, (node, mode) in enumerate(zip(nodes, modes, strict=True)):
        await node.join(*([nodes[i - 1].hint] if i else []), mode=mode)
    expected = [(i > 0) + (i < len(nodes) - 1) for i in range(len(nodes))]
    await until(lambda: [node.neighbors() for node in nodes] == expected, 30)
    await anyio.sleep(SETTLED_S)
    return nodes


@pytest.fixture
async def attacked(world: World) -> list[Node]:
    """A (signed) - M (raw, hostile) - B (signed) - C (raw): C shows what B forwards."""
    return await line(world, SIGNED, RAW, SIGNED, RAW)


def announced_to(node: Node) -> int:
    """Return how many message ids were announced to the node."""
    view = node.topics.swarm._core.view(TOPIC)
    assert view is not None
    return view.counters.announced


def inject(node: Node, content: bytes) -> MessageId:
    """Broadcast arbitrary bytes, as a raw node may."""
    name = message_id(content)
    node.topics.swarm.handle(Broadcast(TOPIC, content, name))
    return name


def gossip(content: bytes, hops: int | None = 0) -> Gossip:
    return Gossip(message_id(content), content, hops)


def invalid(node: Node) -> list[tuple[int, str]]:
    return [(event.count, event.reason) for event in node.events if isinstance(event, TopicInvalidEvent)]


def sealed_by(
    node: Node,
    payload: bytes = b"by m",
    *,
    age_ms: int = 0,
    seq: int = 1,
    session: int = 1,
    topic_id: TopicId = TOPIC,
) -> bytes:
    """Return an envelope with the node's key and fields chosen by the test."""
    ts_ms = node.wall_ms() - age_ms
    return seal(node.secret, topic_id, payload, ts_ms=ts_ms, session=session, seq=seq)


# --- signed: delivery and forwarding ------------------------------------------------------------------------


async def test_signed_messages_pass_a_raw_node_unchanged_and_are_unwrapped(attacked: list[Node]) -> None:
    a, m, b, c = attacked
    a.publish(b"from a")
    b.publish(b"from b")
    await until(lambda: len(m.received) == len(c.received) == 2, 5)
    assert [(e.payload_b64, e.author, e.author_seq) for e in b.messages] == [(b"from a", a.id.hex(), 1)]
    assert [(e.payload_b64, e.author, e.author_seq) for e in a.messages] == [(b"from b", b.id.hex(), 1)]
    assert set(m.received) == set(c.received)
    assert all(len(content) == len(b"from a") + 115 for content in m.received)
    assert {e.author for e in m.messages + c.messages} == {None}
    assert b.messages[0].delivered_from == m.id.hex(), "the last hop, not the author"


Attack = Callable[[Node, Node, bytes], bytes]  # (m, a, an unpublished envelope of m) -> what m injects

ATTACKS: dict[str, tuple[Attack, str]] = {
    "plain": (lambda m, a, e: b"plain", "unsigned"),
    "empty": (lambda m, a, e: b"", "unsigned"),
    "magic only": (lambda m, a, e: e[:4], "unsigned"),
    "shortened": (lambda m, a, e: e[:-1], "bad_signature"),
    "another payload": (lambda m, a, e: e[:51] + b"X" + e[52:], "bad_signature"),
    "another author": (lambda m, a, e: e[:5] + a.id + e[37:], "bad_signature"),
    "another time": (lambda m, a, e: e[:42] + bytes([e[42] ^ 1]) + e[43:], "bad_signature"),
    "another session": (lambda m, a, e: e[:43] + bytes(4) + e[47:], "bad_signature"),
    "another number": (lambda m, a, e: e[:47] + bytes([0, 0, 9, 9]) + e[51:], "bad_signature"),
    "a bit of the signature": (lambda m, a, e: e[:-1] + bytes([e[-1] ^ 128]), "bad_signature"),
    "a version to come": (lambda m, a, e: e[:4] + b"\x10" + e[5:], "malformed"),
    "expired": (lambda m, a, e: sealed_by(m, age_ms=120_001), "expired"),
    "of tomorrow": (lambda m, a, e: sealed_by(m, age_ms=-40_000), "from_the_future"),
    "number zero": (lambda m, a, e: sealed_by(m, seq=0), "replayed"),
    "for another topic": (lambda m, a, e: sealed_by(m, topic_id=OTHER_TOPIC), "bad_signature"),
}


@pytest.mark.parametrize("name", ATTACKS)
async def test_nothing_false_is_delivered_or_passed_on(attacked: list[Node], name: str) -> None:
    """Invalid content is neither delivered nor sent, announced or returned on request.

    Valid messages still arrive.
    """
    a, m, b, c = attacked
    a.publish(b"genuine")
    await until(lambda: len(c.received) == 1, 5)
    attack, reason = ATTACKS[name]
    before = announced_to(c)
    content = attack(m, a, sealed_by(m, seq=7))
    false_id = inject(m, content)
    await anyio.sleep(SETTLED_S)
    for victim in (a, b):
        assert invalid(victim) == [(1, reason)]
        assert victim.info.invalid == 1
    c.say(b, Graft(false_id, 0))
    m.say(b, gossip(content), gossip(content, None))
    await anyio.sleep(SETTLED_S)
    assert (len(a.received), b.received, c.received) == (0, [b"genuine"], m.received)
    assert announced_to(c) == before
    assert b.info.invalid == 1, "what was refused is known and not judged again"
    a.publish(b"still")
    b.publish(b"here")
    await until(lambda: len(c.received) == 3, 5)
    assert (a.received, b.received) == ([b"here"], [b"genuine", b"still"])


@pytest.mark.parametrize(("each", "last_s"), [(2, 130), pytest.param(75, 3600, marks=pytest.mark.long)])
async def test_recorded_messages_are_of_no_use_ever(attacked: list[Node], each: int, last_s: int) -> None:
    """Replayed after 0, 60, 91, 119, 121 s and later, also to their author, in both scopes."""
    a, m, b, c = attacked
    start = anyio.current_time()
    for number in range(2 * each):
        (a, b)[number % 2].publish(b"%d" % number)
        await anyio.sleep(0.03)
    await until(
        lambda: len(m.received) == len(c.received) == 2 * each and len(a.received) == len(b.received) == each,
        5,
    )
    recorded = m.received[:]
    for wait_s in (0, 60, 91, 119, 121, last_s):
        await anyio.sleep(max(0.0, start + wait_s - anyio.current_time()))
        if m.neighbors() < 2:
            await until(lambda: m.neighbors() == 2)
        for number, content in enumerate(recorded):
            # Only the first copy is judged, as gossip then knows its id.
            scopes = (0, None) if number < each else (None, 0)
            for victim in (a, b):
                m.say(victim, *(gossip(content, hops) for hops in scopes))
        await anyio.sleep(SETTLED_S)
        assert len(a.received) == len(b.received) == each, wait_s
        assert len(c.received) == 2 * each, wait_s
    assert {reason for _, reason in invalid(a) + invalid(b)} == {"replayed"}


async def test_copies_that_come_after_a_pause_are_not_invalid(attacked: list[Node]) -> None:
    """Gossip forgets its ids with the topic, so it fetches what a neighbour offers late."""
    a, m, b, _ = attacked
    a.publish(b"own")
    b.publish(b"another's")
    await until(lambda: len(m.received) == 2 and len(a.received) == 1, 5)
    await a.topics.leave(TOPIC, forget=False)
    await a.join(m.hint, mode=SIGNED)
    await until(lambda: a.neighbors() == 1)
    await anyio.sleep(SETTLED_S)
    m.say(a, IHave(tuple((message_id(content), 1) for content in m.received)))
    await anyio.sleep(SETTLED_S)
    assert a.topics.swarm._core.view(TOPIC).counters.rejected == 2, "both have come again"
    assert (a.received, invalid(a)) == ([b"another's"], [])


async def test_the_first_and_every_hundredth_invalid_message_is_told(attacked: list[Node]) -> None:
    _, m, b, _ = attacked
    for number in range(301):
        inject(m, b"plain %d" % number)
        if number % 50 == 0:
            await anyio.sleep(0.1)
    await anyio.sleep(SETTLED_S)
    told = [event for event in b.events if isinstance(event, TopicInvalidEvent)]
    assert [event.count for event in told] == [1, 100, 200, 300]
    assert {(event.topic_id, event.reason, event.delivered_from) for event in told} == {
        (TOPIC.hex(), "unsigned", m.id.hex())
    }
    assert b.info.invalid == 301


async def test_a_copy_is_known_before_it_is_judged(attacked: list[Node]) -> None:
    """Deduplication comes first: the second copy of a valid message is a duplicate, not a replay."""
    a, m, b, _ = attacked
    a.publish(b"genuine")
    await until(lambda: b.received == [b"genuine"], 5)
    for _ in range(5):
        m.say(b, gossip(m.received[0]))
    await anyio.sleep(SETTLED_S)
    assert b.received == [b"genuine"]
    assert b.info.invalid == 0


async def test_an_author_that_floods_is_cut_to_the_topics_rate_and_nobody_else_is(
    attacked: list[Node],
) -> None:
    a, m, b, c = attacked
    await b.topics.join(JoinRequest(TOPIC, None, (), None, None, author_per_s=20))
    for seq in range(1, 401):
        inject(m, sealed_by(m, b"%d" % seq, seq=seq))
    a.publish(b"patience")
    await until(lambda: b"patience" in b.received, 5)
    await anyio.sleep(SETTLED_S)
    by_m = [e for e in b.messages if e.author == m.id.hex()]
    assert len(by_m) == pytest.approx(20 * BURST_S, abs=5)
    assert b.info.invalid == 400 - len(by_m)
    assert invalid(b)[0] == (1, "too_many")
    assert len(c.received) == len(b.received)


async def test_forgeries_in_an_authors_name_cost_it_nothing(attacked: list[Node]) -> None:
    """Neither the author's sequence numbers nor its rate limit change: its next message is delivered."""
    a, m, b, _ = attacked
    a.publish(b"one")
    await until(lambda: b.received == [b"one"], 5)
    genuine = m.received[0]
    for seq in range(2, 500):
        inject(m, genuine[:47] + seq.to_bytes(4, "big") + genuine[51:])
    await anyio.sleep(0.5)
    for number in range(100):
        a.publish(b"%d" % number)
    await until(lambda: len(b.received) == 101, 5)
    assert [e.author_seq for e in b.messages] == list(range(1, 102))


@pytest.mark.parametrize(("ahead_s", "is_taken"), [(119, True), (121, False), (-29, True), (-33, False)])
async def test_how_far_clocks_may_differ_if_the_author_cannot_be_asked(
    world: World, ahead_s: int, is_taken: bool
) -> None:
    m, b = await line(world, RAW, SIGNED)
    inject(m, sealed_by(m, b"what time is it", age_ms=ahead_s * 1000))
    await anyio.sleep(SETTLED_S)
    assert b.received == ([b"what time is it"] if is_taken else [])
    assert b.info.invalid == (not is_taken)


# --- auto and raw -------------------------------------------------------------------------------------------


async def test_every_mode_beside_every_other(world: World) -> None:
    """signed - auto - raw - auto - signed: every node delivers what its mode promises."""
    s, auto, raw, auto2, s2 = await line(world, SIGNED, AUTO, RAW, AUTO, SIGNED)
    s.publish(b"signed")
    auto.publish(b"automatic")
    raw.publish(b"raw")
    await until(lambda: len(auto2.received) == 3 and len(raw.received) == 2, 5)
    await anyio.sleep(SETTLED_S)
    assert [(e.payload_b64, e.author, e.author_seq) for e in s2.messages] == [(b"signed", s.id.hex(), 1)]
    assert {(e.payload_b64, e.author, e.author_seq) for e in auto2.messages} == {
        (b"signed", s.id.hex(), 1),
        (b"automatic", None, None),
        (b"raw", None, None),
    }
    (envelope,) = [content for content in raw.received if content != b"automatic"]
    assert (envelope[:4], envelope[51:-64]) == (b"\xf5SG1", b"signed")
    assert s.received == []
    assert s.info.invalid == s2.info.invalid == 2
    assert auto.info.invalid == auto2.info.invalid == raw.info.invalid == 0


@pytest.mark.parametrize("name", [name for name in ATTACKS if ATTACKS[name][1] != "unsigned"])
async def test_an_auto_node_refuses_what_only_claims_to_be_signed(world: World, name: str) -> None:
    a, m, b, c = await line(world, AUTO, RAW, AUTO, RAW)
    inject(m, sealed_by(m, b"genuine", seq=5))
    await until(lambda: len(c.received) == 1, 5)
    assert b.received == [b"genuine"]
    attack, reason = ATTACKS[name]
    inject(m, attack(m, a, sealed_by(m, seq=7)))
    inject(m, b"plain")
    await until(lambda: b"plain" in c.received, 5)
    await anyio.sleep(SETTLED_S)
    assert invalid(b) == [(1, reason)]
    assert b.received == [b"genuine", b"plain"]
    assert len(c.received) == 2


# --- order --------------------------------------------------------------------------------------------------


def numbers(node: Node) -> list[int | None]:
    return [event.author_seq for event in node.messages]


async def test_an_authors_messages_come_in_order_and_a_lost_one_shows_as_a_gap(attacked: list[Node]) -> None:
    """An author without a log is waited for only briefly."""
    _, m, b, _ = attacked
    for seq in (2, 1, 4):
        inject(m, sealed_by(m, b"%d" % seq, seq=seq))
    inject(m, sealed_by(m, b"of another session", seq=1, session=2))
    await until(lambda: len(b.received) == 3, HOLD_S / 2)
    assert b.received == [b"1", b"2", b"of another session"]
    waited = await until(lambda: len(b.received) == 4, 5)
    assert HOLD_S - TICK_S <= waited <= HOLD_S + 2 * TICK_S
    assert [(e.first_seq, e.last_seq) for e in b.events if isinstance(e, TopicGapEvent)] == [(3, 3)]
    inject(m, sealed_by(m, b"3", seq=3))  # too late for its place, but delivered
    await until(lambda: len(b.received) == 5, 1)
    assert [(e.author_session, e.author_seq) for e in b.messages] == [(1, 1), (1, 2), (2, 1), (1, 4), (1, 3)]
    assert [e.late for e in b.messages] == [False] * 4 + [True]


async def test_in_auto_mode_nothing_waits(world: World) -> None:
    m, b = await line(world, RAW, AUTO)
    for seq in (2, 1):
        inject(m, sealed_by(m, seq=seq))
    await until(lambda: len(b.received) == 2, 1)
    assert numbers(b) == [2, 1]


async def test_what_waits_when_the_topic_is_left_never_comes(attacked: list[Node]) -> None:
    _, m, b, c = attacked
    inject(m, sealed_by(m, seq=2))
    await until(lambda: len(c.received) == 1, HOLD_S / 2)  # forwarded at once
    assert b.received == []
    await b.topics.leave(TOPIC)
    await anyio.sleep(SETTLED_S)
    assert b.received == []


async def test_messages_for_neighbours_only_make_no_gap_for_others(world: World) -> None:
    a, b, c = await line(world, SIGNED, SIGNED, SIGNED)
    for i in range(4):
        a.publish(b"%d" % i, neighbors_only=i % 2 == 1)
    await until(lambda: len(b.received) == 4 and len(c.received) == 2, HOLD_S / 2)
    assert (numbers(b), numbers(c)) == ([1, 1, 2, 2], [1, 2])


# --- publishing ---------------------------------------------------------------------------------------------


async def test_numbers_of_an_author_have_no_gaps_whatever_is_refused_in_between(world: World) -> None:
    a, b = await line(world, SIGNED, SIGNED)
    await a.topics.join(JoinRequest(TOPIC, None, (), None, None, author_per_s=50))
    refused = 0
    while len(b.received) < 300:
        try:
            a.publish(b"%d" % len(b.received))
        except RateLimited as exc:
            wait_ms = exc.details["retry_after_ms"]
            assert isinstance(wait_ms, int)
            refused += 1
            with pytest.raises(MessageTooLarge):
                a.publish(bytes(3943))
            await anyio.sleep(wait_ms / 1000)
        await anyio.sleep(0.001)
    assert refused
    assert [e.author_seq for e in b.messages] == list(range(1, len(b.messages) + 1))


async def test_what_the_bounds_refuse_takes_no_number(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """A full queue, too many open receipts and an isolated topic leave no gap in the sequence numbers."""
    most = 40
    monkeypatch.setattr("kukuri_sidecar.node.topics.receipts.MAX_OPEN_RECEIPTS", most)
    a, b = await world.node(), await world.node()
    await a.join(mode=SIGNED)
    with pytest.raises(NoNeighbors):
        a.publish(b"nobody")
    for number in range(MAX_QUEUED_MESSAGES):
        a.publish(b"%d" % number, queue=True)
    for _ in range(5):
        with pytest.raises(LimitReached):
            a.publish(b"one more", queue=True)
    await b.join(a.hint, mode=SIGNED)
    await until(lambda: len(b.received) == MAX_QUEUED_MESSAGES and not a.topics._receipts, 10)
    unconfirmed = 0
    while len(a.topics._receipts) < most:
        a.publish(b"%d" % unconfirmed, confirm=True)
        unconfirmed += 1
    with pytest.raises(LimitReached):
        a.publish(b"one too many", confirm=True)
    a.publish(b"at last")
    await until(lambda: b"at last" in b.received, 60)
    assert b.messages[-1].author_seq == MAX_QUEUED_MESSAGES + unconfirmed + 1


@pytest.mark.parametrize("mode", [SIGNED, RAW])
@pytest.mark.repeated
async def test_whatever_a_member_may_publish_everybody_takes(world: World, mode: Mode) -> None:
    a, b = await line(world, mode, mode)
    accepted = 0
    while accepted < 3000:
        try:
            a.publish(b"%d" % accepted)
            accepted += 1
        except RateLimited:
            await anyio.sleep(0.05)
    await anyio.sleep(SETTLED_S)
    assert (len(b.received), b.info.invalid) == (accepted, 0)


@pytest.mark.parametrize("mode", [SIGNED, AUTO])
async def test_the_same_payload_again(world: World, mode: Mode) -> None:
    """Each envelope has a new number and is a new message."""
    a, b = await line(world, mode, mode)
    for _ in range(3):
        a.publish(b"again")
        await anyio.sleep(1)
    await anyio.sleep(SETTLED_S)
    assert b.received == [b"again"] * 3
    assert b.info.invalid == 0
    await anyio.sleep(95)
    a.publish(b"again")
    await anyio.sleep(SETTLED_S)
    assert b.received == [b"again"] * 4


@pytest.mark.parametrize(("mode", "limit"), [(SIGNED, 3942), (AUTO, 4057), (RAW, 4057)])
async def test_the_largest_payload_crosses_several_hops_and_one_byte_more_is_refused(
    world: World, mode: Mode, limit: int
) -> None:
    a, b, c = await line(world, mode, RAW, mode)
    assert (a.info.max_payload_bytes, b.info.max_payload_bytes) == (limit, 4057)
    for size in (limit - 1, limit):
        a.publish(bytes(size))
    with pytest.raises(MessageTooLarge) as caught:
        a.publish(bytes(limit + 1))
    assert caught.value.details == {"limit": limit, "size": limit + 1}
    await until(lambda: len(c.received) == 2, 5)
    assert sorted(map(len, c.received)) == [limit - 1, limit]


async def test_leaving_and_joining_again_goes_on_counting(world: World) -> None:
    """Restarting the numbers in the same session would make them replays for the other members."""
    a, b = await line(world, SIGNED, SIGNED)
    for number in range(3):
        a.publish(b"%d" % number)
    await until(lambda: len(b.received) == 3, 5)
    await a.topics.leave(TOPIC)
    await a.join(b.hint, mode=SIGNED)
    await until(lambda: a.neighbors() == 1, 30)
    a.publish(b"back")
    await until(lambda: b.received[-1] == b"back", 5)
    assert b.messages[-1].author_seq == 4


async def test_a_message_for_neighbours_only_is_signed_goes_no_further_and_cannot_be_replayed(
    attacked: list[Node],
) -> None:
    a, m, b, c = attacked
    b.publish(b"psst", neighbors_only=True)
    await until(lambda: len(m.received) == len(c.received) == 1, 5)
    m.say(a, gossip(m.received[0], None))
    m.say(a, gossip(m.received[0], None))
    await anyio.sleep(SETTLED_S)
    assert [(e.payload_b64, e.author, e.round) for e in a.messages] == [(b"psst", b.id.hex(), None)]
    assert invalid(a) == [(1, "replayed")]


async def test_a_signed_message_does_not_wait_until_it_is_worthless(world: World) -> None:
    """Receivers refuse messages older than 120 s: it expires here before that, and the host gets an event."""
    a, b = await world.node(), await world.node()
    await a.join(mode=SIGNED)
    a.publish(b"early", queue=True, ttl_s=300)
    await anyio.sleep(89)
    a.publish(b"late", queue=True, ttl_s=300)
    await anyio.sleep(2)
    assert [e.state for e in a.events if isinstance(e, TopicPublishedEvent)] == ["expired"]
    await b.join(a.hint, mode=SIGNED)
    await until(lambda: b.received == [b"late"], 30)
    assert b.info.invalid == 0


async def test_a_raw_message_may_wait_as_long_as_the_host_wants(world: World) -> None:
    a, b = await world.node(), await world.node()
    await a.join(mode=RAW)
    a.publish(b"patient", queue=True, ttl_s=300)
    await anyio.sleep(250)
    await b.join(a.hint, mode=RAW)
    await until(lambda: b.received == [b"patient"], 30)


@pytest.mark.parametrize("run", range(6))
async def test_what_waited_goes_before_what_is_published_afterwards(
    world: World, run: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = await world.node(), await world.node()
    await a.join(mode=SIGNED)
    for number in range(3):
        a.publish(b"%d" % number, queue=True)

    is_up = anyio.Event()
    emit = a.context.emit

    def watch(event: Event) -> None:
        emit(event)
        if isinstance(event, NeighborUpEvent):
            is_up.set()

    monkeypatch.setattr(a.context, "emit", watch)
    await b.join(a.hint, mode=SIGNED)
    await is_up.wait()
    a.publish(b"3")
    await until(lambda: len(b.received) == 4, 5)
    assert b.received == [b"0", b"1", b"2", b"3"]


# --- all modes together -------------------------------------------------------------------------------------


@pytest.mark.parametrize("run", range(3))
@pytest.mark.repeated
async def test_among_hostile_and_plain_nodes_signed_ones_hear_each_other_exactly(
    world: World, rng: Random, run: int
) -> None:
    """Three signed nodes, one auto, one raw, one hostile: the signed ones deliver only valid messages."""
    rng.seed(f"{rng.random()} {run}")
    modes = [SIGNED, AUTO, SIGNED, RAW, SIGNED, RAW]
    nodes = [await world.node() for _ in modes]
    for node, mode in zip(nodes, modes, strict=True):
        await node.join(
            *([] if node is nodes[0] else [rng.choice(nodes[: nodes.index(node)]).hint]), mode=mode
        )
    await until(lambda: all(node.neighbors() >= 2 for node in nodes), 30)
    await anyio.sleep(SETTLED_S)
    *_, hostile = nodes
    signed = [node for node, mode in zip(nodes, modes, strict=True) if mode is SIGNED]
    sent: dict[Node, list[bytes]] = {node: [] for node in signed}
    false = 0
    for number in range(200):
        node = rng.choice(nodes)
        if node is hostile:
            false += 1
            heard = hostile.received or [b"nothing yet"]
            victim = rng.choice(heard)
            content = bytearray(victim)
            if content:
                content[rng.randrange(len(content))] ^= 1 << rng.randrange(8)
            inject(hostile, rng.choice([bytes(content), b"junk %d" % number, victim]))
        else:
            payload = b"%d" % number
            node.publish(payload)
            if node in sent:
                sent[node].append(payload)
        await anyio.sleep(rng.choice([0.0, 0.005, 0.05]))
    assert false > 10
    await anyio.sleep(SETTLED_S)
    for node in signed:
        for author in signed:
            heard = [e.payload_b64 for e in node.messages if e.author == author.id.hex()]
            assert sorted(heard) == sorted([] if author is node else sent[author])
        assert {e.author for e in node.messages} <= {author.id.hex() for author in signed}


def test_attacks_name_every_flaw_but_the_rate() -> None:
    assert {reason for _, reason in ATTACKS.values()} == set(Flaw) - {Flaw.TOO_MANY, Flaw.TOO_LARGE}
