"""Shows the progress of a file on stderr."""

from __future__ import annotations

import sys

from kukuri_sidecar.terminal.host import Json

BAR_CHARS = 20
_VERBS = {"add": "hashing", "get": "receiving", "serve": "sending"}


def amount(size: float) -> str:
    """Return a number of bytes for people."""
    for unit, scale in (("GB", 1e9), ("MB", 1e6), ("kB", 1e3)):
        if size >= scale:
            return f"{size / scale:.1f} {unit}"
    return f"{size:.0f} B"


def extent(result: Json) -> str:
    """Return the size in a result of ``blob.add`` or ``blob.get``, with the number of files in a folder."""
    files = result["files"]
    return ("" if files in (None, 1) else f"{files} files, ") + amount(result["size"])


class ProgressBar:
    """One line that is redrawn. It draws nothing unless stderr is a terminal."""

    def __init__(self) -> None:
        self._chars = 0

    def show(self, event: Json) -> None:
        """Draw a ``blob.progress`` event."""
        share = event["bytes"] / event["size"] if event["size"] else 1.0
        bar = ("#" * int(share * BAR_CHARS)).ljust(BAR_CHARS, "-")
        rate = f"{amount(event['bytes_per_s'])}/s {event['path'] or ''}"
        self._draw(f"{_VERBS[event['task']]} [{bar}] {share:4.0%} of {amount(event['size'])}  {rate}")

    def clear(self) -> None:
        """Remove the line, so that other output can take its place."""
        if self._chars:
            self._draw("")

    def _draw(self, line: str) -> None:
        if sys.stderr.isatty():
            sys.stderr.write(f"\r{line.ljust(self._chars)}\r")
            sys.stderr.flush()
            self._chars = len(line)
