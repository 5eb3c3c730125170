"""Replay protection for signed messages: a sliding window per author, as in IPsec (RFC 4303)."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Generic, TypeVar

KeyT = TypeVar("KeyT", bound=Hashable)

# Size of the anti-replay window, in sequence numbers. Messages older than the window count as replays.
WINDOW = 128
# We keep this many anti-replay windows, with LRU eviction. Each message author has its own window, and a
# restarted author counts as a new author.
MAX_KEYS = 10_000


class ReplayWindows(Generic[KeyT]):
    """One anti-replay window per key. A window records which recent sequence numbers were seen."""

    def __init__(self, max_keys: int = MAX_KEYS) -> None:
        self._max_keys = max_keys
        # Each value is (highest sequence number, bitmap). Bit i is set if ``highest - i`` was seen.
        self._windows: dict[KeyT, tuple[int, int]] = {}

    def __len__(self) -> int:
        return len(self._windows)

    def is_fresh(self, key: KeyT, number: int) -> bool:
        """Return whether the sequence number is unseen and has not fallen behind the anti-replay window.

        This check does not mark the number as seen. Verify the message's signature first and then call
        ``record``, so that a forgery cannot use up a number.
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
