"""What a room has received before its first loop, until that loop has had it.

A message that the history holds for good is left there, and only its number is noted. Any other is kept
here, and given in its place among those that the loop reads from the history.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field, replace
from math import inf

from kukuri_client.rooms.reader import MAX_UNREAD_BYTES, cost_of
from kukuri_client.rooms.values import Message
from kukuri_client.session import Json

MAX_RUNS = 256  # Ours: about 100 kB for a room.
ID_LENGTH = 64


@dataclass
class Run:
    """Consecutive messages of one session that are left in the history."""

    source: tuple[str, int]
    place: int  # the number of messages that were kept before them
    target: str | None  # the message that they edit
    first: int = field(compare=False)
    last: int = field(compare=False)


class Early:
    """The kept messages, each with whether it is stored, and the runs between them."""

    def __init__(self) -> None:
        self.kept: deque[tuple[Message, bool]] = deque()
        self.runs: list[Run] = []
        self.dropped = self.dropped_unstored = 0
        self.is_exact = True  # The runs name all that the loop has to read from the history.
        self.is_open = False  # The loop has begun.
        self._bytes = self._taken = self._forgotten = 0

    @property
    def left(self) -> int:
        """How many messages are left in the history."""
        return self._forgotten + sum(run.last - run.first + 1 for run in self.runs)

    @property
    def is_full(self) -> bool:
        """Whether more is kept than a loop may hold."""
        return self._bytes > MAX_UNREAD_BYTES

    def keep(self, message: Message, is_stored: bool) -> None:
        """Keep a message, and until the loop begins drop the oldest for it."""
        self.kept.append((message, is_stored))
        self._bytes += cost_of(message)
        while self.is_full and not self.is_open:
            _, was_stored = self._shift()
            self.dropped += 1
            self.dropped_unstored += not was_stored
            self.is_exact &= not was_stored  # The history may still have it.

    def leave(self, entry: Json, data: object) -> None:
        """Note a message that stays in the history."""
        target = data.get("target") if isinstance(data, dict) and data.get("kind") == "edit" else None
        if not (isinstance(target, str) and len(target) == ID_LENGTH):
            target = None
        seq = entry["author_seq"]
        new = Run(_source_of(entry), self._taken + len(self.kept), target, seq, seq)
        run = next((one for one in reversed(self.runs) if one.source == new.source), None)
        if run and run == new and run.last == seq - 1:
            run.last = seq
        else:
            self.runs.append(new)
        self.forget(MAX_RUNS)

    def forget(self, most: int = 0) -> None:
        """Give up all runs but the newest ``most``. Their messages are still read, but not in their place."""
        while len(self.runs) > most:
            run = self.runs.pop(0)
            self._forgotten += run.last - run.first + 1
            self.is_exact = False

    def strike(self, entry: Json) -> Run | None:
        """Strike a message off its run, and return that."""
        for at, run in enumerate(self.runs):
            if run.source == _source_of(entry) and run.first <= (seq := entry["author_seq"]) <= run.last:
                rest = replace(run, last=seq - 1), replace(run, first=seq + 1)
                self.runs[at : at + 1] = [one for one in rest if one.first <= one.last]
                return run
        return None

    def retract(self, retraction: Json) -> None:
        """Expect neither a retracted message nor its edits from the history."""
        self.strike(retraction)
        self.runs = [run for run in self.runs if run.target != retraction["message_id"]]

    def take(self, place: float | None = None) -> list[tuple[Message, bool]]:
        """Remove and return the kept messages before a run, by default those that wait for none."""
        if place is None:
            place = self.runs[0].place if self.runs else inf
        taken = []
        while self.kept and self._taken < place:
            taken.append(self._shift())
        return taken

    def _shift(self) -> tuple[Message, bool]:
        oldest = self.kept.popleft()
        self._bytes -= cost_of(oldest[0])
        self._taken += 1
        return oldest


def _source_of(entry: Json) -> tuple[str, int]:
    return entry["author"], entry["author_session"]
