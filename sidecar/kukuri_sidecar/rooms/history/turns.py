"""Shares the event loop and the memory for rows among the queries and indexes of all rooms of a node."""

from __future__ import annotations

from typing import Protocol

import anyio

from kukuri_sidecar.node.timer_queue import TimerQueue

SHORT_STEPS = 2  # Ours: a badge or a page without a search needs no more.
# An index gathers a batch of rows for each commit, because rows that are written together share their pages.
SMALL_BATCH_ROWS, LARGE_BATCH_ROWS = 256, 4_096
BATCHES = {SMALL_BATCH_ROWS: 4, LARGE_BATCH_ROWS: 1}  # So many at once take about 3 MB.
MARKS_AT_ONCE = 4  # Each holds up to 0.2 MB of sessions while it pauses.
LOOK_S = 0.25  # We look this often for an index that has a turn but cannot go on, as its room was left.


class Builder(Protocol):
    """What is known of ``queries.index.Index`` without importing it."""

    @property
    def is_working(self) -> bool:
        """Whether it can go on."""

    @property
    def is_awaited(self) -> bool:
        """Whether a query has asked for rows that it lacks."""

    def wake(self) -> None:
        """Take a step soon, which drops the batch if it cannot go on."""


class Turns:
    """Short work has its own line, so it never waits for long work to end.

    A query holds rows only during a step, an index only while it has the turn for a batch, and a read mark
    only while it holds ``for_mark``.
    """

    def __init__(self, timer_queue: TimerQueue) -> None:
        self._timer_queue = timer_queue
        self._short, self._long = anyio.Lock(), anyio.Lock()
        self.for_mark = anyio.Semaphore(MARKS_AT_ONCE, fast_acquire=True)
        self._batches: dict[Builder, int] = {}  # The rows that each may hold.
        self._waiting: dict[Builder, int] = {}  # The rows that each lacks.

    def for_step(self, steps_taken: int) -> anyio.Lock:
        """Return the lock for a query's next step. Many queries delay the network no more than two."""
        return self._short if steps_taken < SHORT_STEPS else self._long

    def batch_rows(self, builder: Builder) -> int | None:
        """Return how many rows an index may hold: 0 while it waits, and None if it has not asked."""
        return 0 if builder in self._waiting else self._batches.get(builder)

    def ask(self, builder: Builder, lacking_rows: int) -> int:
        """Return ``batch_rows``. The index is woken when its turn comes, and must ``give_back`` the turn."""
        self._waiting[builder] = lacking_rows
        self._serve()
        return self._batches.get(builder, 0)

    def give_back(self, builder: Builder) -> None:
        """End an index's turn or its wait, if any."""
        self._waiting.pop(builder, None)
        if self._batches.pop(builder, None):
            self._serve()

    def _serve(self, _: float = 0.0) -> None:
        """Those that a query waits for go first, and among them those that will be done soonest."""
        waiting, batches = self._waiting, self._batches
        for builder in [one for one in batches if not one.is_working]:
            del batches[builder]
            builder.wake()
        for builder in sorted(waiting, key=lambda one: (not one.is_awaited, waiting[one])):
            size = SMALL_BATCH_ROWS if waiting[builder] <= SMALL_BATCH_ROWS else LARGE_BATCH_ROWS
            if list(batches.values()).count(size) < BATCHES[size]:
                del waiting[builder]
                batches[builder] = size
                builder.wake()
        if batches:
            self._timer_queue.set(self, anyio.current_time() + LOOK_S, self._serve)
        else:
            self._timer_queue.cancel(self)
