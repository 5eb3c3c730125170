"""The rule that dates our messages. tests/sim/test_dates.py tries it on whole nodes."""

import pytest

from kukuri_sidecar.node.topics.dates import MAX_LEAD_MS, Dates

NOW_MS, HOUR_MS = 1_800_000_000_000, 3_600_000


class Clock:
    def __init__(self, ahead_ms=0):
        self.now_ms = NOW_MS + ahead_ms
        self.dates = Dates(lambda: self.now_ms)

    def lead_ms(self, after_ms=0):
        self.now_ms += after_ms
        return self.dates.take(None) - self.now_ms


@pytest.mark.parametrize(
    ("ahead_ms", "lead_ms"),
    [(-1, 0), (0, 1), (MAX_LEAD_MS - 1, MAX_LEAD_MS), (MAX_LEAD_MS, MAX_LEAD_MS), (MAX_LEAD_MS + 1, 0)],
)
def test_only_a_date_within_reach_is_followed(ahead_ms, lead_ms):
    clock = Clock()
    for date_ms in (NOW_MS + ahead_ms, NOW_MS - 5, NOW_MS + HOUR_MS):
        clock.dates.note(date_ms)
    assert clock.lead_ms() == lead_ms


def test_a_date_comes_within_reach_while_the_answer_is_typed():
    clock = Clock()
    clock.dates.note(NOW_MS + 30_000)
    assert [clock.lead_ms(), clock.lead_ms(after_ms=10_000)] == [0, 20_001]


def test_a_burst_does_not_outrun_the_clock():
    clock = Clock()
    assert {clock.lead_ms(after_ms=number % 50 == 0) for number in range(1_000)} == {0}


def test_dates_do_not_fall_when_the_clock_is_set_back():
    clock = Clock()
    assert [clock.lead_ms(step) for step in (0, -10_000, 0, 4_000, 7_000)] == [0, 10_000, 10_000, 6_001, 0]


def test_what_was_heard_by_a_fast_clock_hides_nothing_after_its_correction():
    clock = Clock(HOUR_MS)
    clock.dates.note(clock.now_ms)
    clock.now_ms = NOW_MS
    assert clock.lead_ms() == 0
    clock.dates.note(NOW_MS + 7)
    assert clock.lead_ms() == 8


def test_clocks_cannot_drive_each_other_on():
    """Each is within reach of the next, and all answer each other without any time passing."""
    clocks = [Clock(ahead_ms) for ahead_ms in (0, 20_000, 40_000)]
    for _ in range(6_000):
        for author in clocks:
            date_ms = author.dates.take(None)
            assert 0 <= date_ms - author.now_ms <= MAX_LEAD_MS
            for other in clocks:
                if other is not author:
                    other.dates.note(date_ms)
    for clock in clocks:
        assert clock.lead_ms(after_ms=40_000 + MAX_LEAD_MS + 1) == 0
