"""Times searches by name, for the metrics."""

from __future__ import annotations

from collections.abc import Callable

import anyio


class Stopwatch:
    """Reports how long the look-up took in which one way of meeting first found a member of a topic.

    Earlier look-ups do not count, because they measure how long nobody else was there.
    """

    def __init__(self, report: Callable[[float], None] = lambda _: None) -> None:
        self.is_stopped = False
        self._report = report
        self._began_at = 0.0

    def restart(self) -> None:
        """Note that a look-up begins."""
        self._began_at = anyio.current_time()

    def elapsed_s(self) -> float:
        """Return the time since the latest look-up began."""
        return anyio.current_time() - self._began_at

    def stop(self, elapsed_s: float | None = None) -> None:
        """Note that a member was found, now or after ``elapsed_s``. Only the first call counts."""
        if not self.is_stopped:
            self.is_stopped = True
            self._report(self.elapsed_s() if elapsed_s is None else elapsed_s)
