"""A dict that drops its oldest entry when it is full."""

from __future__ import annotations

from typing import TypeVar

_K = TypeVar("_K")
_V = TypeVar("_V")


class BoundedMap(dict[_K, _V]):
    """Holds at most ``limit`` entries, as long as all are written with ``add`` or ``renew``."""

    __slots__ = ("limit",)

    def __init__(self, limit: int) -> None:
        self.limit = limit

    def add(self, key: _K, value: _V) -> _V:
        """Set and return the value. A key that is already there keeps its place."""
        self[key] = value
        if len(self) > self.limit:
            del self[next(iter(self))]
        return value

    def renew(self, key: _K, value: _V) -> _V:
        """Set and return the value, and make its key the newest."""
        self.pop(key, None)
        return self.add(key, value)
