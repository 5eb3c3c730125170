# Generated from aio/state.py by `make schema`. Do not edit.
"""A room's shared state for the blocking client. docs/guides/shared-state.md describes it."""

from __future__ import annotations

import builtins
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Generic, Protocol, TypeVar, overload

from kukuri_client.rooms.state import SharedMap
from kukuri_client.rooms.steps import Steps
from kukuri_client.rooms.values import Entry
from kukuri_client.rooms.watch import Watcher

V = TypeVar("V")
T = TypeVar("T")


class _Node(Protocol):
    @property
    def _is_forked(self) -> bool: ...

    def _now(self, change: Callable[[], T]) -> T: ...

    def _run(self, steps: Steps[T]) -> T: ...


class State(Generic[V]):
    """A map that all members write, also offline. ``items: State[Item] = room.state`` types its values."""

    def __init__(self, shared: SharedMap, node: _Node) -> None:
        self._map, self._node = shared, node

    @property
    def mine(self) -> str:
        """``~<your id>/``, which begins the keys that only this member can write.

        In a group it is ``~<your person>/``, once the room is ``admitted``.
        """
        return self._map.mine

    @property
    def full(self) -> bool:
        """Whether this member cannot hold everything that its neighbours have."""
        return self._map.is_full

    def set(self, key: str, value: V) -> None:
        """Write text, a JSON value or bytes, and return once the write is saved."""
        self._node._run(self._map.set(key, value))

    def set_many(
        self, values: Mapping[str, V] | Iterable[tuple[str, V]] = (), *, delete: Iterable[str] = ()
    ) -> None:
        """Delete and then write up to 256 keys, which members see together or not at all."""
        self._node._run(self._map.set_many(values, delete))

    def delete(self, key: str) -> None:
        """Delete a key for all members."""
        self._node._run(self._map.delete(key))

    @overload
    def get(self, key: str, *, partial: bool = False) -> V | None: ...

    @overload
    def get(self, key: str, default: T, *, partial: bool = False) -> V | T: ...

    def get(self, key: str, default: object = None, *, partial: bool = False) -> object:
        """Return a key's value, or ``default``.

        Until a device's first catch-up has ended, a read waits up to 20 s for what has not arrived. Then, or
        if nobody is connected, it fails with ``not_caught_up`` in a group or an account. With ``partial`` it
        answers at once.
        A value that the room's schema refuses raises RpcError with ``invalid``, as it does in ``entry``.
        """
        return entry.value if (entry := self.entry(key, partial=partial)) else default

    def entry(self, key: str, *, partial: bool = False) -> Entry[V] | None:
        """Return a key's value with its author and time."""
        return self._node._run(self._map.entry(key, partial))

    def list(
        self,
        *,
        prefix: str = "",
        limit: int | None = None,
        after: str | None = None,
        reverse: bool = False,
        partial: bool = False,
    ) -> builtins.list[Entry[V]]:
        """Return entries in key order, starting after the key ``after``. It waits as ``get`` does."""
        return self._node._run(self._map.entries(prefix, limit, after, reverse, partial))

    def watch(self, *, prefix: str = "") -> Watch[V]:
        """Iterate the entries in key order, now and after each change. A slow reader gets the latest."""
        return Watch(self._node._now(lambda: self._map.watch(prefix)), self._node)


class Watch(Iterator[list[Entry[V]]], Generic[V]):
    """An iterator over a room's entry lists. It ends with the room."""

    def __init__(self, watcher: Watcher, node: _Node) -> None:
        self._watcher, self._node = watcher, node

    def __next__(self) -> list[Entry[V]]:
        return self.get()

    def get(self, timeout_s: float | None = None) -> list[Entry[V]]:
        """Return the next view. Raises TimeoutError, or StopIteration at the end."""
        if (entries := self._node._run(self._watcher.take(timeout_s))) is None:
            raise StopIteration
        return entries

    def close(self) -> None:
        """End the iterator, also from another thread."""
        if not self._node._is_forked:
            self._node._now(self._watcher.close)
