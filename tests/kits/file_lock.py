"""Lets test workers take turns at building something that they share."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def locked(path: Path) -> Iterator[None]:
    import fcntl  # Windows lacks it, and must still collect the tests.

    with path.open("a") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield
