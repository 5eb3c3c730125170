"""A peer that sends too fast gets its flow control credit later; nothing is dropped."""

from __future__ import annotations

import pytest

from kukuri_sidecar.node.peers.receive_rate_limit import CREDIT_INTERVAL_S, SLACK, ReceiveRateLimit


@pytest.mark.parametrize(("messages", "waits"), [(1_999, False), (2_000, False), (2_001, True)])
def test_the_burst_of_messages_is_exact(messages: int, waits: bool) -> None:
    intake = ReceiveRateLimit(messages_per_s=1_000, bytes_per_s=1 << 20)
    assert (intake.take(0.0, 3, messages, 10) > 0) is waits
    assert intake.release(1.0) == ({3: 10} if waits else {}, 0.0)


@pytest.mark.parametrize(("size", "waits"), [(999, False), (1_000, False), (1_001, True)])
def test_the_burst_of_bytes_is_exact(size: int, waits: bool) -> None:
    intake = ReceiveRateLimit(messages_per_s=1_000, bytes_per_s=1_000)
    assert (intake.take(0.0, 3, 1, size) > 0) is waits


def test_credit_is_held_per_stream_and_returned_once() -> None:
    intake = ReceiveRateLimit(messages_per_s=10, bytes_per_s=1 << 20)
    assert intake.take(0.0, 3, 20, 100) == 0
    assert intake.take(0.0, 3, 10, 100) == pytest.approx(1 / SLACK)
    assert intake.take(0.0, 7, 5, 50) == pytest.approx(1.5 / SLACK)
    assert intake.release(1.5) == ({3: 100, 7: 50}, 0.0)
    assert intake.release(1.5) == ({}, 0.0)
    assert intake.take(2.0, 3, 1, 100) == 0


def test_a_long_debt_is_paid_off_in_portions() -> None:
    """Some credit is returned every second: a peer that goes on is slowed down evenly.

    A peer that has stopped loses nothing.
    """
    intake = ReceiveRateLimit(messages_per_s=10, bytes_per_s=1 << 20)
    assert intake.take(0.0, 3, 20 + round(10 * SLACK * 10), 1_000) == pytest.approx(10.0)
    now, returned = 0.0, []
    while True:
        now += CREDIT_INTERVAL_S
        credit, wait_s = intake.release(now)
        returned.append(credit.get(3, 0))
        if not wait_s:
            break
        assert wait_s <= CREDIT_INTERVAL_S
    assert (sum(returned), max(returned)) == (1_000, pytest.approx(100, abs=1))
    assert now == pytest.approx(10.0)
