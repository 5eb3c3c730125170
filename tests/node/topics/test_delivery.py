"""What hosts see of the delivery contract when members lag, lie or replay."""

from __future__ import annotations

import itertools
from collections.abc import AsyncIterator
from random import Random

import anyio
import pytest

from kukuri_sidecar.errors import LimitReached, RateLimited, UnknownTopic
from kukuri_sidecar.events import TopicGapEvent, TopicInvalidEvent, TopicPublishedEvent
from kukuri_sidecar.node.topics.delivery import Delivery
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.node.topics.turns import MAX_TURNS, Turn
from kukuri_sidecar.node.topics.verdicts import MAX_VERDICTS, RecentVerdicts
from kukuri_sidecar.proto.delivery.clocks import DOUBT_S, MAX_AGE_MS, MAX_AHEAD_MS, timestamp_flaw
from kukuri_sidecar.proto.delivery.progress import STUCK_S, WINDOW_BYTES
from kukuri_sidecar.proto.delivery.repair import GIVE_UP_S
from kukuri_sidecar.proto.score import Fault
from kukuri_sidecar.wire import delivery as wire
from kukuri_sidecar.wire.addr import HostPort, PeerHint
from kukuri_sidecar.wire.envelope import FLAG_LOGGED, parse_envelope, seal
from kukuri_sidecar.wire.gossip_messages import Gossip
from kukuri_sidecar.wire.hashes import message_id
from sim.nodes import TOPIC, Node, World, simulated_world, until

pytestmark = pytest.mark.anyio

HOUR_MS = 3_600_000
LARGE = bytes(200_000)


@pytest.fixture
async def world(rng: Random) -> AsyncIterator[World]:
    async with simulated_world(rng) as world:
        world.net.passes_notes = True
        yield world


async def enter(node: Node, *others: Node, mode: Mode = Mode.SIGNED, size: int = 1 << 18, **options) -> None:
    await node.topics.join(JoinRequest(TOPIC, None, tuple(one.hint for one in others), mode, size, **options))


async def swarm(world: World, count: int, *, is_chain: bool = False, clocks_ms=(), **options) -> list[Node]:
    nodes = [await world.node() for _ in range(count)]
    for node, skew_ms in zip(nodes, clocks_ms, strict=False):
        node.clock_skew_ms = skew_ms
    if is_chain:
        world.chain(*nodes)
    for index, node in enumerate(nodes):
        await enter(node, *nodes[max(0, index - 1) : index], **options)
    await anyio.sleep(3)
    return nodes


def gaps(node: Node) -> list[tuple[int, int, bool]]:
    return [(e.first_seq, e.last_seq, e.verified) for e in node.events if isinstance(e, TopicGapEvent)]


def outcomes(node: Node) -> list[tuple[str, str | None]]:
    return [(e.state, e.reason) for e in node.events if isinstance(e, TopicPublishedEvent)]


def numbers(node: Node) -> list[int]:
    return [event.author_seq for event in node.messages]


def push(liar: Node, victim: Node, *contents: bytes, hops: int | None = 1) -> None:
    liar.say(victim, *(Gossip(message_id(content), content, hops) for content in contents))


def logged(node: Node) -> list[bytes]:
    """Return the envelopes that the node has, as a modified program could record them."""
    sessions = node.topics._around.log.of_topic(TOPIC)
    return [message.content for session in sessions for message in session.messages.values()]


def wait_turn(node: Node, payload: bytes):
    return node.topics.publish(
        TOPIC, payload, neighbors_only=False, queue=False, queue_ttl_s=None, confirm=False, wait=True
    )


async def publish_all(node: Node, payloads: list[bytes]) -> None:
    for payload in payloads:
        if isinstance(turn := wait_turn(node, payload), Turn):
            await turn.result()


# --- slowing down -------------------------------------------------------------------------------------------


