from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from itertools import pairwise
from math import inf
from random import Random

import anyio
import anyio.to_thread
import pytest
from trio.testing import MockClock

from kukuri_sidecar.net.movable_timer import MAX_FUTILE_RINGS, STUCK_PAUSE_S, MovableTimer
from kukuri_sidecar.node.timer_queue import TIMERS_PER_PASS, TimerQueue

pytestmark = pytest.mark.anyio


@asynccontextmanager
async def running(timer_queue: TimerQueue) -> AsyncIterator[None]:
    async with anyio.create_task_group() as tasks:
        await tasks.start(timer_queue.run)
        yield
        tasks.cancel_scope.cancel()


class Diary:
    """Records the calls with their times."""

    def __init__(self) -> None:
        self.entries: list[tuple[float, object]] = []

    def note(self, name: object) -> Callable[[float], None]:
        def action(now: float) -> None:
            assert now == anyio.current_time()
            self.entries.append((round(now - self.start, 6), name))

        return action

    @property
    def names(self) -> list[object]:
        return [name for _, name in self.entries]

    start = 0.0


@pytest.fixture
async def diary() -> Diary:
    diary = Diary()
    diary.start = anyio.current_time()
    return diary


async def test_appointments_are_kept_in_time_and_in_order(diary: Diary) -> None:
    timer_queue = TimerQueue()
    async with running(timer_queue):
        for name, after in (("c", 3.0), ("a", 1.0), ("b1", 2.0), ("b2", 2.0)):
            timer_queue.set(name, diary.start + after, diary.note(name))
        await anyio.sleep(10)
    assert diary.entries == [(1.0, "a"), (2.0, "b1"), (2.0, "b2"), (3.0, "c")]


async def test_what_was_booked_before_the_start_is_kept(diary: Diary) -> None:
    timer_queue = TimerQueue()
    timer_queue.set("past", diary.start - 5, diary.note("past"))
    timer_queue.set("now", diary.start, diary.note("now"))
    timer_queue.set("-inf", -inf, diary.note("-inf"))
    timer_queue.set("later", diary.start + 1, diary.note("later"))
    async with running(timer_queue):
        await anyio.sleep(2)
    assert diary.entries == [(0.0, "-inf"), (0.0, "past"), (0.0, "now"), (1.0, "later")]


async def test_an_earlier_appointment_wakes_a_sleeping_agenda(diary: Diary) -> None:
    timer_queue = TimerQueue()
    async with running(timer_queue):
        timer_queue.set("late", diary.start + 100, diary.note("late"))
        await anyio.sleep(1)
        timer_queue.set("soon", diary.start + 2, diary.note("soon"))
        await anyio.sleep(1.5)
        assert diary.entries == [(2.0, "soon")]
        await anyio.sleep(100)
    assert diary.entries == [(2.0, "soon"), (100.0, "late")]


async def test_a_second_booking_replaces_the_first_action_and_all(diary: Diary) -> None:
    timer_queue = TimerQueue()
    async with running(timer_queue):
        timer_queue.set("key", diary.start + 5, diary.note("old"))
        timer_queue.set("key", diary.start + 1, diary.note("earlier"))
        await anyio.sleep(2)
        timer_queue.set("key", diary.start + 3, diary.note("old"))
        timer_queue.set("key", diary.start + 6, diary.note("later"))
        await anyio.sleep(10)
    assert diary.entries == [(1.0, "earlier"), (6.0, "later")]


async def test_cancelled_appointments_are_not_kept(diary: Diary) -> None:
    timer_queue = TimerQueue()
    async with running(timer_queue):
        timer_queue.set("a", diary.start + 1, diary.note("a"))
        timer_queue.set("b", diary.start + 1, diary.note("b"))
        timer_queue.cancel("a")
        timer_queue.cancel("a")
        timer_queue.set("b", inf, diary.note("b"))  # the same as cancel
        timer_queue.cancel("never booked")
        await anyio.sleep(5)
    assert diary.entries == []
    assert not timer_queue._actions


async def test_actions_may_book_and_cancel(diary: Diary) -> None:
    timer_queue = TimerQueue()

    def first(now: float) -> None:
        diary.note("first")(now)
        timer_queue.cancel("doomed")  # due at this very moment
        timer_queue.set("at once", now, diary.note("at once"))
        timer_queue.set("first", now + 2, diary.note("again"))

    async with running(timer_queue):
        timer_queue.set("first", diary.start + 1, first)
        timer_queue.set("doomed", diary.start + 1, diary.note("doomed"))
        timer_queue.set("other", diary.start + 1, diary.note("other"))
        await anyio.sleep(10)
    assert diary.entries == [(1.0, "first"), (1.0, "other"), (1.0, "at once"), (3.0, "again")]


async def test_who_books_itself_for_now_leaves_the_others_their_turn(diary: Diary) -> None:
    timer_queue = TimerQueue()

    def again(now: float) -> None:
        diary.note("again")(now)
        timer_queue.set("again", now, again)

    async with running(timer_queue):
        timer_queue.set("again", diary.start, again)
        timer_queue.set("other", diary.start, diary.note("other"))
        while diary.names.count("again") < 100:  # this task must get its turn between two calls
            await anyio.lowlevel.checkpoint()
    assert diary.names[:2] == ["again", "other"]


