"""A second thread shares the checks of a page, and never changes or delays their result."""

import threading

import pytest

from kukuri_sidecar.rooms.replication.two_cores import SHARED_CHECKS, TwoCores

COUNT, PATIENCE_S = 2 * SHARED_CHECKS, 30


@pytest.mark.parametrize("bad", [None, *range(COUNT)])
def test_a_failure_counts_whichever_thread_finds_it(bad: int | None) -> None:
    thread_is_done, checked = threading.Event(), []

    def check(index: int) -> bool:
        if index == 0:
            assert thread_is_done.wait(PATIENCE_S)
        elif index in (bad, 1):
            thread_is_done.set()
        checked.append(index)
        return index != bad

    assert TwoCores().all_pass(check, COUNT) == (bad is None)
    assert checked[0] == COUNT - 1
    assert bad is not None or set(checked) == set(range(COUNT))


@pytest.mark.parametrize("bad", [None, COUNT - 1])
def test_the_caller_neither_waits_for_a_slow_thread_nor_gives_it_more(bad: int | None) -> None:
    cores, caller, jobs = TwoCores(), threading.current_thread(), []
    has_begun, may_end = threading.Event(), threading.Event()

    def check(index: int) -> bool:
        if threading.current_thread() is caller:
            assert has_begun.wait(PATIENCE_S)
        else:
            has_begun.set()
            may_end.wait()
        return index != bad

    try:
        for _ in range(2):
            assert cores.all_pass(check, COUNT) == (bad is None)
            jobs.append(cores._job)
    finally:
        may_end.set()
    assert jobs[0] is jobs[1]


@pytest.mark.parametrize("count", [0, SHARED_CHECKS - 1, SHARED_CHECKS])
def test_a_short_page_starts_no_thread(count: int) -> None:
    cores = TwoCores()
    assert cores.all_pass(lambda _: True, count)
    assert (cores._job is not None) == (count == SHARED_CHECKS)
