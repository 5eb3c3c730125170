"""``select.kqueue`` on Linux, with the part that we use, and the behaviour of XNU's sources.

bsd/kern/sys_pipe.c: a pipe is ready with as many bytes as requested, at most 16 KiB, or with EV_EOF once its
other end is closed. bsd/kern/kern_event.c: ESRCH for a process that has ended, reaped or not; EV_CLEAR
reports each change once.
"""

import errno
import select
import struct
import time
from collections.abc import Sequence
from dataclasses import dataclass

PIPE_BYTES = 16_384
TICK_S = 0.01
CONSTANTS = {  # <sys/event.h>
    "KQ_FILTER_READ": -1,
    "KQ_FILTER_PROC": -5,
    "KQ_EV_ADD": 0x1,
    "KQ_EV_CLEAR": 0x20,
    "KQ_EV_EOF": 0x8000,
    "KQ_NOTE_LOWAT": 0x1,
    "KQ_NOTE_EXIT": 0x8000_0000,
}


@dataclass
class Kevent:
    ident: int
    filter: int
    flags: int = 0
    fflags: int = 0
    data: int = 0


class Kqueue:
    def __init__(self) -> None:
        self._notes: list[Kevent] = []
        self._told: dict[int, object] = {}
        self.wakes = 0

    def control(self, changes: Sequence[Kevent] | None, max_events: int) -> list[Kevent]:
        for change in changes or ():
            assert change.flags == CONSTANTS["KQ_EV_ADD"] | CONSTANTS["KQ_EV_CLEAR"]
            if change.filter == CONSTANTS["KQ_FILTER_PROC"] and not _is_alive(change.ident):
                raise ProcessLookupError(errno.ESRCH, "No such process")
            self._notes.append(change)
        while max_events:
            for note in self._notes:
                state = _state(note)
                if state != self._told.get(id(note)):
                    self._told[id(note)] = state
                    if state is not None:
                        self.wakes += 1
                        return [state]
            time.sleep(TICK_S)
        return []


def _state(note: Kevent) -> Kevent | None:
    """Return the event that is due, if any."""
    if note.filter == CONSTANTS["KQ_FILTER_PROC"]:
        return None if _is_alive(note.ident) else Kevent(note.ident, note.filter)
    import fcntl
    import termios

    (count,) = struct.unpack("i", fcntl.ioctl(note.ident, termios.FIONREAD, bytes(4)))
    poll = select.poll()
    poll.register(note.ident, select.POLLRDHUP)
    is_closed = bool(poll.poll(0))
    wanted = min(note.data, PIPE_BYTES) if note.fflags & CONSTANTS["KQ_NOTE_LOWAT"] else 1
    if not is_closed and count < wanted:
        return None
    return Kevent(note.ident, note.filter, CONSTANTS["KQ_EV_EOF"] if is_closed else 0, 0, count)


def _is_alive(pid: int) -> bool:
    try:
        with open(f"/proc/{pid}/stat") as file:
            return file.read().rsplit(")", 1)[1].split()[0] != "Z"
    except FileNotFoundError:
        return False


NAMES: dict[str, object] = {"kqueue": Kqueue, "kevent": Kevent, **CONSTANTS}


def install() -> None:
    """Install it in this process; asyncio has already chosen its selector and does not use it."""
    import selectors

    assert selectors.DefaultSelector is selectors.EpollSelector
    for name, value in NAMES.items():
        setattr(select, name, value)