async def test_a_crowd_of_overdue_timers_lets_other_work_in_between(diary: Diary) -> None:
    timer_queue, seen = TimerQueue(), [0]
    for number in range(1_000):
        timer_queue.set(number, diary.start - 1 + number / 10_000, diary.note(number))
    async with running(timer_queue):
        while seen[-1] < 1_000:
            await anyio.lowlevel.checkpoint()
            seen.append(len(diary.entries))
    assert diary.names == list(range(1_000))
    assert max(b - a for a, b in pairwise(seen)) <= 4 * TIMERS_PER_PASS


@pytest.mark.parametrize("beyond", [-1, 0, 1])
async def test_a_stuck_deadline_is_slowed_down_and_logged_once(diary: Diary, caplog, beyond: int) -> None:
    def due() -> float:
        return diary.start - 1 if len(diary.entries) <= MAX_FUTILE_RINGS + beyond else inf

    with anyio.move_on_after(1):
        await MovableTimer().serve(due, diary.note("stuck"))
    assert diary.entries[-1][0] == pytest.approx((beyond + 1) * STUCK_PAUSE_S)
    assert len(caplog.records) == (beyond >= 0)


async def test_a_stuck_deadline_holds_up_no_other(diary: Diary) -> None:
    timer_queue = TimerQueue()

    def stuck(_: float) -> None:
        timer_queue.set("stuck", diary.start - 1, stuck)

    async with running(timer_queue):
        stuck(diary.start)
        timer_queue.set("other", diary.start + 0.5, diary.note("other"))
        await anyio.sleep(1)
    assert diary.names == ["other"]


async def test_a_failing_action_ends_the_agenda_loudly() -> None:
    timer_queue = TimerQueue()

    def fail(_: float) -> None:
        raise LookupError("a bug of ours")

    timer_queue.set("key", anyio.current_time() + 1, fail)
    with pytest.raises(LookupError):
        await timer_queue.run()


async def test_an_idle_agenda_sleeps(clock: MockClock, diary: Diary, monkeypatch: pytest.MonkeyPatch) -> None:
    """No code runs between deadlines: one look at the clock per wake-up."""
    timer_queue = TimerQueue()
    looks = 0
    original = anyio.current_time

    def count() -> float:
        nonlocal looks
        looks += 1
        return original()

    async with running(timer_queue):
        timer_queue.set("hour", diary.start + 3600, lambda _: None)
        await anyio.sleep(1)
        with monkeypatch.context() as patch:
            patch.setattr(anyio, "current_time", count)
            await anyio.sleep(7200)
    assert looks <= 2  # MockClock may wake up a rounding error before the deadline


@pytest.mark.parametrize("run", range(10))
async def test_any_sequence_is_as_a_sorted_list(diary: Diary, rng: Random, run: int) -> None:
    """Random set, replace and cancel calls from several tasks, compared with a sorted list."""
    timer_queue = TimerQueue()
    rng.seed(f"{rng.random()} {run}")
    model: dict[int, tuple[float, int]] = {}
    kept: list[tuple[float, int]] = []
    expected: list[tuple[float, int]] = []

    def note(key: int, serial: int) -> Callable[[float], None]:
        def action(now: float) -> None:
            kept.append((round(now - diary.start, 6), serial))
            at, booked = model.pop(key)
            expected.append((round(at, 6), booked))

        return action

    async with running(timer_queue):
        for serial in range(200):
            key = rng.randrange(12)
            if rng.random() < 0.2:
                timer_queue.cancel(key)
                model.pop(key, None)
            else:
                at = anyio.current_time() - diary.start + rng.choice([0.25, 0.5, 1.0, 7.0, rng.random()])
                timer_queue.set(key, diary.start + at, note(key, serial))
                model.pop(key, None)
                model[key] = (at, serial)
            if rng.random() < 0.5:
                await anyio.sleep(rng.choice([0.1, 0.25, 0.5]))
        await anyio.sleep(10)
    assert not model
    assert [serial for _, serial in kept] == [serial for _, serial in expected]
    late = [at - due for (at, _), (due, _) in zip(kept, expected, strict=True)]
    assert all(-1e-6 < one < 0.001 + 1e-6 for one in late), "in the next whole millisecond"
    assert [at for at, _ in kept] == sorted(at for at, _ in kept)


class TestOnTheRealLoop:
    """A node is created in a worker thread and runs on asyncio."""

    @pytest.fixture
    def anyio_backend(self) -> str:
        return "asyncio"

    async def test_an_agenda_may_be_made_and_filled_in_another_thread(self) -> None:
        called = anyio.Event()

        def compose() -> TimerQueue:
            timer_queue = TimerQueue()
            timer_queue.set("key", -inf, lambda _: called.set())
            return timer_queue

        timer_queue = await anyio.to_thread.run_sync(compose)
        with anyio.fail_after(5):
            async with running(timer_queue):
                await called.wait()

    async def test_appointments_are_not_kept_early(self) -> None:
        timer_queue, early, done = TimerQueue(), [], anyio.Event()
        for number in range(50):
            at = anyio.current_time() + number / 10_000

            def check(now: float, at: float = at, is_last: bool = number == 49) -> None:
                early.extend([now - at] if now < at else [])
                if is_last:
                    done.set()

            timer_queue.set(number, at, check)
        with anyio.fail_after(5):
            async with running(timer_queue):
                await done.wait()
        assert early == []
