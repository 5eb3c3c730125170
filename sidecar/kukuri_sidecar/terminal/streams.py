"""Sets up the text encoding of stdin, stdout and stderr.

On Windows, we use UTF-8 for redirected streams (files and pipes). Python would otherwise use the system's
code page, which lacks most characters. Windows consoles already support all of Unicode.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from io import TextIOWrapper

from kukuri_sidecar.terminal.decoding import split_lines

ENABLE_VIRTUAL_TERMINAL_PROCESSING = 4
STD_INPUT_HANDLE = -10
STD_OUTPUT_HANDLE = -11


def prepare() -> None:
    """Set the encoding of stdin, stdout and stderr. Characters that cannot be encoded print as "?"."""
    for stream in (sys.stdin, sys.stdout, sys.stderr):
        if isinstance(stream, TextIOWrapper):
            encoding = "utf-8" if sys.platform == "win32" and not stream.isatty() else None
            stream.reconfigure(encoding=encoding, errors="replace")
    _add_console_mode(STD_OUTPUT_HANDLE, ENABLE_VIRTUAL_TERMINAL_PROCESSING)


def is_interactive() -> bool:
    """Return whether stdin and stdout are a terminal that can move its cursor."""
    # On Windows, ``isatty`` is also true for the NUL device, so ask the console API instead.
    if sys.platform == "win32":
        return _add_console_mode(STD_INPUT_HANDLE, 0) and _add_console_mode(STD_OUTPUT_HANDLE, 0)
    return os.isatty(0) and os.isatty(1) and os.environ.get("TERM") not in ("dumb", "unknown")


def has_keyboard() -> bool:
    """Return whether stdin is a terminal, at which somebody can answer a question."""
    if sys.platform == "win32":
        return _add_console_mode(STD_INPUT_HANDLE, 0)
    return os.isatty(0)


def stdin_lines() -> Iterator[str]:
    """Yield each line of stdin without its line ending. Yield nothing if stdin is closed."""
    if sys.stdin:
        yield from split_lines(sys.stdin.buffer)


def _add_console_mode(standard_handle: int, flags: int) -> bool:
    """Switch on ``flags`` for a Windows console. Return False if the handle is not a console."""
    if sys.platform == "win32":
        import ctypes

        kernel, mode = ctypes.windll.kernel32, ctypes.c_uint32()
        console = ctypes.c_void_p(kernel.GetStdHandle(standard_handle))
        if kernel.GetConsoleMode(console, ctypes.byref(mode)):
            kernel.SetConsoleMode(console, mode.value | flags)
            return True
    return False
