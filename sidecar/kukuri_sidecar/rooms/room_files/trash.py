"""Records which files are in the trash, and for how much longer (docs/reference/files.md#the-trash).

Their data and their other rows stay where they are.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.rooms.blobs.constants import DAY_MS, KEPT_DAYS

GRACE_S = 3.0  # A retracted message may be sent again, as apps do to edit it.
DUE_S, RECHECK_S = 1.0, 3_600.0  # between two looks while a file waits to be deleted, and otherwise
TABLE = "TABLE IF NOT EXISTS trash (room BLOB, name BLOB, left_ms INT, seen_ms INT, UNIQUE (room, name))"


class Trash:
    """A table of the index, so its methods block. ``changes`` grows whenever a file comes or goes."""

    def __init__(self, sql: Callable[..., list[Any]], wall_ms: WallMs) -> None:
        self.changes = 0
        self._sql, self._wall_ms = sql, wall_ms

    def put(self, room: bytes, name: bytes, *, is_due: bool = False) -> None:
        """Add a file, or begin its time anew."""
        left_ms = 0 if is_due else KEPT_DAYS * DAY_MS
        self._sql("REPLACE INTO trash VALUES (?, ?, ?, ?)", room, name, left_ms, self._wall_ms())
        self.changes += 1

    def renew(self, room: bytes, name: bytes) -> None:
        """Begin a file's time anew, if it is still there."""
        if self.has(room, name):
            self.put(room, name)

    def has(self, room: bytes, name: bytes) -> bool:
        """Return whether a file is in the trash."""
        return bool(self._sql("SELECT 1 FROM trash WHERE room = ? AND name = ?", room, name))

    def take(self, room: bytes, name: bytes) -> bool:
        """Take a file out; return whether it was there."""
        if was_there := self.has(room, name):
            self._sql("DELETE FROM trash WHERE room = ? AND name = ?", room, name)
            self.changes += 1
        return was_there

    def look(self, room: bytes) -> dict[bytes, bool]:
        """Return a room's files, and whether the time of each is up.

        At most a day counts between two looks, because the clock may have jumped.
        """
        self._sql(
            "UPDATE trash SET left_ms = left_ms - max(0, min(?2 - seen_ms, ?3)), seen_ms = ?2 "
            "WHERE room = ?1 AND abs(?2 - seen_ms) >= ?4",
            *(room, self._wall_ms(), DAY_MS, 1000 * RECHECK_S),
        )
        return dict(self._sql("SELECT name, left_ms <= 0 FROM trash WHERE room = ?", room))

    def erase(self, room: bytes) -> None:
        """Forget a room."""
        self._sql("DELETE FROM trash WHERE room = ?", room)


class Grace:
    """Has each file that is to be deleted wait for ``GRACE_S``, again after a restart."""

    def __init__(self) -> None:
        self._ends: dict[bytes, float] = {}

    def begin(self, names: Iterable[bytes], now: float) -> None:
        """Take files that are to go now, unless they wait already."""
        for name in names:
            self._ends.setdefault(name, now + GRACE_S)

    def cancel(self, names: Iterable[bytes]) -> None:
        """Forget files that are named again, or have gone."""
        for name in names:
            self._ends.pop(name, None)

    def is_waiting(self, name: bytes, now: float) -> bool:
        """Return whether it is too early to delete a file."""
        return now < self._ends.get(name, now)
