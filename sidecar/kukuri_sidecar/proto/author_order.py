"""Reorder buffer: delivers each author's messages in sequence, waiting only briefly for missing messages."""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable
from math import inf
from typing import Generic, TypeVar

from msgspec import Struct

KeyT = TypeVar("KeyT", bound=Hashable)
ItemT = TypeVar("ItemT")

HOLD_S = 0.2  # Longest wait for a missing message; kept short so that one loss does not stall a conversation.
MAX_HELD = 1_024  # Limit on the total number of buffered messages.
MAX_HELD_BYTES = 4 << 20  # Limit on the total size of the buffered messages.
# We track the next sequence number of this many senders, with LRU eviction. A message author counts as a new
# sender after each restart.
MAX_KEYS = 10_000


class _Held(Struct, Generic[KeyT, ItemT]):
    key: KeyT
    number: int
    item: ItemT
    size: int
    deadline: float


class AuthorOrder(Generic[KeyT, ItemT]):
    """A reorder buffer. Each key identifies a sender, whose items are numbered from 1.

    An item waits up to ``HOLD_S`` for missing predecessors and is then delivered without them. For example,
    if we first hear from a sender at item 5, we wait for items 1-4. An item that arrives after the wait is
    delivered immediately, out of order.
    """

    def __init__(self) -> None:
        self._next: dict[KeyT, int] = {}
        self._held: dict[KeyT, dict[int, _Held[KeyT, ItemT]]] = {}
        # Buffered items in order of arrival, and thus of deadline. Removal is lazy: we skip an already
        # delivered item when we pop it.
        self._queue: deque[_Held[KeyT, ItemT]] = deque()
        self._held_count = 0
        self._held_bytes = 0

    def __len__(self) -> int:
        return self._held_count

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return a dict from the name of each resource limit to (current usage, limit)."""
        return {
            "held_messages": (self._held_count, MAX_HELD),
            "held_bytes": (self._held_bytes, MAX_HELD_BYTES),
            "ordered_authors": (len(self._next), MAX_KEYS),
        }

    def take(self, key: KeyT, number: int, item: ItemT, size: int, now: float) -> list[ItemT]:
        """Add an item with sequence number ``number``. Return the items now ready for delivery, in order."""
        expected = self._next.get(key, 1)
        if number < expected or number in self._held.get(key, ()):
            return [item]  # The item is late or repeats a sequence number; deliver it out of order.
        if number == expected:
            return [item, *self._advance(key, number + 1)]
        held = _Held(key, number, item, size, now + HOLD_S)
        self._held.setdefault(key, {})[number] = held
        self._queue.append(held)
        self._held_count += 1
        self._held_bytes += size
        ready: list[ItemT] = []
        while self._held_count > MAX_HELD or self._held_bytes > MAX_HELD_BYTES:
            ready += self._give_up(self._queue.popleft())
        return ready

    def skip(self, key: KeyT, number: int) -> list[ItemT]:
        """Stop waiting for sequence numbers up to ``number``. Return the unblocked items in order."""
        if number < self._next.get(key, 1):
            return []
        waiting = self._held.get(key, {})
        ready = [self._release(waiting[held]) for held in sorted(waiting) if held <= number]
        return ready + self._advance(key, number + 1)

    def deadline(self) -> float:
        """Return when to call ``on_deadline`` next. The time may be earlier than needed, but never later."""
        return self._queue[0].deadline if self._queue else inf

    def on_deadline(self, now: float) -> list[ItemT]:
        """Release the items whose wait for a missing predecessor has timed out. Return them in order."""
        ready: list[ItemT] = []
        while self._queue and now >= self._queue[0].deadline:
            ready += self._give_up(self._queue.popleft())
        return ready

    def _give_up(self, held: _Held[KeyT, ItemT]) -> list[ItemT]:
        """Stop waiting for the missing items before ``held``; return the items that can now be delivered."""
        waiting = self._held.get(held.key, {})
        if waiting.get(held.number) is not held:
            return []  # The item was already delivered.
        return self.skip(held.key, held.number)

    def _advance(self, key: KeyT, number: int) -> list[ItemT]:
        """Set the next expected sequence number, and release the buffered items that are now in sequence."""
        ready: list[ItemT] = []
        while (held := self._held.get(key, {}).get(number)) is not None:
            ready.append(self._release(held))
            number += 1
        self._next.pop(key, None)
        self._next[key] = number
        if len(self._next) > MAX_KEYS:
            del self._next[next(iter(self._next))]
        return ready

    def _release(self, held: _Held[KeyT, ItemT]) -> ItemT:
        waiting = self._held[held.key]
        del waiting[held.number]
        if not waiting:
            del self._held[held.key]
        self._held_count -= 1
        self._held_bytes -= held.size
        return held.item
