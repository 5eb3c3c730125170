"""Sends log lines to a ring buffer (for `log.get`), to stderr and to subscribers. Never blocks the caller.

Logs need no redaction, because the program never logs payloads, secrets or full ids. Tracebacks contain local
paths, so they go to stderr only.
"""

from __future__ import annotations

import logging
import os
import select
import sys
import threading
from collections import deque
from collections.abc import Callable, Sequence
from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from kukuri_sidecar.common_types import LogLevel, Result
from kukuri_sidecar.net.clock import wall_ms

LogFormat = Literal["json", "text"]

MAX_LINES = 1000
MAX_MESSAGE_CHARS = 1000  # longer messages are cut, so that the log buffer takes a few MB at most
# This many lines are queued while stderr is blocked; further lines are dropped and counted.
MAX_WAITING_LINES = 1000
ROOT = "kukuri_sidecar"

_LEVELS: dict[LogLevel, int] = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warning": logging.WARNING,
    "error": logging.ERROR,
}
_encoder = msgspec.json.Encoder()


class LogLine(Result):
    """One log line. Consecutive identical lines are merged into one, with a repeat count."""

    ts_ms: Annotated[int, Meta(description="Unix time of the last occurrence.")]
    level: Annotated[LogLevel, Meta(description="Level.")]
    module: Annotated[str, Meta(description="Part of the sidecar.")]
    message: Annotated[str, Meta(description="English text; never a payload or a secret.")]
    repeated: Annotated[int, Meta(description="Occurrences in a row.")]


class LogRing:
    """Thread-safe ring buffer of log lines. Consecutive equal lines are stored once, with a count."""

    def __init__(self) -> None:
        self._lines: deque[LogLine] = deque(maxlen=MAX_LINES)
        self._dropped = 0
        self._lock = threading.Lock()

    def add(self, line: LogLine) -> LogLine:
        """Store a line, or count it as a repeat of the previous line; return a copy of the stored entry."""
        with self._lock:
            last = self._lines[-1] if self._lines else None
            if last is None or _identity(last) != _identity(line):
                self._dropped += len(self._lines) == MAX_LINES
                self._lines.append(line)
                last = line
            else:
                last.repeated += 1
                last.ts_ms = line.ts_ms
            return msgspec.structs.replace(last)

    def __len__(self) -> int:
        return len(self._lines)

    def tail(self, level: LogLevel, limit: int) -> tuple[list[LogLine], int]:
        """Return the last ``limit`` lines at ``level`` or above, and the number of lines evicted so far."""
        least = _LEVELS[level]
        with self._lock:
            found = [line for line in reversed(self._lines) if _LEVELS[line.level] >= least][:limit]
            return [msgspec.structs.replace(line) for line in reversed(found)], self._dropped


class StderrWriter:
    """Writes to stderr from a separate thread, so that a full stderr pipe never blocks the caller.

    ``notice`` creates the line that reports how many lines were dropped.
    """

    def __init__(self, notice: Callable[[int], bytes], fd: int = 2) -> None:
        self._notice = notice
        self._fd = fd
        self._waiting: deque[bytes] = deque()
        self._state = threading.Condition()
        self._dropped = 0
        self._busy = False
        self._closed = False
        threading.Thread(target=self._run, name="stderr", daemon=True).start()

    def write(self, line: bytes) -> None:
        """Queue a line for stderr. If the queue is full or stderr is closed, drop the line and count it."""
        with self._state:
            if self._closed or len(self._waiting) >= MAX_WAITING_LINES:
                self._dropped += 1
            else:
                self._waiting.append(line)
                self._state.notify_all()

    def __len__(self) -> int:
        return len(self._waiting)

    def flush(self, seconds: float) -> None:
        """Wait until everything is written, for at most ``seconds``."""
        with self._state:
            self._state.wait_for(lambda: not self._waiting and not self._busy, seconds)

    def _run(self) -> None:
        while True:
            with self._state:
                self._busy = False
                self._state.notify_all()
                self._state.wait_for(lambda: bool(self._waiting))
                chunk = b"".join(self._waiting)
                self._waiting.clear()
                if self._dropped:
                    chunk += self._notice(self._dropped)
                    self._dropped = 0
                self._busy = True
            try:
                self._write(chunk)
            except OSError:  # stderr is closed
                with self._state:
                    self._closed, self._busy = True, False
                    self._waiting.clear()
                    self._state.notify_all()
                return

    def _write(self, chunk: bytes) -> None:
        view = memoryview(chunk)
        while view:
            try:
                view = view[os.write(self._fd, view) :]
            except BlockingIOError:
                # We make stdout non-blocking, and with 2>&1 that affects stderr too. Wait until we can write.
                if sys.platform == "win32":
                    raise
                poll = select.poll()
                poll.register(self._fd, select.POLLOUT)
                poll.poll()


