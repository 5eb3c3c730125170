"""Detects shutdown triggers on Windows: console events, the parent's death, and a hang-up of stdin."""

from __future__ import annotations

import _winapi
import ctypes
import msvcrt
import sys
import threading
import time
from collections.abc import Callable
from ctypes import wintypes

assert sys.platform == "win32"  # noqa: S101 - makes mypy skip this module on other platforms

PARENT_GONE = "parent gone"
CONSOLE_EVENTS = {0: "Ctrl-C", 1: "Ctrl-Break", 2: "console closed", 5: "logged off", 6: "system shuts down"}
# Event codes up to this value are key presses (Ctrl-C, Ctrl-Break). For higher codes, Windows kills the
# process as soon as the handler returns, or after 5 s.
LAST_KEY_EVENT = 1
SYNCHRONIZE, QUERY_LIMITED_INFORMATION = 0x10_0000, 0x1000
ERROR_INVALID_PARAMETER = 87  # OpenProcess fails with this code if the process does not exist
FILE_PIPE_LOCAL_INFORMATION = 24  # Asks NtQueryInformationFile for the details of a pipe (ntifs.h).
NAMED_PIPE_STATE = 8  # Index of NamedPipeState among the 32-bit fields that NtQueryInformationFile returns.
FILE_PIPE_CLOSING_STATE = 4  # A pipe enters this state when its other end is closed.
STDIN_POLL_S = 0.1  # We check at this interval whether stdin has been closed.

_Handler = ctypes.WINFUNCTYPE(wintypes.BOOL, wintypes.DWORD)
_handlers: list[object] = []  # keeps the ctypes callbacks alive for as long as Windows may call them


def watch(
    stdin_fd: int, parent_pid: int, *, on_hang_up: Callable[[], None], on_end: Callable[[str], None]
) -> None:
    """Call ``on_hang_up`` when stdin closes, and ``on_end`` on a console event or when the parent exits.

    Returns at once; the callbacks run on background threads.
    """

    # Windows calls this handler on a new thread, so it runs even if the main thread is blocked.
    def on_console(event: int) -> bool:
        on_end(CONSOLE_EVENTS.get(event, f"console event {event}"))
        if event > LAST_KEY_EVENT:
            # Windows kills the process when this handler returns. Sleep instead, so that the main thread has
            # time to shut down and exit the process.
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
    """Block until the parent process exits, then return True. Return False if it cannot be watched."""
    if not pid:
        return False
    try:
        process = _winapi.OpenProcess(SYNCHRONIZE | QUERY_LIMITED_INFORMATION, False, pid)
    except OSError as exc:
        return exc.winerror == ERROR_INVALID_PARAMETER
    # Wait only if the process is older than ours. A younger process has merely reused our dead parent's pid.
    if _creation_time(process) <= _creation_time(_winapi.GetCurrentProcess()):
        _winapi.WaitForSingleObject(process, _winapi.INFINITE)
    return True


def _creation_time(process: int) -> int:
    """Return when a process was created, in units of 100 ns."""
    times = (ctypes.c_uint64 * 4)()  # receives the creation, exit, kernel and user times
    at = [ctypes.byref(times, 8 * number) for number in range(4)]
    ctypes.windll.kernel32.GetProcessTimes(wintypes.HANDLE(process), *at)
    return times[0]


def _hangs_up(fd: int) -> bool:
    """Block until the writer closes the pipe, then return True. Return False if ``fd`` is not a pipe.

    We poll the pipe's state, which works even if the pipe holds unread input.

    Polling an idle stdin uses no CPU time. The thread that reads our requests has a read pending on the pipe,
    and Windows suspends our query until that read returns.
    """
    query = ctypes.windll.ntdll.NtQueryInformationFile
    handle = wintypes.HANDLE(msvcrt.get_osfhandle(fd))
    status, info = (ctypes.c_void_p * 2)(), (ctypes.c_uint32 * 10)()
    while not query(handle, status, info, ctypes.sizeof(info), FILE_PIPE_LOCAL_INFORMATION):
        if info[NAMED_PIPE_STATE] == FILE_PIPE_CLOSING_STATE:
            return True
        time.sleep(STDIN_POLL_S)
    return False
