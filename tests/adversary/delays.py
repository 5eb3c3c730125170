"""Times an answer of another process, and asks Linux's scheduler where that time went."""

from __future__ import annotations

import os
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import anyio

from bench.rows import stolen_s

TICK_S = 0.001


class Turns(NamedTuple):
    """The time on a core, and that spent waiting for one. A wait counts only once it is over."""

    ran_ms: float = 0.0
    queued_ms: float = 0.0

    def __str__(self) -> str:
        return f"ran {self.ran_ms:.0f}, queued {self.queued_ms:.0f}"


class Answer(NamedTuple):
    """One request. ``stalled_ms`` is the part of ``whole_ms`` in which our own event loop did not turn."""

    whole_ms: float = 0.0
    stalled_ms: float = 0.0
    main: Turns = Turns()
    others: Turns = Turns()  # The process's other threads, which can hold the lock of its interpreter.
    own: Turns = Turns()  # the measuring thread
    stolen_ms: float = 0.0  # The hypervisor has taken so much from all cores together, in steps of 10 ms.

    @property
    def took_ms(self) -> float:
        """The time that is held against the process."""
        return max(0.0, self.whole_ms - self.stalled_ms)

    @property
    def cause(self) -> str:
        """What has taken the largest share. A process that was blocked has waited for a disk or a lock."""
        shares = {
            "computing": self.main.ran_ms + self.others.ran_ms,
            "no free core": self.main.queued_ms + self.others.queued_ms,
            "stolen": self.stolen_ms,
        }
        shares["blocked"] = self.took_ms - sum(shares.values())
        return max(shares, key=shares.__getitem__)

    def __str__(self) -> str:
        return (
            f"{self.took_ms:.0f} ms, {self.cause}: main thread {self.main}; other threads {self.others}; "
            f"lab {self.own}, stalled {self.stalled_ms:.0f} more; stolen {self.stolen_ms:.0f}"
        )


async def timed(pid: int, ask: Callable[[], Awaitable[object]]) -> Answer:
    """Wait for the answer of a process."""
    stalled_s = 0.0

    def look() -> None:
        nonlocal stalled_s, looked_at
        before, looked_at = looked_at, anyio.current_time()
        stalled_s += max(0.0, looked_at - before - 2 * TICK_S)

    async def watch() -> None:
        while True:
            await anyio.sleep(TICK_S)
            look()

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(watch)
        stolen, own, theirs = stolen_s(), _own_turns(), _turns_of(pid)
        begun = looked_at = anyio.current_time()
        await ask()
        look()  # The loop can also stall after the watcher's last turn.
        later, own = _turns_of(pid), _between(own, _own_turns())
        spent = {thread: _between(theirs.get(thread, Turns()), one) for thread, one in later.items()}
        main = spent.pop(pid, Turns())
        others = Turns(*map(sum, zip(*spent.values(), strict=True)))
        answer = Answer(
            1e3 * (looked_at - begun), 1e3 * stalled_s, main, others, own, 1e3 * (stolen_s() - stolen)
        )
        tasks.cancel_scope.cancel()
    return answer


def _turns_of(pid: int) -> dict[int, Turns]:
    turns = {}
    for thread in map(int, os.listdir(f"/proc/{pid}/task")):
        with suppress(FileNotFoundError, ProcessLookupError):  # The thread has just ended.
            turns[thread] = _read(pid, thread)
    return turns


def _own_turns() -> Turns:
    return _read(os.getpid(), threading.get_native_id())


def _read(pid: int, thread: int) -> Turns:
    ran_ns, queued_ns, _ = Path(f"/proc/{pid}/task/{thread}/schedstat").read_text().split()
    return Turns(int(ran_ns) / 1e6, int(queued_ns) / 1e6)


def _between(before: Turns, after: Turns) -> Turns:
    return Turns(after.ran_ms - before.ran_ms, after.queued_ms - before.queued_ms)
