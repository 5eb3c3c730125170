"""Writes lines to a pipe in their order, and never makes a caller wait for the reader."""

from __future__ import annotations

import os
import select
import sys
import threading
from contextlib import suppress
from queue import SimpleQueue
from typing import IO


class Outbox:
    """A caller writes its own line if none is queued and the pipe takes it whole.

    That spares waking the thread in ``serve``, which costs as much as a small call.
    """

    def __init__(self, pipe: IO[bytes]) -> None:
        self._pipe = pipe
        self._lines: SimpleQueue[bytes | None] = SimpleQueue()
        self._unwritten = 0  # It stays above 0 once the pipe is closing or broken.
        self._lock = threading.RLock()  # A signal handler or a finalizer may interrupt `put` with another.

    def put(self, line: bytes | None) -> None:
        """Write a line soon. None closes the pipe."""
        with self._lock:
            if line and not self._unwritten and self._takes(line):
                with suppress(OSError):  # The reader has exited, which its other pipe reports.
                    os.write(self._pipe.fileno(), line)
            else:
                self._unwritten += 1
                self._lines.put(line)

    def serve(self) -> None:
        """Write the queued lines, until the pipe is closed or broken."""
        with suppress(OSError), self._pipe as pipe:
            while line := self._lines.get():
                pipe.write(line)
                pipe.flush()
                with self._lock:
                    self._unwritten -= 1

    def _takes(self, line: bytes) -> bool:
        """A writable pipe has room for PIPE_BUF bytes. Windows cannot tell."""
        if sys.platform != "win32" and hasattr(select, "poll") and len(line) <= select.PIPE_BUF:
            poll = select.poll()
            poll.register(self._pipe, select.POLLOUT)
            return [events for _, events in poll.poll(0)] == [select.POLLOUT]
        return False
