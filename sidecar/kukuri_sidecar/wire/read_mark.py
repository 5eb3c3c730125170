"""A read mark, and its bytes in a personal key of a group's state (docs/wire/state.md)."""

from __future__ import annotations

import struct
from collections.abc import Mapping
from typing import NamedTuple

MAX_SESSIONS = 256
NAME_BYTES = 12  # A session goes by the last 8 bytes of its author's id, and its own 4.
_HEAD = struct.Struct(">BQ")
_SESSION = struct.Struct(f">{NAME_BYTES}sIQ")
_VERSION = 1


class ReadMark(NamedTuple):
    """Covers each listed session up to a number, and every message that is dated up to ``floor_ms``."""

    floor_ms: int = 0
    sessions: Mapping[bytes, tuple[int, int]] = {}  # The highest number that is read, and the latest date.

    def read_of(self, source: bytes) -> int:
        """Return up to which number an author's session is read."""
        return self.sessions.get(source[-NAME_BYTES:], (0,))[0]

    def merged(self, other: ReadMark) -> ReadMark:
        """Return the mark that covers what either does."""
        sessions = dict(self.sessions)
        for name, (number, time_ms) in other.sessions.items():
            known = sessions.get(name, (0, 0))
            sessions[name] = max(number, known[0]), max(time_ms, known[1])
        return ReadMark(max(self.floor_ms, other.floor_ms), sessions)

    def trimmed(self, now_ms: int) -> ReadMark:
        """Let the date stand for all but the latest sessions. It must not cover what is yet to be written."""
        latest = sorted(self.sessions.items(), key=lambda one: (one[1][1], one[0]), reverse=True)
        dropped_ms = latest[MAX_SESSIONS][1][1] if len(latest) > MAX_SESSIONS else 0
        return ReadMark(max(self.floor_ms, min(dropped_ms, now_ms - 1)), dict(latest[:MAX_SESSIONS]))


def encode_mark(mark: ReadMark) -> bytes:
    """Return the bytes of a mark that is trimmed."""
    sessions = (_SESSION.pack(name, *read) for name, read in sorted(mark.sessions.items()))
    return _HEAD.pack(_VERSION, mark.floor_ms) + b"".join(sessions)


def decode_mark(data: bytes, now_ms: int) -> ReadMark:
    """Reverse ``encode_mark``. Other bytes cover nothing, and neither does a date in the future."""
    count, rest = divmod(len(data) - _HEAD.size, _SESSION.size)
    if rest or not 0 <= count <= MAX_SESSIONS or data[0] != _VERSION:
        return ReadMark()
    floor_ms, sessions = _HEAD.unpack_from(data)[1], _SESSION.iter_unpack(data[_HEAD.size :])
    return ReadMark(floor_ms if floor_ms < now_ms else 0, {name: (seq, time) for name, seq, time in sessions})
