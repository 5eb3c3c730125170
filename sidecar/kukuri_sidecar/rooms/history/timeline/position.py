"""How far a cursor is, and the text that hosts save."""

from __future__ import annotations

import re

from msgspec import Struct

from kukuri_sidecar.errors import DecodeError

_POSITION = r"(\d{1,18})\.(\d{1,18})(?:\.([pb])([1-9]\d{0,17})\.((?:[0-9a-f]{92}){0,2}))?(?:\.c(\d{1,18}))?"


class Position(Struct):
    """How far a cursor is, in arrival numbers."""

    live: int = 0
    sorted: int = 0
    # While ``until`` is set, the rows after ``sorted`` up to it are being passed by time, and those up to the
    # turn ``at`` are done. These are all rows if ``is_past``, and otherwise the sorted ones.
    until: int = 0
    at: bytes = b""
    is_past: bool = False
    changed: int = 0  # Only a folded cursor has it: the changes of rows up to this number are passed.

    def __str__(self) -> str:
        burst = f".{'p' if self.is_past else 'b'}{self.until}.{self.at.hex()}" if self.until else ""
        return f"{self.live}.{self.sorted}{burst}" + (f".c{self.changed}" if self.changed else "")

    @classmethod
    def parse(cls, text: str) -> Position:
        """Reverse ``str``. Raises DecodeError."""
        match = re.fullmatch(_POSITION, text.strip().strip("\"'").lower(), re.ASCII)
        if match is None:
            raise DecodeError("position", 0, "not a position of ours: pass that of a `topic.entry`")
        burst = int(match[4] or 0), bytes.fromhex(match[5] or ""), match[3] == "p"
        return cls(int(match[1]), int(match[2]), *burst, int(match[6] or 0))
