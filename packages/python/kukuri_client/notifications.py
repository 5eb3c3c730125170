# Generated from aio/notifications.py by `make schema`. Do not edit.
"""The new, unread messages of all open rooms, for the blocking client."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Protocol

from kukuri_client.room import Room, _Node
from kukuri_client.rooms.notifications import NotificationsState
from kukuri_client.rooms.room import RoomState
from kukuri_client.rooms.values import Message


class _NodeWithRooms(_Node, Protocol):
    def _room(self, state: RoomState) -> Room: ...


class Notifications(Iterator[tuple[Room, Message]]):
    """An iterator over pairs of a room and a message. It ends with the node."""

    def __init__(self, state: NotificationsState, node: _NodeWithRooms) -> None:
        self._state, self._node = state, node

    def __next__(self) -> tuple[Room, Message]:
        return self.get()

    def get(self, timeout_s: float | None = None) -> tuple[Room, Message]:
        """Return the next pair. Raises TimeoutError, or StopIteration at the end."""
        if taken := self._node._run(self._state.take(timeout_s)):
            return self._node._room(taken[0]), taken[1]
        raise StopIteration

    def close(self) -> None:
        """End the iterator. One that is kept but not read can block the node's events."""
        if not self._node._is_forked:
            self._node._now(self._state.end)
