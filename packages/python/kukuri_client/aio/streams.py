"""What ``expose`` and ``forward`` return, for asyncio and trio. docs/reference/rooms.md describes it."""

from __future__ import annotations

from typing import Protocol, TypeVar

from kukuri_client.rooms.steps import Steps
from kukuri_client.rooms.streams import Caller, End, Streams
from kukuri_client.session import Json

T = TypeVar("T")
H = TypeVar("H", bound="_Handle")


class _Node(Protocol):
    @property
    def _is_forked(self) -> bool: ...

    async def _run(self, steps: Steps[T]) -> T: ...


class _Handle(End):
    def __init__(self, method: str, params: Json, streams: Streams, node: _Node) -> None:
        super().__init__(method, params)
        self._streams, self._node = streams, node

    async def __aenter__(self: H) -> H:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """End it, and reset its open connections."""
        if not self._node._is_forked:
            await self._node._run(self._streams.close(self))


class AsyncExposed(_Handle):
    """A local service that the members of a room can reach."""

    async def whose(self, source_port: int) -> Caller | None:
        """Return the member whose connection comes from this port. None must never grant anything."""
        return await self._node._run(self._streams.whose(self, source_port))


class AsyncForward(_Handle):
    """A local port or path that leads to a member's service."""

    @property
    def member(self) -> str:
        """The id of the device that it leads to."""
        return str(self._params["peer"])