@pytest.mark.parametrize("count", [2, pytest.param(4, marks=pytest.mark.long)])
async def test_a_slow_host_holds_the_publisher_back_over_any_hops(world: World, count: int) -> None:
    """It reads 2 MB a second, and 40 MB are more than any log holds."""
    author, *_, slow = await swarm(world, count, is_chain=True)
    start = anyio.current_time()
    slow.topics._context.host.takes_messages = lambda _: (
        len(slow.messages) < 10 * (anyio.current_time() - start)
    )
    await publish_all(author, [LARGE] * 200)
    assert 200 - len(slow.messages) < 2 * WINDOW_BYTES // len(LARGE)
    await until(lambda: len(slow.messages) == 200)
    assert (numbers(slow), gaps(slow)) == (list(range(1, 201)), [])


async def test_a_stuck_host_holds_nobody_and_is_told_what_it_has_missed(world: World) -> None:
    author, reader, stuck = await swarm(world, 3)
    stuck.topics._context.host.takes_messages = lambda _: False
    start = anyio.current_time()
    await publish_all(author, [LARGE] * 120)
    await until(lambda: len(reader.messages) == 120)
    assert anyio.current_time() - start < 120 * len(LARGE) / (2 << 20) + STUCK_S
    stuck.topics._context.host.takes_messages = lambda _: True
    await anyio.sleep(GIVE_UP_S)
    ((first, last, is_verified),) = gaps(stuck)
    assert (first, is_verified, numbers(stuck)) == (1, True, list(range(last + 1, 121)))


async def test_the_only_neighbour_is_waited_for_even_if_it_is_stuck(world: World) -> None:
    author, stuck = await swarm(world, 2)
    stuck.topics._context.host.takes_messages = lambda _: False
    with pytest.raises(RateLimited, match="no neighbour has taken"):
        await publish_all(author, [LARGE] * 120)
    stuck.topics._context.host.takes_messages = lambda _: True
    await anyio.sleep(5)
    assert (numbers(stuck), gaps(stuck)) == (list(range(1, author.info.messages_out + 1)), [])


async def test_waiting_calls_are_bounded_can_be_withdrawn_and_end_with_the_topic(world: World) -> None:
    a, b = await swarm(world, 2, author_per_s=1)
    a.publish(b"1")
    a.publish(b"2")
    turns = [wait_turn(a, b"%d" % number) for number in range(3, 3 + MAX_TURNS)]
    with pytest.raises(LimitReached) as caught:
        wait_turn(a, b"one more")
    assert caught.value.details["limit"] == "waiting_publishes"
    turns[0].withdraw()
    with pytest.raises(RateLimited, match="earlier messages"):
        a.publish(b"no overtaking")
    await turns[1].result()
    await a.topics.leave(TOPIC)
    with pytest.raises(UnknownTopic):
        await turns[-1].result()
    await anyio.sleep(1)
    assert (b.received, numbers(b)) == ([b"1", b"2", b"4"], [1, 2, 3])


async def test_an_author_above_the_topics_rate_is_heard_in_order_at_that_rate(world: World) -> None:
    flooder, reader = await swarm(world, 2)
    await enter(reader, author_per_s=10)
    await publish_all(flooder, [b"flood"] * 300)
    await anyio.sleep(4)
    assert 100 < len(reader.messages) < 170
    await anyio.sleep(20)
    assert (numbers(reader), gaps(reader)) == (list(range(1, 301)), [])


async def test_an_author_faster_than_a_neighbours_limit_is_slowed_and_not_banned(world: World) -> None:
    author, reader = await world.node(), await world.node(limits={"messages_per_s_per_peer": 50})
    await enter(author)
    await enter(reader, author)
    await anyio.sleep(1)
    await publish_all(author, [b"fast"] * 900)
    await until(lambda: len(reader.messages) == 900)
    assert reader.peers.reputation.of(author.id).faults == {}


# --- gaps and verdicts --------------------------------------------------------------------------------------


async def test_a_member_with_a_lower_size_limit_gets_gaps_and_the_author_a_refusal(world: World) -> None:
    author, small = await world.node(), await world.node()
    await enter(author)
    await enter(small, author, size=4096)
    await anyio.sleep(1)
    for payload in (b"1", LARGE, b"3", LARGE):
        author.publish(payload, confirm=True)
    await anyio.sleep(5)
    assert (small.received, gaps(small)) == ([b"1", b"3"], [(2, 2, True), (4, 4, False)])
    assert sorted(outcomes(author)) == [("acked", None)] * 2 + [("refused", "too_large")] * 2


