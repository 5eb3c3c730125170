"""A forked child inherits our objects and pipes, but not the threads and tasks that serve them."""

from __future__ import annotations

import os
import subprocess
from weakref import WeakSet

FORKED = (
    "this process was forked from the one that started the sidecar, and cannot use it: "
    "make the call in the parent, or start another sidecar here"
)

_processes: WeakSet[subprocess.Popen[bytes]] = WeakSet()


class Owner:
    """The process that has started a sidecar. Ask it before taking a lock, which a fork can leave held."""

    def __init__(self) -> None:
        self._pid: int | None = None

    def claim(self) -> None:
        """Note that this process starts the sidecar."""
        self.require()
        self._pid = os.getpid()

    @property
    def is_elsewhere(self) -> bool:
        """Whether this is a forked child, in which closing must do nothing."""
        return self._pid is not None and self._pid != os.getpid()

    def require(self) -> None:
        """Raise RuntimeError in a forked child."""
        if self.is_elsewhere:
            raise RuntimeError(FORKED)


def keep_from_children(process: subprocess.Popen[bytes]) -> None:
    """Take the pipes from each forked child, which would keep stdin open, or flush half a request again."""
    _processes.add(process)


def _drop_pipes() -> None:
    for process in _processes:
        for pipe in (process.stdin, process.stdout, process.stderr):
            if pipe and not pipe.closed:  # The descriptor stays in use, as the file object closes it later.
                nothing = os.open(os.devnull, os.O_RDWR)
                os.dup2(nothing, pipe.fileno(), inheritable=False)
                os.close(nothing)
    _processes.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_drop_pipes)