class LogHandler(logging.Handler):
    """Sends each log record to the ring buffer, to stderr and to ``on_line`` (called on any thread)."""

    def __init__(self, level: LogLevel | None, log_format: LogFormat | None) -> None:
        super().__init__()
        self._chosen_level = level
        self._chosen_format = log_format
        self._modules: dict[str, str] = {}
        self.follow("info", "json")
        self.ring = LogRing()
        self.stderr = StderrWriter(self._notice)
        self.on_line: Callable[[LogLine], None] | None = None

    def follow(self, level: LogLevel, log_format: LogFormat, modules: Sequence[str] = ()) -> None:
        """Apply the configured log levels and format. Command-line options take precedence.

        ``modules`` holds per-module levels such as ``node.topics=debug``. If a module is listed twice, the
        last level wins.
        """
        self._format = self._chosen_format or log_format
        logging.getLogger(ROOT).setLevel(_LEVELS[self._chosen_level or level])
        for module in self._modules:
            logging.getLogger(f"{ROOT}.{module}").setLevel(logging.NOTSET)
        self._modules = {} if self._chosen_level else dict(entry.split("=") for entry in modules)
        for module, name in self._modules.items():
            logging.getLogger(f"{ROOT}.{module}").setLevel(name.upper())

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return (current usage, maximum) for each log buffer, keyed by the buffer's name."""
        return {
            "log_lines": (len(self.ring), MAX_LINES),
            "stderr_lines": (len(self.stderr), MAX_WAITING_LINES),
        }

    def emit(self, record: logging.LogRecord) -> None:
        """Log a record. A repeating line is written to stderr only the 1st, 10th, 100th … time."""
        kept = self.ring.add(_line(record))
        if _is_power_of_ten(kept.repeated):
            traceback = logging.Formatter().formatException(record.exc_info) if record.exc_info else None
            self.stderr.write(self._render(kept, traceback))
            if self.on_line is not None:
                self.on_line(kept)

    def _render(self, line: LogLine, traceback: str | None = None) -> bytes:
        if self._format == "json":
            fields = msgspec.structs.asdict(line)
            if traceback is not None:
                fields["traceback"] = _printable(traceback)
            return _ascii(_encoder.encode(fields)) + b"\n"
        times = f" (x{line.repeated})" if line.repeated > 1 else ""
        text = f"{line.level} {line.module}: {line.message.encode('unicode_escape').decode()}{times}\n"
        return (text + (f"{traceback}\n" if traceback else "")).encode(errors="backslashreplace")

    def _notice(self, dropped: int) -> bytes:
        message = f"{dropped} log lines dropped: nobody read stderr"
        return self._render(
            LogLine(
                ts_ms=wall_ms(),
                level="warning",
                module="rpc.logs",
                message=message,
                repeated=1,
            )
        )


def _ascii(data: bytes) -> bytes:
    """Escape everything but printable ASCII in encoded JSON, so that terminals do not interpret it."""
    if data.isascii() and b"\x7f" not in data:
        return data
    return "".join(
        letter if " " <= letter <= "~" else "".join(f"\\u{unit:04x}" for unit in _utf16(letter))
        for letter in data.decode()
    ).encode()


def _utf16(letter: str) -> tuple[int, ...]:
    code = ord(letter)
    return (code,) if code < 0x10000 else (0xD7C0 + (code >> 10), 0xDC00 + (code & 0x3FF))


def install(level: LogLevel | None, log_format: LogFormat | None) -> LogHandler:
    """Install the handler for our logs and for library warnings.

    ``level`` and ``log_format`` override the configuration unless they are None.
    """
    handler = LogHandler(level, log_format)
    root = logging.getLogger()
    root.addHandler(handler)
    root.setLevel(logging.WARNING)
    logging.raiseExceptions = False
    return handler


def _line(record: logging.LogRecord) -> LogLine:
    try:
        message = record.getMessage()
    except (TypeError, ValueError):  # a wrong format string must not raise in the caller
        message = f"unprintable log message {record.msg!r}"
    return LogLine(
        ts_ms=int(record.created * 1000),
        level=_level(record.levelno),
        module=record.name.removeprefix(ROOT + "."),
        message=_printable(message[:MAX_MESSAGE_CHARS]),
        repeated=1,
    )


def _level(number: int) -> LogLevel:
    if number >= logging.ERROR:
        return "error"
    if number >= logging.WARNING:
        return "warning"
    return "info" if number >= logging.INFO else "debug"


def _identity(line: LogLine) -> tuple[str, str, str]:
    return line.level, line.module, line.message


def _printable(text: str) -> str:
    """Replace lone surrogates, which JSON over UTF-8 cannot carry."""
    return text.encode(errors="backslashreplace").decode()


def _is_power_of_ten(count: int) -> bool:
    return str(count).rstrip("0") == "1"
