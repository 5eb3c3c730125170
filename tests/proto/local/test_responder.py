"""Timing of multicast queries and answers, compatible with swarm-discovery 0.6.6 src/sender.rs."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise
from math import inf
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kukuri_sidecar.proto.local.responder import (
    ANSWER_DELAY_S,
    ENOUGH_ANSWERS,
    LEAST_DELAY_S,
    MAX_EXTRA_DELAYS,
    MESSAGES_BURST,
    REPEAT_S,
    REST_S,
    TAU_S,
    AnnounceRecord,
    EndpointFound,
    EndpointGone,
    Introduce,
    LocalCore,
    LocalEffect,
    Look,
    MulticastReceived,
    SendMulticast,
)
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.local_record import LocalRecord, encode_goodbye, encode_question, encode_record

QUESTION = encode_question()


def record(number: int, port: int = 4433) -> LocalRecord:
    return LocalRecord(EndpointId(number.to_bytes(32, "big")), (SocketAddr(f"10.0.0.{number % 250}", port),))


ME = record(1)
OUR_ANSWER = encode_record(ME)


def answer(number: int) -> MulticastReceived:
    return MulticastReceived(encode_record(record(number)), f"10.0.0.{number % 250}")


def core(rng: Random) -> LocalCore:
    new = LocalCore(ME.endpoint_id, rng)
    new.handle(AnnounceRecord(ME), 0.0)
    return new


def run(core: LocalCore, start: float, end: float) -> Iterable[tuple[float, LocalEffect]]:
    """Let time pass in the steps that the core requests."""
    now = start
    while (due := core.deadline()) <= end:
        now = max(now, due)
        yield from ((now, effect) for effect in core.on_deadline(now))
        assert core.deadline() > now


def settled(rng: Random) -> tuple[LocalCore, float]:
    """Return a core that waits for queries, and the time."""
    new = core(rng)
    list(run(new, 0.0, 10 * REST_S))
    return new, 10 * REST_S


def test_it_tells_and_asks_at_once(rng: Random) -> None:
    new = LocalCore(ME.endpoint_id, rng)
    assert new.handle(AnnounceRecord(ME), 0.0) == [SendMulticast(OUR_ANSWER)]
    assert new.on_deadline(0.0) == [SendMulticast(QUESTION)]


def test_alone_it_rests_more_and_more(rng: Random) -> None:
    asked = [at for at, effect in run(core(rng), 0.0, 600.0) if effect == SendMulticast(QUESTION)]
    assert asked[:2] == [0.0, REPEAT_S]
    pauses = [later - earlier for earlier, later in pairwise((asked[0], *asked[2:]))]
    assert TAU_S < pauses[0] < 1.2 * TAU_S + ANSWER_DELAY_S
    assert all(REST_S < pause < 1.2 * REST_S for pause in pauses[7:])
    assert len(asked) < 8 + 600 / REST_S


def test_a_first_question_that_somebody_answers_is_not_repeated(rng: Random) -> None:
    node = core(rng)
    assert node.on_deadline(0.0) == [SendMulticast(QUESTION)]
    node.handle(answer(2), 0.1)
    assert [at for at, effect in run(node, 0.1, TAU_S) if effect == SendMulticast(QUESTION)] == []


def test_a_question_is_answered_in_its_family(rng: Random) -> None:
    node, now = settled(rng)
    assert node.handle(MulticastReceived(QUESTION, "10.0.0.2"), now) == []
    effects = list(run(node, now, now + 3 * ANSWER_DELAY_S))
    assert [effect for _, effect in effects] == [SendMulticast(OUR_ANSWER, is_ipv6=False)]
    later = now + 1.0
    node.handle(MulticastReceived(QUESTION, "fe80::1"), later)
    assert [e for _, e in run(node, later, later + 3 * ANSWER_DELAY_S)] == [
        SendMulticast(OUR_ANSWER, is_ipv6=True)
    ]


@pytest.mark.parametrize("nodes", [ENOUGH_ANSWERS - 1, ENOUGH_ANSWERS, ENOUGH_ANSWERS + 1])
def test_who_is_wanted_in_any_case_answers_at_once(rng: Random, nodes: int) -> None:
    """With few nodes all must answer, so none waits for others, not even at the second query."""
    node, now = settled(rng)
    for other in range(2, 1 + nodes):
        node.handle(answer(other), now)
    waited = []
    for _ in range(10):
        now += 1.0
        node.handle(MulticastReceived(QUESTION, "10.0.0.2"), now)
        waited += [
            at - now for at, effect in run(node, now, now + 0.9) if effect == SendMulticast(OUR_ANSWER, False)
        ]
    assert len(waited) == 10
    assert (max(waited) < 2 * LEAST_DELAY_S) == (nodes <= ENOUGH_ANSWERS)


class First(Random):
    """A random generator whose delays are always the shortest."""

    def random(self) -> float:
        return 0.0


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_who_answered_last_lets_others_go_first_but_not_for_ever(over: int) -> None:
    node, now = settled(First())
    for other in range(2, 1 + ENOUGH_ANSWERS * (MAX_EXTRA_DELAYS + over)):
        node.handle(answer(other), now)
        now += 0.1  # below the rate limit for received messages
    for extra_s in (0.0, ANSWER_DELAY_S * min(MAX_EXTRA_DELAYS + over, MAX_EXTRA_DELAYS)):
        node.handle(MulticastReceived(QUESTION, "10.0.0.2"), now)
        answered = [
            at for at, effect in run(node, now, now + 2.0) if effect == SendMulticast(OUR_ANSWER, False)
        ]
        assert answered == [pytest.approx(now + LEAST_DELAY_S + extra_s)]
        now += 3.0


def test_when_enough_others_answer_it_stays_silent(rng: Random) -> None:
    node, now = settled(rng)
    node.handle(MulticastReceived(QUESTION, "10.0.0.2"), now)
    assert node.handle(answer(2), now) == [EndpointFound(record(2))]
    assert node.handle(answer(3), now) == [EndpointFound(record(3))]
    assert list(run(node, now, now + 1.0)) == []


def test_a_newcomer_hears_of_us_whoever_else_answers(rng: Random) -> None:
    node, now = settled(rng)
    node.handle(Introduce(), now)
    for number in range(2, 6):
        node.handle(answer(number), now)
    assert SendMulticast(OUR_ANSWER) in [effect for _, effect in run(node, now, now + 1.0)]


def test_our_own_words_come_back_and_mean_nothing(rng: Random) -> None:
    node, now = settled(rng)
    assert node.handle(MulticastReceived(OUR_ANSWER, "10.0.0.1"), now) == []
    assert len(node.cache) == 0


def test_to_look_means_to_ask_soon_and_often(rng: Random) -> None:
    node, now = settled(rng)
    now += 1.0
    node.handle(Look(), now)
    asked = [at for at, effect in run(node, now, now + 3.0) if effect == SendMulticast(QUESTION)]
    assert asked[0] == now
    assert len(asked) >= 3
    node.handle(Look(), asked[-1])
    assert node.deadline() > asked[-1]  # repeated requests do not cause more queries


def test_goodbyes(rng: Random) -> None:
    node, now = settled(rng)
    node.handle(answer(2), now)
    goodbye = encode_goodbye(record(2).endpoint_id)
    assert node.handle(MulticastReceived(goodbye, "10.0.0.2"), now) == [EndpointGone(record(2).endpoint_id)]
    assert node.handle(MulticastReceived(goodbye, "10.0.0.2"), now) == []
    assert node.handle(AnnounceRecord(None), now) == [SendMulticast(encode_goodbye(ME.endpoint_id))]
    assert node.handle(AnnounceRecord(None), now) == []
    node.handle(MulticastReceived(QUESTION, "10.0.0.2"), now)
    assert not [effect for _, effect in run(node, now, now + 1.0) if effect != SendMulticast(QUESTION)]


def test_who_falls_silent_is_gone_after_two_minutes(rng: Random) -> None:
    node, now = settled(rng)
    node.handle(answer(2), now)
    gone = [
        at - now
        for at, effect in run(node, now, now + 600.0)
        if effect == EndpointGone(record(2).endpoint_id)
    ]
    assert gone == [120.0]


@pytest.mark.parametrize("received", [MESSAGES_BURST - 1, MESSAGES_BURST, MESSAGES_BURST + 1, 5_000])
def test_a_flood_is_dropped_unread(rng: Random, received: float) -> None:
    node, now = settled(rng)
    for _ in range(int(received)):
        node.handle(MulticastReceived(QUESTION, "10.0.0.2"), now)
    assert node.counters.dropped == max(0, received - MESSAGES_BURST)
    for _ in range(100):
        node.handle(MulticastReceived(b"somebody's printer", "10.0.0.3"), now)
    # MDNS packets of other services do not count.
    assert node.counters.dropped == max(0, received - MESSAGES_BURST)


@given(
    st.lists(
        st.tuples(
            st.floats(0, 100),
            st.sampled_from([QUESTION, b"", encode_goodbye(record(2).endpoint_id)]).map(
                lambda data: MulticastReceived(data, "10.0.0.2")
            )
            | st.integers(1, 90).map(answer)
            | st.binary(max_size=60).map(lambda data: MulticastReceived(data + b"\x07_irohv1", "::1"))
            | st.sampled_from([Look(), Introduce(), AnnounceRecord(ME), AnnounceRecord(None)]),
        ),
        max_size=60,
    ),
    st.integers(0, 9),
)
@settings(max_examples=60)
def test_whatever_happens_time_goes_on(events: list[tuple[float, object]], seed: int) -> None:
    """No event raises an exception, and after a deadline the next one is later."""
    node, now = LocalCore(ME.endpoint_id, Random(seed)), 0.0
    for pause, event in events:
        list(run(node, now, now + pause))
        now += pause
        node.handle(event, now)
    assert sum(1 for _ in run(node, now, now + 1000.0)) < 500
    assert node.deadline() < inf


@pytest.mark.repeated
@pytest.mark.parametrize("is_named", [True, False])
def test_in_a_crowd_whoever_is_looked_for_answers_first(seed: int, is_named: bool) -> None:
    """With forty nodes and random turns it would take seconds until a given one answers."""
    late = []
    for wanted in range(2, 12):
        rng = Random(seed + wanted)
        newcomer, crowd = (
            LocalCore(ME.endpoint_id, rng),
            [LocalCore(record(n).endpoint_id, rng) for n in range(2, 42)],
        )
        for number, node in enumerate(crowd, 2):
            node.handle(AnnounceRecord(record(number)), 0.0)
            for other in range(2, 42):
                node.cache.hear(record(other), f"10.0.0.{other}", 0.0)
        now = 10.0
        newcomer.handle(Look(record(wanted).endpoint_id if is_named else None), now)
        while newcomer.cache.get(record(wanted).endpoint_id) is None:
            now = max(now, min(node.deadline() for node in (newcomer, *crowd)))
            said = [(number, node.on_deadline(now)) for number, node in enumerate((newcomer, *crowd), 1)]
            for number, effects in said:
                for effect in effects:
                    for node in (newcomer, *crowd) if isinstance(effect, SendMulticast) else ():
                        node.handle(MulticastReceived(effect.data, f"10.0.0.{number}"), now)
        late.append(now - 10.0)
    assert (max(late) < 0.1) == is_named


def test_a_crowd_answers_twice_and_everybody_is_heard(seed: int) -> None:
    """Thirty nodes on one network and a Rust node that queries every 0.7 s.

    Every query gets two or three answers, and over time every node answers.
    """
    rng = Random(seed)
    nodes = [LocalCore(record(n).endpoint_id, rng) for n in range(30)]
    for number, node in enumerate(nodes):
        node.handle(AnnounceRecord(record(number)), 0.0)
    now, answers, heard, next_question = 0.0, 0, set(), 20.0
    while now < 80.0:
        now = max(now, min(next_question, *(node.deadline() for node in nodes)))
        out = [(node, e) for node in nodes if node.deadline() <= now for e in node.on_deadline(now)]
        if now == next_question:
            next_question += TAU_S
            for node in nodes:
                node.handle(MulticastReceived(QUESTION, "10.0.0.251"), now)
        for sender, effect in out:
            if isinstance(effect, SendMulticast):
                answers += effect.data != QUESTION and now >= 20.0
                if effect.data != QUESTION and now >= 20.0:
                    heard.add(nodes.index(sender))
                for node in nodes:
                    node.handle(MulticastReceived(effect.data, f"10.0.0.{nodes.index(sender)}"), now)
    rounds = 60.0 / TAU_S
    assert rounds <= answers < 3 * rounds
    assert len(heard) == 30
