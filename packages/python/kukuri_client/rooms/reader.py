"""The messages that one loop has not taken yet."""

from __future__ import annotations

import time
from collections import Counter, deque
from collections.abc import Callable, Container

from kukuri_client.rooms.steps import Bell, Steps, Until
from kukuri_client.rooms.values import Message

MAX_UNREAD_BYTES = 8 << 20


def cost_of(message: Message) -> int:
    """Return what a message costs in memory, so that small ones count too."""
    return message.size + 1024


class Reader:
    """A queue of messages. It skips those whose id is in ``retracted`` by the time of their turn."""

    def __init__(self, retracted: Container[str]) -> None:
        self.bytes = 0
        self.has_ended = False
        self.error: Exception | None = None
        self._queue: deque[Message] = deque()
        self._bell = Bell()
        self._retracted = retracted
        self._copies: Counter[str] = Counter()  # how often each id is queued
        self._dropped: dict[str, int] = {}  # how many of those, from the first on, are to be skipped
        self.passes: Callable[[Message], bool] = lambda _: True
        self.at_end: Callable[[], Steps[None]] | None = None

    def push(self, message: Message) -> None:
        """Queue a message."""
        if not self.has_ended:
            self._queue.append(message)
            self._copies[message.id] += 1
            self.bytes += cost_of(message)
            self._bell.ring()

    def drop(self, message_id: str) -> None:
        """Skip what is queued of a message, but not what comes after an unhiding."""
        if message_id in self._copies:
            self._dropped[message_id] = self._copies[message_id]

    def end(self, error: Exception | None = None) -> None:
        """End the loop after what is queued, with ``error`` if there is one."""
        if not self.has_ended:
            self.has_ended, self.error = True, error
            self._bell.ring()

    def close(self) -> None:
        """End the loop at once."""
        self._queue.clear()
        self.end()

    def pop(self) -> Message | None:
        """Remove the first message, and return it if the loop still gets it."""
        message = self._queue.popleft()
        self.bytes -= cost_of(message)
        self._copies[message.id] -= 1
        if not self._copies[message.id]:
            del self._copies[message.id]
        if dropped := self._dropped.pop(message.id, 0):
            if dropped > 1:
                self._dropped[message.id] = dropped - 1
            return None
        return message if message.id not in self._retracted and self.passes(message) else None

    def put_back(self, message: Message) -> None:
        """Undo ``pop``."""
        self._queue.appendleft(message)
        self._copies[message.id] += 1
        if message.id in self._dropped:
            self._dropped[message.id] += 1
        self.bytes += cost_of(message)
        self._bell.ring()

    def take(self, timeout_s: float | None) -> Steps[Message | None]:
        """Return the next message, or None at the end."""
        began, left_s = time.monotonic(), timeout_s
        while (yield Until(lambda: self._queue or self.has_ended, left_s, self._bell)):
            if not self._queue:
                if self.at_end:
                    yield from self.at_end()
                if self.error:
                    raise self.error
                return None
            if message := self.pop():
                return message
            if timeout_s is not None:
                left_s = max(0.0, began + timeout_s - time.monotonic())
        raise TimeoutError(f"no message within {timeout_s} s")
