"""Rate limit of handshakes with an address that unknown peers announced."""

from __future__ import annotations

import pytest

from kukuri_sidecar.node.peers.dial_rate_limit import HANDSHAKES_PER_MINUTE, MAX_KNOCKED, DialRateLimit

VICTIM = "203.0.113.7"


def test_ten_a_minute() -> None:
    rate_limit = DialRateLimit()
    assert [rate_limit.may(VICTIM, 0.0) for _ in range(HANDSHAKES_PER_MINUTE + 1)] == [True] * 10 + [False]
    assert rate_limit.may("203.0.113.8", 0.0), "others have their own"
    assert not rate_limit.may(VICTIM, 5.9)
    assert rate_limit.may(VICTIM, 6.0)


def test_loopback_has_no_budget() -> None:
    assert all(DialRateLimit().may(ip, 0.0) for ip in ("127.0.0.1", "::1") for _ in range(100))


@pytest.mark.parametrize(("others", "is_forgotten"), [(MAX_KNOCKED - 1, False), (MAX_KNOCKED, True)])
def test_the_memory_is_bounded(others: int, is_forgotten: bool) -> None:
    rate_limit = DialRateLimit()
    for _ in range(HANDSHAKES_PER_MINUTE):
        rate_limit.may(VICTIM, 0.0)
    for number in range(others):
        rate_limit.may(f"198.18.{number >> 8}.{number & 255}", 0.0)
    assert rate_limit.may(VICTIM, 0.0) is is_forgotten
