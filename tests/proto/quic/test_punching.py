"""Hole punching: times of queries and pings, and two routers that block unsolicited packets."""

from __future__ import annotations

from math import inf

import pytest

from kukuri_sidecar.proto.quic.punching import (
    ASK_AGAIN_S,
    ASKED_BURST,
    MAX_ASKS,
    MAX_UNANSWERED,
    PINGS_AT_S,
    Punching,
    PunchPing,
    SendAddresses,
    Step,
)
from kukuri_sidecar.wire.addr import SocketAddr

HERE, THERE = (SocketAddr("198.51.100.7", 1),), (SocketAddr("203.0.113.7", 2),)


def play(punching: Punching, now: float) -> list[tuple[float, Step]]:
    """Let time pass until nothing is due; return the steps with their times since ``now``."""
    steps, start = [], now
    while (due := punching.deadline()) != inf:
        assert due > now
        now = due
        steps += [(round(now - start, 6), step) for step in punching.on_deadline(now)]
    return steps


def test_both_ping_several_times_once_they_know_of_each_other() -> None:
    ours, theirs = Punching(), Punching()
    (question,) = ours.begin(0.0)
    assert question == SendAddresses(1, is_answer=False)
    assert theirs.asked(1, HERE, 0.0) == [SendAddresses(1, is_answer=True), PunchPing(HERE)]
    assert ours.answered(1, THERE, 0.0) == [PunchPing(THERE)]
    assert ours.is_mutual
    assert theirs.is_mutual
    assert play(ours, 0.0) == [(at, PunchPing(THERE)) for at in PINGS_AT_S[1:]]
    assert play(theirs, 0.0) == [(at, PunchPing(HERE)) for at in PINGS_AT_S[1:]]


def test_a_lost_answer_is_repeated_without_new_pings() -> None:
    theirs = Punching()
    theirs.asked(1, HERE, 0.0)
    assert theirs.asked(1, HERE, 0.5) == [SendAddresses(1, is_answer=True)]
    assert len(theirs.asked(2, HERE, 1.0)) == 2


def test_answers_that_nobody_asked_for_ping_nobody() -> None:
    ours = Punching()
    assert ours.answered(0, THERE, 0.0) == []
    ours.begin(0.0)
    assert ours.answered(2, THERE, 0.0) == []
    assert ours.answered(1, THERE, 0.0) == [PunchPing(THERE)]
    assert ours.answered(1, HERE, 0.0) == []


def test_an_answer_that_has_waited_behind_a_transfer_counts() -> None:
    ours = Punching()
    for _ in range(MAX_UNANSWERED):
        ours.begin(0.0)
    play(ours, 0.0)
    assert ours.answered(MAX_UNANSWERED, THERE, 4.0) == [PunchPing(THERE)]
    assert ours.begin(5.0)


def test_who_is_nowhere_is_expected_from_anywhere() -> None:
    """Its router uses a separate port per destination, which is unknown until its ping arrives."""
    ours = Punching()
    ours.begin(0.0)
    assert ours.answered(1, (), 0.0) == [PunchPing(())]


def test_a_plain_node_is_asked_a_few_times_and_then_left_in_peace() -> None:
    ours = Punching()
    for attempt in range(1, MAX_UNANSWERED + 1):
        question = SendAddresses(attempt, is_answer=False)
        assert ours.begin(0.0) == [question]
        assert play(ours, 0.0) == [(n * ASK_AGAIN_S, question) for n in range(1, MAX_ASKS)]
    assert ours.begin(0.0) == []


@pytest.mark.parametrize("count", [ASKED_BURST - 1, ASKED_BURST, ASKED_BURST + 1])
def test_a_peer_may_not_ask_all_the_time(count: int) -> None:
    theirs = Punching()
    assert sum(theirs.may_be_asked(0.0) for _ in range(count)) == min(count, ASKED_BURST)
