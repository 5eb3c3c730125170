# Generated from aio/streams.py by `make schema`. Do not edit.
"""What ``expose`` and ``forward`` return, for the blocking client. docs/reference/rooms.md describes it."""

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

    def _run(self, steps: Steps[T]) -> T: ...


class _Handle(End):
    def __init__(self, method: str, params: Json, streams: Streams, node: _Node) -> None:
        super().__init__(method, params)
        self._streams, self._node = streams, node

    def __enter__(self: H) -> H:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """End it, and reset its open connections."""
        if not self._node._is_forked:
            self._node._run(self._streams.close(self))


class Exposed(_Handle):
    """A local service that the members of a room can reach."""

    def whose(self, source_port: int) -> Caller | None:
        """Return the member whose connection comes from this port. None must never grant anything."""
        return self._node._run(self._streams.whose(self, source_port))


class Forward(_Handle):
    """A local port or path that leads to a member's service."""

    @property
    def member(self) -> str:
        """The id of the device that it leads to."""
        return str(self._params["peer"])
