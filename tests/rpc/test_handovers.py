"""The source of an event learns exactly once whether it was written."""

import pytest

from kukuri_sidecar.events import PeerMessageEvent
from kukuri_sidecar.rpc.event_queue import MAX_EVENTS
from kukuri_sidecar.rpc.feed import Feed

EVENT = PeerMessageEvent("11" * 32, "id", b"hello")


def handed_over(*patterns: str) -> tuple[Feed, list[bool]]:
    feed, outcomes = Feed(lambda: None), []
    for pattern in patterns:
        feed.release(feed.subscribe([pattern], None))
    assert feed.hand_over(EVENT, 0, outcomes.append) == ("*" in patterns)
    return feed, outcomes


def write_all(feed: Feed) -> None:
    while feed.take():
        feed.handovers.written()


def test_success_comes_once_and_only_after_the_write() -> None:
    feed, outcomes = handed_over("*", "*")
    feed.handovers.written()
    assert feed.take()
    assert outcomes == []
    write_all(feed)
    feed.resume(1, 0, 0)
    feed.release(1)
    write_all(feed)
    assert outcomes == [True]


@pytest.mark.parametrize(
    ("patterns", "expected"), [(["log"], []), (["*", "log"], [False]), (["*", "*"], [True])]
)
def test_unsubscribing_drops_one_copy(patterns: list[str], expected: list[bool]) -> None:
    feed, outcomes = handed_over(*patterns)
    feed.unsubscribe(1)
    write_all(feed)
    assert outcomes == expected


@pytest.mark.parametrize("beyond", [-1, 0, 1])
def test_an_event_that_a_full_queue_drops_is_a_failure(beyond: int) -> None:
    feed, outcomes = handed_over("*")
    for _ in range(MAX_EVENTS - 1 + beyond):
        feed.publish(EVENT, 0, 0)
    write_all(feed)
    assert outcomes == [beyond <= 0]