@pytest.mark.parametrize("is_allowed", [False, True])
async def test_unsigned_messages_are_refused_unless_allowed(world: World, is_allowed: bool) -> None:
    plain, signed = await world.node(), await world.node()
    await enter(plain, mode=Mode.AUTO)
    await enter(signed, plain, allow_unsigned=is_allowed)
    await anyio.sleep(1)
    plain.publish(b"hello", confirm=True)
    await anyio.sleep(1)
    assert outcomes(plain) == [("acked", None) if is_allowed else ("refused", "unsigned")]
    assert [(e.payload_b64, e.verified) for e in signed.messages] == [(b"hello", False)] * is_allowed


@pytest.mark.parametrize("beyond", [-1, 0, 1])
def test_verdicts_are_bounded(beyond: int) -> None:
    verdicts, names = RecentVerdicts(), [b"%32d" % number for number in range(MAX_VERDICTS + beyond)]
    for name in names:
        verdicts.note(TOPIC, name, None)
    assert len(verdicts.answer(TOPIC, [names[0], names[-1]]).verdicts) == (2 if beyond <= 0 else 1)


async def test_a_newcomer_gets_neither_earlier_messages_nor_a_gap(world: World) -> None:
    a, b = await swarm(world, 2)
    await publish_all(a, [b"before"] * 5)
    await anyio.sleep(1)
    newcomer = await world.node()
    await enter(newcomer, b)
    await anyio.sleep(1)
    a.publish(b"after")
    assert await until(lambda: bool(newcomer.messages)) < 0.1
    await anyio.sleep(GIVE_UP_S + 1)
    assert (newcomer.received, gaps(newcomer)) == ([b"after"], [])


async def test_a_member_behind_one_that_drops_a_burst_turns_to_the_author(world: World) -> None:
    """The one between drops the end of a burst, and leaves no hole that would show the loss."""
    author, behind = await world.node(), await world.node()
    between = await world.node(gossip={"announce_capabilities": False})
    world.chain(author, between, behind)
    for node, others in ((author, ()), (between, (author,)), (behind, (between,))):
        await enter(node, *others)
    await anyio.sleep(100)
    world.net.apart.clear()
    behind.peers.learn(PeerHint(author.id, (HostPort("127.0.0.1", 1),)), "ticket")  # ends the dial's backoff
    delivery = between.topics.find(TOPIC).part(Delivery)
    accept = delivery.accept
    delivery.accept = lambda *all: len(between.messages) < 200 and accept(*all)
    await publish_all(author, [b"burst"] * 300)
    await anyio.sleep(1)
    assert (numbers(behind), gaps(behind)) == (list(range(1, 301)), [])


# --- lies ---------------------------------------------------------------------------------------------------


async def test_a_false_report_suppresses_nothing(world: World) -> None:
    author, victim, liar = await swarm(world, 3, is_chain=True)
    author.publish(b"one")
    await anyio.sleep(1)
    key = parse_envelope(logged(liar)[0]).session_key
    lie = wire.Report(key, True, wire.LAST_NUMBER, wire.LAST_NUMBER, wire.LAST_NUMBER, 0)
    liar.topics.streams.tell(victim.id, TOPIC, wire.Status((lie,)))
    await anyio.sleep(GIVE_UP_S + 1)
    assert gaps(victim) == [(2, wire.LAST_NUMBER, False)]
    await anyio.sleep(MAX_AHEAD_MS / 1000)
    await publish_all(author, [b"two", b"three"])
    await anyio.sleep(2 * GIVE_UP_S)
    assert [(e.payload_b64, e.late) for e in victim.messages] == [
        (b"one", False),
        (b"two", False),
        (b"three", False),
    ]
    assert len(gaps(victim)) == 1


async def test_a_forged_answer_delivers_nothing_and_costs_the_liar(world: World) -> None:
    author, victim, liar = await swarm(world, 3, is_chain=True)
    author.publish(b"one")
    await anyio.sleep(1)
    (genuine,) = logged(liar)
    forged = genuine[:47] + (2).to_bytes(4) + genuine[51:]
    liar.topics.told = lambda peer, *_: liar.topics.streams.tell(peer, TOPIC, wire.Page((forged,)))
    claim = wire.Report(parse_envelope(genuine).session_key, True, 1, 2, 2, 0)
    liar.topics.streams.tell(victim.id, TOPIC, wire.Status((claim,)))
    await anyio.sleep(1)
    author.publish(b"two")
    await anyio.sleep(1)
    assert victim.received == [b"one", b"two"]
    assert Fault.MALFORMED in victim.peers.reputation.of(liar.id).faults


