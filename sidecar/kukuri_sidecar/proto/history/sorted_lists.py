"""Changes to sorted lists that need no search in the usual case: items come last and leave first."""

from __future__ import annotations

from bisect import bisect_left, insort
from typing import TypeVar

_T = TypeVar("_T", int, bytes, tuple[int, bytes, float])


def insert_sorted(items: list[_T], item: _T) -> None:
    """Insert ``item`` at its place."""
    if items and item < items[-1]:
        insort(items, item)
    else:
        items.append(item)


def remove_sorted(items: list[_T], item: _T) -> None:
    """Remove ``item``, which must be present."""
    del items[0 if items[0] == item else bisect_left(items, item)]
