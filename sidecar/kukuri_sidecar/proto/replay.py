"""Replay protection for signed messages: a sliding window per author, as in IPsec (RFC 4303)."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Generic, TypeVar

KeyT = TypeVar("KeyT", bound=Hashable)

WINDOW = 128  # A message this many sequence numbers or more behind its author's newest counts as a replay.
MAX_KEYS = 10_000  # Windows are kept for this many author sessions; the least recently used is evicted.


class ReplayWindows(Generic[KeyT]):
    """Keeps each key's highest sequence number, and a bitmap of which of the last ``WINDOW`` were seen."""

    def __init__(self, max_keys: int = MAX_KEYS) -> None:
        self._max_keys = max_keys
        # Maps each key to (highest sequence number, bitmap); bit i is set if ``highest - i`` was seen.
        self._windows: dict[KeyT, tuple[int, int]] = {}

    def __len__(self) -> int:
        return len(self._windows)

    def is_fresh(self, key: KeyT, number: int) -> bool:
        """Say whether ``number`` is new and not too old.

        This records nothing, so a forged message cannot make the genuine one look like a replay.
        """
        top, seen = self._windows.get(key, (0, 0))
        behind = top - number
        return behind < 0 or (behind < WINDOW and not seen >> behind & 1)

    def record(self, key: KeyT, number: int) -> None:
        """Record a number as seen. Call this only after the signature was verified."""
        top, seen = self._windows.pop(key, (0, 0))
        if number > top:
            shift = number - top
            seen = (seen << shift | 1) & ((1 << WINDOW) - 1) if shift < WINDOW else 1
            top = number
        else:
            seen |= 1 << (top - number)
        if len(self._windows) >= self._max_keys:
            del self._windows[next(iter(self._windows))]
        self._windows[key] = (top, seen)