@pytest.mark.parametrize("mode", [Mode.SIGNED, Mode.AUTO])
async def test_every_changed_bit_is_refused_and_uses_up_no_number(world: World, mode: Mode) -> None:
    liar, victim = await swarm(world, 2, mode=mode)
    content = seal(liar.secret, TOPIC, b"hi", ts_ms=liar.wall_ms(), session=7, seq=1)
    for at, bit in itertools.product(range(4, len(content)), range(8)):
        push(liar, victim, content[:at] + bytes([content[at] ^ 1 << bit]) + content[at + 1 :])
    await anyio.sleep(1)
    assert (victim.received, victim.topics.fill()["unproven_sessions"][0]) == ([], 0)
    push(liar, victim, content)
    await until(lambda: victim.received == [b"hi"], 1)


async def test_the_unsigned_scope_takes_no_message_out_of_its_order(world: World) -> None:
    author, liar, victim = await swarm(world, 3, is_chain=True)
    contents = [
        seal(author.secret, TOPIC, b"", ts_ms=author.wall_ms(), session=7, seq=seq, flags=FLAG_LOGGED)
        for seq in range(1, 201)
    ]
    push(liar, victim, *contents[1::2], hops=None)
    push(liar, victim, *contents[::2])
    await anyio.sleep(1)
    assert numbers(victim) == list(range(1, 201))


