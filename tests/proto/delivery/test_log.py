"""The bounds of the log and of the set of delivered numbers."""

from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.proto.delivery import log as limits
from kukuri_sidecar.proto.delivery.answers import _oldest
from kukuri_sidecar.proto.delivery.log import ENTRY_BYTES, KEEP_S, MAX_LOG_BYTES, Log, Logged, Session
from kukuri_sidecar.proto.delivery.number_set import MAX_RANGES, NumberSet

TOPIC, PEER = b"t" * 32, b"p" * 32
AROUND = pytest.mark.parametrize("beyond", [-1, 0, 1])


def keep(log: Log, session: Session, size: int, at: float = 0.0) -> None:
    log.add(session, session.top + 1, Logged(bytes(size - ENTRY_BYTES), at, PEER, 0))


@given(st.lists(st.integers(1, 40)))
def test_the_number_set_is_a_set(numbers: list[int]) -> None:
    ours = NumberSet()
    for number in numbers:
        ours.add(number)
    assert {number for number in range(42) if number in ours} == set(numbers)
    in_holes = [number for first, last in ours.holes(5, 30) for number in range(first, last + 1)]
    assert in_holes == sorted(set(range(5, 31)) - set(numbers))


@AROUND
def test_too_many_holes_fill_the_lowest_and_lose_no_number(beyond: int) -> None:
    ours, numbers = NumberSet(), range(1, 2 * (MAX_RANGES + beyond), 2)
    for number in numbers:
        ours.add(number)
    assert all(number in ours for number in numbers)
    assert (2 in ours, 4 in ours) == (beyond > 0, False)


@AROUND
def test_a_full_log_evicts_from_the_largest_session(beyond: int) -> None:
    log = Log()
    quiet, loud = log.session(TOPIC, b"quiet"), log.session(TOPIC, b"loud")
    keep(log, quiet, 1 << 20)
    for _ in range((MAX_LOG_BYTES >> 20) - 2):
        keep(log, loud, 1 << 20)
    keep(log, loud, (1 << 20) + beyond)
    assert (1 in quiet.messages, 1 in loud.messages, 2 in loud.messages) == (True, beyond <= 0, True)
    assert log.size_bytes <= MAX_LOG_BYTES


def test_age_drops_only_what_was_delivered() -> None:
    log = Log()
    session = log.session(TOPIC, b"key")
    for at in (0.0, 0.0, 1.0):
        keep(log, session, 300, at)
    session.next = 2
    log.on_deadline(KEEP_S - 0.001)
    assert list(session.messages) == [1, 2, 3]
    log.on_deadline(KEEP_S + 1)
    assert list(session.messages) == [2, 3]


@AROUND
def test_sessions_are_bounded_and_claims_evict_no_real_one(beyond: int) -> None:
    log = Log()
    for number in range(limits.MAX_SESSIONS + beyond):
        log.touch(log.session(TOPIC, b"real %d" % number), float(number))
    for number in range(limits.MAX_UNPROVEN_SESSIONS + beyond):
        log.session(TOPIC, b"claimed %d" % number)
    assert [bool(log.find(TOPIC, key)) for key in (b"real 0", b"claimed 0", b"real 1")] == [
        beyond <= 0
    ] * 2 + [True]
    assert (log.forgot_at == 0.0) == (beyond > 0)


@given(st.lists(st.floats(0, 30), max_size=100), st.floats(0, 1))
def test_a_session_never_overstates_how_far_it_was(pauses: list[float], share: float) -> None:
    session, now, moves = Session(TOPIC, b"key"), 0.0, []
    for number, pause_s in enumerate(pauses, 2):
        now += pause_s
        session.move(number, now)
        moves.append((now, number))
    moment = share * now
    assert session.next_at(moment) <= max((number for at, number in moves if at < moment), default=0)
    assert len(session.marks) <= limits.MAX_MARKS


@pytest.mark.parametrize(("awaited", "oldest"), [(1, 1), (2, 2), (4, 3)])
def test_a_message_that_is_still_awaited_is_not_called_gone(awaited: int, oldest: int) -> None:
    log = Log()
    session = log.session(TOPIC, b"key")
    log.add(session, 3, Logged(b"third", 0.0, PEER, 0))
    session.next = awaited
    without_history = SimpleNamespace(driver=SimpleNamespace(store=None))
    assert _oldest(without_history, session, 1) == oldest
