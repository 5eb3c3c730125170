"""A bandwidth cap covers reserved and measured bytes, and counts none of them twice."""

from __future__ import annotations

import pytest

from kukuri_sidecar.proto.allowance import BURST_S, Allowance

RATE = 10_000.0
BURST = int(BURST_S * RATE)


@pytest.mark.parametrize(("passed", "waits"), [(BURST - 1, False), (BURST, False), (BURST + 1, True)])
def test_the_burst_is_exact(passed: int, waits: bool) -> None:
    """Bytes before the start do not count."""
    assert (Allowance(RATE, total=500).wait_s(500 + passed, now=1.0) > 0) is waits


def test_what_was_promised_is_not_counted_again_when_it_passes() -> None:
    allowance = Allowance(RATE, total=0)
    allowance.promise(BURST + 1_000, now=0.0)
    assert allowance.wait_s(0, now=0.0) == pytest.approx(0.1)
    assert allowance.wait_s(BURST + 1_000, now=0.0) == pytest.approx(0.1)
    assert allowance.wait_s(BURST + 1_500, now=0.0) == pytest.approx(0.15), "and 500 that nobody promised"
    assert allowance.wait_s(BURST + 1_500, now=0.15) == 0.0


def test_whoever_waits_as_told_reaches_the_rate_and_no_more() -> None:
    allowance, now, total = Allowance(RATE, total=0), 0.0, 0
    while now < 10.0:
        wait_s = allowance.wait_s(total, now)
        now += wait_s
        if not wait_s:
            allowance.promise(1_000, now)
            total += 1_080  # with headers
    assert total == pytest.approx(10 * RATE, rel=0.05)


@pytest.mark.parametrize(("worth_s", "wait_s"), [(60, 0), (3_610, 10 - BURST_S)])
def test_the_traffic_of_an_idle_hour_is_paid_by_that_hour(worth_s: int, wait_s: float) -> None:
    assert Allowance(RATE, total=0).wait_s(int(worth_s * RATE), now=3_600.0) == pytest.approx(wait_s)
