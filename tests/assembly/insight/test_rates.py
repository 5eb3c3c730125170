"""Rates over the last seconds or the last minute."""

import pytest

from kukuri_sidecar.assembly.insight.rates import MAX_NOTES, MINUTE_S, Rates


def test_growth_per_second_since_the_window_began() -> None:
    rates = Rates()
    for second in range(100):
        rates.note(float(second), (10 * second, 0 if second < 90 else 5))
    assert rates.per_s(99.0, (990, 5), 5.0) == [10.0, 0.0]
    assert rates.per_s(99.0, (990, 5), MINUTE_S) == [10.0, pytest.approx(5 / 60)]


def test_at_first_there_is_no_rate() -> None:
    rates = Rates()
    assert rates.per_s(7.0, (1_000,), MINUTE_S) == [0.0]
    rates.note(7.0, (1_000,))
    assert rates.per_s(7.1, (1_001,), MINUTE_S) == [1.0], "never over less than a second"


@pytest.mark.parametrize("seconds", [MAX_NOTES - 1, MAX_NOTES, MAX_NOTES + 1])
def test_a_minute_is_kept_however_often_it_is_looked(seconds: int) -> None:
    rates = Rates()
    for tenth in range(10 * seconds):
        rates.note(tenth / 10, (tenth,))
    assert len(rates._notes) <= MAX_NOTES
    now = seconds - 0.1
    assert rates.per_s(now, (10 * seconds - 1,), MINUTE_S) == [pytest.approx(10.0)]
