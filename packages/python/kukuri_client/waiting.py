"""Lets threads wait for a condition."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from functools import partial
from math import inf
from typing import TypeVar

SIGNAL_S = 0.25

T = TypeVar("T")


def interruptibly(wait: Callable[[float], T], timeout_s: float | None) -> T:
    """Return the first truthy result of a wait of ``threading``, or a falsy one after the time-out.

    A signal that arrives just before such a wait begins does not end it, so the main thread waits in slices.
    """
    most_s = SIGNAL_S if threading.current_thread() is threading.main_thread() else threading.TIMEOUT_MAX
    deadline = inf if timeout_s is None else time.monotonic() + timeout_s
    while True:
        left_s = deadline - time.monotonic()
        if (found := wait(max(0.0, min(left_s, most_s)))) or left_s <= most_s:
            return found


class Waiters:
    """Threads that wait for a change of state."""

    def __init__(self) -> None:
        self._changed = threading.Condition()

    def wake(self) -> None:
        """Make every waiting thread poll again."""
        with self._changed:
            self._changed.notify_all()

    def until(self, poll: Callable[[], T], timeout_s: float | None) -> T:
        """Return the first truthy result of ``poll``, or a falsy result after the time-out."""
        with self._changed:
            return poll() or interruptibly(partial(self._changed.wait_for, poll), timeout_s)
