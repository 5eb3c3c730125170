"""Detects reasons to end on Windows: console events, the death of the parent, and a hang-up of stdin."""

from __future__ import annotations

import _winapi
import ctypes
import msvcrt
import sys
import threading
import time
from collections.abc import Callable
from ctypes import wintypes

assert sys.platform == "win32"  # noqa: S101 - mypy reads on for Windows only

PARENT_GONE = "parent gone"
CONSOLE_EVENTS = {0: "Ctrl-C", 1: "Ctrl-Break", 2: "console closed", 5: "logged off", 6: "system shuts down"}
LAST_OF_KEYS = 1  # last keyboard event; after others Windows ends us when the handler returns, or after 5 s
SYNCHRONIZE, QUERY_LIMITED_INFORMATION = 0x10_0000, 0x1000
ERROR_INVALID_PARAMETER = 87  # OpenProcess: there is no such process
# ntifs.h: an information class, the index of one of its fields, and a value of that field
FILE_PIPE_LOCAL_INFORMATION, NAMED_PIPE_STATE, FILE_PIPE_CLOSING_STATE = 24, 8, 4
LOOK_S = 0.1  # polling interval for a pipe that is not being read

_Handler = ctypes.WINFUNCTYPE(wintypes.BOOL, wintypes.DWORD)
_handlers: list[object] = []  # Windows keeps no reference to them


def watch(
    stdin_fd: int, parent_pid: int, *, on_hang_up: Callable[[], None], on_end: Callable[[str], None]
) -> None:
    """Call one of the callbacks, on dedicated threads."""

    def on_console(event: int) -> bool:  # on its own thread, even if the main thread is blocked
        on_end(CONSOLE_EVENTS.get(event, f"console event {event}"))
        if event > LAST_OF_KEYS:
            time.sleep(60)
        return True

    def wait_for_parent() -> None:
        if _outlives_parent(parent_pid):
            on_end(PARENT_GONE)

    def wait_for_hang_up() -> None:
        if _hangs_up(stdin_fd):
            on_hang_up()

    handler = _Handler(on_console)
    _handlers.append(handler)
    ctypes.windll.kernel32.SetConsoleCtrlHandler(handler, True)
    for name, target in (("end-parent", wait_for_parent), ("end-stdin", wait_for_hang_up)):
        threading.Thread(target=target, name=name, daemon=True).start()


def _outlives_parent(pid: int) -> bool:
    """Return True once the process that started us has ended; False at once if it cannot be watched."""
    if not pid:
        return False
    try:
        process = _winapi.OpenProcess(SYNCHRONIZE | QUERY_LIMITED_INFORMATION, False, pid)
    except OSError as exc:
        return exc.winerror == ERROR_INVALID_PARAMETER
    if _made_at(process) <= _made_at(_winapi.GetCurrentProcess()):  # otherwise a newer process has its pid
        _winapi.WaitForSingleObject(process, _winapi.INFINITE)
    return True


def _made_at(process: int) -> int:
    """Return when a process was created, in units of 100 ns."""
    times = (ctypes.c_uint64 * 4)()  # of creation, exit, kernel and user
    at = [ctypes.byref(times, 8 * number) for number in range(4)]
    ctypes.windll.kernel32.GetProcessTimes(wintypes.HANDLE(process), *at)
    return times[0]


def _hangs_up(fd: int) -> bool:
    """Return True once the other end of a pipe is closed, even with unread input; False if it is no pipe.

    Windows delays this query while another thread reads, so it sleeps as long as the host application is
    silent.
    """
    ask = ctypes.windll.ntdll.NtQueryInformationFile
    handle = wintypes.HANDLE(msvcrt.get_osfhandle(fd))
    status, answer = (ctypes.c_void_p * 2)(), (ctypes.c_uint32 * 10)()
    while not ask(handle, status, answer, ctypes.sizeof(answer), FILE_PIPE_LOCAL_INFORMATION):
        if answer[NAMED_PIPE_STATE] == FILE_PIPE_CLOSING_STATE:
            return True
        time.sleep(LOOK_S)
    return False
