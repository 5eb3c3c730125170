"""The new, unread messages of all open rooms, for asyncio and trio."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Protocol

from kukuri_client.aio.room import AsyncRoom, _Node
from kukuri_client.rooms.notifications import NotificationsState
from kukuri_client.rooms.room import RoomState
from kukuri_client.rooms.values import Message


class _NodeWithRooms(_Node, Protocol):
    def _room(self, state: RoomState) -> AsyncRoom: ...


class AsyncNotifications(AsyncIterator[tuple[AsyncRoom, Message]]):
    """An iterator over pairs of a room and a message. It ends with the node."""

    def __init__(self, state: NotificationsState, node: _NodeWithRooms) -> None:
        self._state, self._node = state, node

    async def __anext__(self) -> tuple[AsyncRoom, Message]:
        return await self.get()

    async def get(self, timeout_s: float | None = None) -> tuple[AsyncRoom, Message]:
        """Return the next pair. Raises TimeoutError, or StopAsyncIteration at the end."""
        if taken := await self._node._run(self._state.take(timeout_s)):
            return self._node._room(taken[0]), taken[1]
        raise StopAsyncIteration

    def close(self) -> None:
        """End the iterator. One that is kept but not read can block the node's events."""
        if not self._node._is_forked:
            self._node._now(self._state.end)
