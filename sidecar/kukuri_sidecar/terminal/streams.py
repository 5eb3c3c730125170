"""Sets up the text encoding of stdin, stdout and stderr.

On Windows, we switch output to files and pipes to UTF-8. Python would otherwise use the system's code page,
which lacks most characters. Windows consoles already support all of Unicode.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from io import TextIOWrapper

ENABLE_VIRTUAL_TERMINAL_PROCESSING = 4
STD_OUTPUT_HANDLE = -11


def prepare() -> None:
    """Configure stdout and stderr so that characters they cannot encode print as "?" instead of raising."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, TextIOWrapper):
            is_file = sys.platform == "win32" and not stream.isatty()
            stream.reconfigure(encoding="utf-8" if is_file else None, errors="replace")
    if sys.platform == "win32":
        _enable_ansi_escapes()


def typed_lines() -> Iterator[str]:
    """Yield the lines of stdin without line endings."""
    for line in sys.stdin.buffer:
        yield _decode(line).rstrip("\r\n")


def _decode(line: bytes) -> str:
    try:
        return line.decode()
    except UnicodeDecodeError:
        if sys.platform != "win32":
            return line.decode(errors="replace")
    import codecs
    import ctypes

    # The line is not UTF-8, so assume the console's code page, which Windows' ``echo`` uses for pipes.
    return codecs.code_page_decode(ctypes.windll.kernel32.GetConsoleOutputCP(), line, "replace", True)[0]


def _enable_ansi_escapes() -> None:
    """Let a Windows console interpret escape sequences for colours and cursor movements."""
    if sys.platform == "win32":
        import ctypes

        kernel, mode = ctypes.windll.kernel32, ctypes.c_uint32()
        console = ctypes.c_void_p(kernel.GetStdHandle(STD_OUTPUT_HANDLE))
        if kernel.GetConsoleMode(console, ctypes.byref(mode)):
            kernel.SetConsoleMode(console, mode.value | ENABLE_VIRTUAL_TERMINAL_PROCESSING)
