"""The account of an answer's time, on processes that compute, sleep or wait for a core."""

from __future__ import annotations

import asyncio
import os
import sys
import time
from pathlib import Path

import anyio
import pytest

from adversary.arena import Outcome
from adversary.delays import Answer, Turns, timed
from adversary.report import COLUMNS, MAX_ANSWER_MS, ROWS, SIDECAR, cells, late_answers, problems

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.skipif(not Path("/proc/self/schedstat").exists(), reason="it asks Linux's scheduler"),
]
WORK_MS = 40
CHILD = f"""
import os, sys, time
def compute():
    end = time.thread_time() + {WORK_MS / 1e3}
    while time.thread_time() < end: pass
def spin():
    parent = os.getppid()
    print(flush=True)
    while os.getppid() == parent: pass
print(flush=True)
for line in sys.stdin:
    exec(line)
    print(flush=True)
"""


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


async def answer_to(code: str, *, has_rival: bool = False) -> Answer:
    async def ask() -> None:
        await child.stdin.send(f"{code}\n".encode())
        await child.stdout.receive()

    command = [sys.executable, "-S", "-c", CHILD]
    async with await anyio.open_process(command) as child, await anyio.open_process(command) as rival:
        try:
            for one in (child, rival):
                await one.stdout.receive()
                os.sched_setaffinity(one.pid, {min(os.sched_getaffinity(0))})
            if has_rival:
                await rival.stdin.send(b"spin()\n")
                await rival.stdout.receive()
            return await timed(child.pid, ask)
        finally:
            rival.kill()


async def test_computing_is_told_from_sleeping() -> None:
    busy, idle = await answer_to("compute()"), await answer_to(f"time.sleep({WORK_MS / 1e3})")
    assert idle.main.ran_ms < WORK_MS / 2 < busy.main.ran_ms
    assert min(busy.whole_ms, idle.whole_ms) >= WORK_MS
    assert busy.others == Turns()


async def test_a_process_that_is_kept_off_its_core_has_queued() -> None:
    answer = await answer_to("os.nice(6); compute()", has_rival=True)
    assert answer.main.queued_ms > answer.main.ran_ms > WORK_MS / 2


@pytest.mark.alone
@pytest.mark.parametrize("is_at_the_start", [True, False])
async def test_a_stall_of_the_lab_is_not_held_against_the_process(is_at_the_start: bool) -> None:
    def stall() -> None:
        end = time.thread_time() + WORK_MS / 1e3
        while time.thread_time() < end:
            pass

    async def ask() -> None:
        await anyio.lowlevel.checkpoint()
        if not is_at_the_start:
            stall()

    if is_at_the_start:
        asyncio.get_running_loop().call_soon(stall)
    answer = await timed(os.getpid(), ask)
    assert answer.took_ms < WORK_MS / 2 < min(answer.stalled_ms, answer.own.ran_ms)


@pytest.mark.parametrize(
    ("shares", "cause"),
    [
        ({"main": Turns(400, 60)}, "computing"),
        ({"others": Turns(400, 0)}, "computing"),
        ({"main": Turns(60, 400)}, "no free core"),
        ({"main": Turns(10, 10), "stolen_ms": 440}, "stolen"),
        ({"main": Turns(10, 10)}, "blocked"),
    ],
)
def test_a_late_answer_fails_whatever_its_cause_and_the_report_names_that(shares: dict, cause: str) -> None:
    outcome = Outcome(newcomers={"tried": 1, "in_3_s": 1}, back_after_s=1, answers=[Answer(MAX_ANSWER_MS)])
    row = next(one for one in ROWS if not one.checks)
    assert problems(row, outcome) == late_answers(row, outcome, SIDECAR) == []
    outcome.answers.append(Answer(467, **shares))
    assert problems(row, outcome) == [f"answers after 467 ms ({cause})"]
    (late,) = late_answers(row, outcome, SIDECAR)
    slowest = dict(zip(COLUMNS, cells(row, outcome, SIDECAR, ""), strict=True))["Slowest answer"]
    assert slowest.startswith(f"467 ms, {cause}: main thread ran ")
    assert late.endswith(slowest)
