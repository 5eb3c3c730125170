"""Knows whether any thread is waiting for the profile's disk."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager


class Busy:
    """True while a thread is inside ``working``."""

    def __init__(self) -> None:
        self._jobs: list[None] = []  # Appending and popping are atomic, which adding to a number is not.

    def __bool__(self) -> bool:
        return bool(self._jobs)

    @contextmanager
    def working(self) -> Iterator[None]:
        """Count a block as work of the disk."""
        self._jobs.append(None)
        try:
            yield
        finally:
            self._jobs.pop()
