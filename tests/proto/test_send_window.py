"""Detection of our own standing queue, without leaving the link idle."""

from __future__ import annotations

from math import inf

import pytest

from kukuri_sidecar.proto.send_window import (
    LATE_S,
    SLACK_S,
    STANDING_S,
    SendWindow,
)

PATH_S = 0.05


class Path:
    """A sender with unlimited data behind a link of ``rate`` bytes/s; others' traffic adds ``others_s``."""

    def __init__(self, rate: float) -> None:
        self.rate, self.others_s = rate, 0.0
        self.window = SendWindow()
        self.now = 100.0
        self.waiting = 64 << 10  # our bytes in transit while there is no limit
        self.carried = 0

    def write(self, size: int = 1_000) -> float:
        """Write as soon as the window allows and wait for the answer; return the seconds that took."""
        limit = self.window.limit
        before = self.waiting if limit == inf else int(max(0, limit - size))
        self.window.wrote(size, before, self.now)
        took_s = PATH_S + self.others_s + (before + size) / self.rate
        self.now += took_s
        self.carried += before + size
        self.window.acknowledged(self.now)
        return took_s

    def pass_time(self, seconds: float) -> list[float]:
        end, times = self.now + seconds, []
        while self.now < end:
            times.append(self.write())
        return times


def test_nothing_is_limited_on_a_path_that_carries_it() -> None:
    path = Path(rate=10_000_000)
    path.pass_time(10)
    assert path.window.limit == inf


def test_one_late_write_is_a_loss_and_no_queue() -> None:
    path = Path(rate=10_000_000)
    path.write()
    for _ in range(20):
        path.others_s = 1.0
        path.write()
        path.others_s = 0.0
        path.write()
        assert path.window.limit == inf


def test_a_queue_of_our_own_becomes_short_and_the_line_stays_busy() -> None:
    path = Path(rate=1_000_000)
    path.pass_time(1)
    path.rate = 16_000  # 128 kbit/s
    path.pass_time(10)
    times = path.pass_time(20)
    assert sorted(times)[len(times) * 95 // 100] < 0.5
    assert sum(times) / len(times) > PATH_S + SLACK_S / 2


def test_more_room_is_found_within_five_seconds() -> None:
    path = Path(rate=16_000)
    path.window.wrote(1_000, 0, path.now)
    path.now += PATH_S
    path.window.acknowledged(path.now)
    path.pass_time(20)
    assert path.window.limit < 16_000
    path.rate = 1_000_000
    path.pass_time(5)
    assert path.window.limit > path.rate * PATH_S, "the line is busy all the time"


@pytest.mark.parametrize(("late_s", "limited"), [(STANDING_S - 0.001, False), (STANDING_S + 0.001, True)])
def test_the_queue_that_stands_is_exact(late_s: float, limited: bool) -> None:
    window = SendWindow()
    for now, took_s in ((0.0, PATH_S), (1.0, PATH_S + late_s), (2.0, PATH_S + late_s)):
        window.wrote(1_000, 50_000 if now else 0, now)
        window.acknowledged(now + took_s)
    assert (window.limit < inf) is limited


def test_a_write_that_nobody_will_acknowledge_holds_nothing_up() -> None:
    window = SendWindow()
    window.wrote(1_000, 0, 0.0)
    window.acknowledged(PATH_S)
    window.wrote(1_000, 0, 1.0)
    assert window.watch_at == inf, "one at a time"
    assert window.late_at == pytest.approx(1.0 + PATH_S + LATE_S)
    window.hold()
    assert window.limit == 0
    window.forget()
    assert (window.limit, window.late_at, window.watch_at) == (inf, inf, -inf)