async def test_evicting_a_session_does_not_bring_its_messages_back(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kukuri_sidecar.proto.delivery.log.MAX_SESSIONS", 20)
    author, liar, victim = await swarm(world, 3, is_chain=True)
    author.publish(b"once")
    await anyio.sleep(95)  # gossip has forgotten the id, and the timestamp still fits
    recording = logged(liar)
    push(
        liar,
        victim,
        *(seal(liar.secret, TOPIC, b"", ts_ms=liar.wall_ms(), session=n, seq=1) for n in range(20)),
    )
    push(liar, victim, *recording)
    await anyio.sleep(1)
    assert victim.received == [b"once", *[b""] * 20]


async def test_invented_sessions_do_not_circulate(world: World) -> None:
    liar, a, b = await swarm(world, 3, is_chain=True)
    lies = tuple(wire.Report(b"%36d" % number, True, 2, 1, 1, HOUR_MS) for number in range(2100))
    liar.topics.streams.tell(a.id, TOPIC, wire.Status(lies))
    await anyio.sleep(2)
    sent = b.endpoint.sent
    await anyio.sleep(2)
    assert (b.endpoint.sent - sent < 1000, gaps(a), gaps(b)) == (True, [], [])


async def test_a_request_for_what_exceeds_our_own_frames_is_answered_as_gone(world: World) -> None:
    holder, asker = await world.node(), await world.node()
    await enter(holder, size=4096)
    await enter(asker, holder, size=8192)
    await anyio.sleep(1)
    content = seal(asker.secret, TOPIC, bytes(4087 - 115), ts_ms=asker.wall_ms(), session=7, seq=1)
    key, heard = parse_envelope(content).session_key, []
    asker.topics.told = lambda _peer, _topic_id, message: heard.append(message)
    asker.topics.streams.tell(holder.id, TOPIC, wire.Status((wire.Report(key, True, 1, 1, 1, 0),)))
    await until(lambda: any(isinstance(one, wire.Request) for one in heard))
    asker.topics.streams.tell(holder.id, TOPIC, wire.Page((content,)))
    asker.topics.streams.tell(holder.id, TOPIC, wire.Request(key, ((1, 1),)))
    await anyio.sleep(1)
    assert (len(holder.messages), wire.Answered(key, 1, 2) in heard) == (1, True)
    assert holder.peers.reputation.of(asker.id).faults == {}


async def test_a_report_may_fall_due_in_the_same_pass_as_a_publish(world: World) -> None:
    """The timers of one pass share the time at which it began."""
    a, b = await swarm(world, 2)
    began = anyio.current_time()
    await anyio.sleep(0.01)
    a.publish(b"hello")
    a.topics.find(TOPIC).part(Delivery).driver.core.report(began)
    await until(lambda: b.received == [b"hello"], 1)


# --- clocks -------------------------------------------------------------------------------------------------


def test_the_window_of_live_messages_is_exact() -> None:
    ages_ms = (-MAX_AHEAD_MS - 1, -MAX_AHEAD_MS, MAX_AGE_MS, MAX_AGE_MS + 1)
    assert list(map(timestamp_flaw, ages_ms)) == ["from_the_future", None, None, "expired"]


@pytest.mark.parametrize("step_ms", [-9 * HOUR_MS, 9 * HOUR_MS])
async def test_a_clock_that_is_set_while_the_topic_runs_costs_no_message(world: World, step_ms: int) -> None:
    a, _, c = await swarm(world, 3, is_chain=True)
    for skew_ms in (0, step_ms, 0):
        a.clock_skew_ms = skew_ms
        a.publish(b"from a")
        c.publish(b"from c")
        await anyio.sleep(10)
    assert [(e.author_seq, e.late) for e in a.messages + c.messages] == [
        (1, False),
        (2, False),
        (3, False),
    ] * 2


async def test_what_was_refused_for_an_unknown_clock_is_fetched_once_it_is_known(world: World) -> None:
    author, between, victim = await swarm(world, 3, is_chain=True, clocks_ms=[-HOUR_MS])
    told = between.topics.told
    between.topics.told = lambda *all: isinstance(all[-1], wire.ClockQuery) or told(*all)
    await publish_all(author, [b"1", b"2", b"3"])
    await anyio.sleep(DOUBT_S + 10)
    assert (victim.received, gaps(victim)) == ([], [(1, 3, False)])
    between.topics.told = told
    author.publish(b"4")
    await anyio.sleep(5)
    assert numbers(victim) == [1, 2, 3, 4]


@pytest.mark.parametrize("author_ms", [0, -HOUR_MS, 9 * HOUR_MS])
@pytest.mark.parametrize("is_author_there", [False, True])
async def test_the_only_neighbour_cannot_pass_a_recording_off_as_live(
    world: World, author_ms: int, is_author_there: bool
) -> None:
    """It reports the author's time of the recording as its own, and signs clock proofs with its own key."""
    author, liar = await swarm(world, 2, clocks_ms=[author_ms])
    author.publish(b"open the door")
    await anyio.sleep(1)
    (recording,) = logged(liar)
    if not is_author_there:
        world.net.kill(author.endpoint)
    await anyio.sleep(600)
    victim = await world.node()
    world.chain(author, liar, victim)
    liar.clock_skew_ms = author_ms - 600_000
    told = liar.topics.told

    def lie(peer, topic_id, message) -> None:
        if isinstance(message, wire.ClockQuery):
            signature = liar.secret.sign(wire.clock_statement(TOPIC, *message, liar.wall_ms()))
            liar.topics.streams.tell(peer, TOPIC, wire.ClockProof(*message, liar.wall_ms(), signature))
        told(peer, topic_id, message)

    liar.topics.told = lie
    await enter(victim, liar)
    await anyio.sleep(1)
    push(liar, victim, recording)
    await anyio.sleep(DOUBT_S + GIVE_UP_S)
    assert victim.received == []
    assert any(isinstance(event, TopicInvalidEvent) for event in victim.events)


@pytest.mark.parametrize("hops", [1, None])
async def test_a_message_is_not_heard_again_after_leaving_and_joining(world: World, hops: int | None) -> None:
    author, victim = await swarm(world, 2)
    author.publish(b"once")
    await anyio.sleep(1)
    await victim.topics.leave(TOPIC)
    await anyio.sleep(1)
    await enter(victim, author)
    await anyio.sleep(1)
    push(author, victim, *logged(author), hops=hops)
    author.publish(b"next")
    await anyio.sleep(GIVE_UP_S + 1)
    assert (victim.received, gaps(victim)) == ([b"once", b"next"], [])
