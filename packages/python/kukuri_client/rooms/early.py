"""What a room holds for its first loop.

Permanent messages, which the history can give again, share one bound with those of the sidecar's other
rooms. All others have a bound in each room, beyond which the oldest are dropped.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Container
from itertools import count

from kukuri_client.rooms.reader import MAX_UNREAD_BYTES, cost_of
from kukuri_client.rooms.values import Message

Kept = tuple[int, Message, bool]  # its number in the order of arrival, and whether it is stored


class SharedBound:
    """The permanent messages that the rooms of one sidecar hold."""

    def __init__(self) -> None:
        self.bytes = 0
        self._rooms: dict[Early, int] = {}

    def add(self, early: Early, cost: int) -> None:
        """Count a message, for which the room that holds most may have to give way."""
        self._rooms[early] = self._rooms.get(early, 0) + cost
        self.bytes += cost
        if self.bytes > MAX_UNREAD_BYTES:
            fullest = max(self._rooms, key=self._rooms.__getitem__)
            self.remove(fullest)
            fullest.give_way()

    def remove(self, early: Early) -> None:
        """Free a room's share."""
        self.bytes -= self._rooms.pop(early, 0)


class Early:
    """The messages of one room."""

    def __init__(self, shared: SharedBound) -> None:
        self.left = 0  # Once the room has given way, its permanent messages are only counted.
        self.dropped = self.dropped_unstored = 0
        self._shared = shared
        self._permanent: list[Kept] = []
        self._others: deque[Kept] = deque()
        self._other_bytes = 0
        self._numbers = count()
        self._ids: set[str] = set()  # of the permanent messages that are held
        self._retracted_at: dict[str, int] = {}  # for such an id: the copies with lower numbers are void

    def keep(self, message: Message, is_stored: bool, is_permanent: bool) -> None:
        """Take the next message."""
        kept = next(self._numbers), message, is_stored
        if is_permanent and self.left:
            self.left += 1
        elif is_permanent:
            self._permanent.append(kept)
            self._ids.add(message.id)
            self._shared.add(self, cost_of(message))
        else:
            self._others.append(kept)
            self._other_bytes += cost_of(message)
        while self._other_bytes > MAX_UNREAD_BYTES:
            _, oldest, was_stored = self._others.popleft()
            self._other_bytes -= cost_of(oldest)
            self.dropped += 1
            self.dropped_unstored += not was_stored

    def drop(self, message_id: str) -> None:
        """Leave out what is held of a message, but not what comes after an unhiding."""
        if message_id in self._ids:
            self._retracted_at[message_id] = next(self._numbers)

    def give_way(self) -> None:
        """Leave the permanent messages to the history."""
        self.left, self._permanent = len(self._permanent), []
        self._ids, self._retracted_at = set(), {}

    def end(self) -> None:
        """Free the room's share, as it gets no more messages."""
        self._shared.remove(self)

    def take(self, retracted: Container[str]) -> list[Kept]:
        """Return what is held, in order. Like the history, it leaves out the edits of what is retracted."""
        self.end()
        held = (one for one in self._permanent if one[0] >= self._retracted_at.get(one[1].id, 0))
        permanent = (one for one in held if not _is_orphan(one[1].data, retracted))
        return sorted([*permanent, *self._others])


def _is_orphan(data: object, retracted: Container[str]) -> bool:
    target = data.get("target") if isinstance(data, dict) and data.get("kind") == "edit" else None
    return isinstance(target, str) and target in retracted
