"""Order of payloads for a slow peer: our own before forwarded ones, topics in turn."""

from __future__ import annotations

import pytest

from kukuri_sidecar.node.peers.held_payloads import (
    LATE_S,
    MAX_PASSING_WAIT_S,
    HeldCounters,
    HeldPayload,
    HeldPayloads,
)
from kukuri_sidecar.wire.ids import MessageId, TopicId

A, B = TopicId(b"a" * 32), TopicId(b"b" * 32)


def held(*frames: str, counters: HeldCounters | None = None) -> HeldPayloads:
    """Return a queue of frames named by topic and number; a capital letter marks our own.

    All are added at 0.0.
    """
    queue = HeldPayloads(counters or HeldCounters())
    for name in frames:
        topic_id = {"a": A, "b": B}[name[0].lower()]
        passed_on = None if name[0].isupper() else (MessageId(name.encode() * 16), 1)
        queue.add(HeldPayload(topic_id, name.encode(), (), 0.0, passed_on))
    return queue


def drained(queue: HeldPayloads, now: float = 0.0) -> list[str]:
    taken = []
    while payload := queue.take(now):
        taken.append(payload.frame.decode())
    return taken


def test_our_own_go_first_and_topics_take_turns() -> None:
    queue = held("a1", "a2", "b1", "A1", "A2", "A3", "B1")
    assert (len(queue), queue.size) == (7, 14)
    assert drained(queue) == ["A1", "B1", "A2", "A3", "a1", "b1", "a2"]
    assert (len(queue), queue.size) == (0, 0)


@pytest.mark.parametrize(
    ("age_s", "left"), [(MAX_PASSING_WAIT_S - 0.01, ["A1", "a1"]), (MAX_PASSING_WAIT_S, ["A1"])]
)
def test_only_what_we_pass_on_grows_too_old(age_s: float, left: list[str]) -> None:
    counters = HeldCounters()
    assert drained(held("a1", "A1", counters=counters), age_s) == left
    assert (counters.delayed, counters.shed) == (2, 2 - len(left))


def test_what_is_dropped_is_kept_for_its_announcement() -> None:
    queue = held("a1", "b1", "A1")
    queue.make_room(1)
    assert drained(queue, MAX_PASSING_WAIT_S) == ["A1"]
    assert [one.frame for one in queue.dropped] == [b"a1", b"b1"]


def test_room_is_made_of_what_we_pass_on_alone() -> None:
    queue = held("a1", "A1", "a2", "b1")
    assert queue.make_room(3) == 4
    assert queue.make_room(3) == 2
    assert queue.make_room(1) == 0
    assert drained(queue) == ["A1"]


@pytest.mark.parametrize(("age_s", "late"), [(LATE_S - 0.01, False), (LATE_S, True)])
def test_only_our_own_can_be_late(age_s: float, late: bool) -> None:
    assert held("A1").is_late(age_s) is late
    assert not held("a1").is_late(age_s)


def test_a_topic_that_we_leave_gives_out_what_the_host_has_said_there() -> None:
    queue = held("a1", "A1", "A2", "B1")
    assert [one.frame for one in queue.take_topic(A)] == [b"A1", b"A2"]
    assert queue.topics() == [B]
    assert queue.size == 2


def test_a_long_round_trip_alone_does_not_make_a_payload_late() -> None:
    assert [held("A1").is_late(age_s, 2.5) for age_s in (9.9, 10, 10.1)] == [False, True, True]
