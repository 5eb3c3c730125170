"""One loop over a room's messages. It passes each message once, however often the sidecar reports it."""

from __future__ import annotations

from bisect import bisect_left
from collections import deque

from kukuri_client.rooms.steps import Steps, Until
from kukuri_client.rooms.values import Message

MAX_UNREAD_BYTES = 8 << 20
MAX_SESSIONS = 10_000


def cost_of(message: Message) -> int:
    """Return what a message costs in memory, so that small ones count too."""
    return message.size + 1024


class Reader:
    """The messages that one loop has not taken yet."""

    def __init__(self, *, past: bool) -> None:
        self.past = past
        self.error: Exception | None = None
        self._has_ended = False
        self._queue: deque[Message] = deque()
        self._bytes = 0
        self._held: list[Message] | None = [] if past else None  # these wait until the past has been read
        self._sessions: dict[tuple[str, int | None], list[list[int]]] = {}  # ascending ranges of numbers

    @property
    def has_room(self) -> bool:
        """Whether the loop has caught up far enough for more messages."""
        return self._bytes <= MAX_UNREAD_BYTES or self._has_ended

    def push(self, message: Message) -> None:
        """Queue a message, unless this loop has had it."""
        if self._has_ended or (self._held is None and not self._is_new(message)):
            return
        (self._queue if self._held is None else self._held).append(message)
        self._bytes += cost_of(message)

    def push_past(self, messages: list[Message]) -> None:
        """Put stored messages before the live ones that have come meanwhile."""
        held, self._held = self._held or [], None
        self._bytes -= sum(map(cost_of, held))
        heard = {message.id: message for message in held}  # Only its event tells that a message is late.
        for message in [*messages, *held]:
            self.push(heard.get(message.id, message))

    def end(self, error: Exception | None = None) -> None:
        """End the loop after what is queued, with ``error`` if there is one."""
        if not self._has_ended:
            self._has_ended, self.error = True, error

    def close(self) -> None:
        """End the loop at once."""
        self._queue.clear()
        self.end()

    def take(self, timeout_s: float | None) -> Steps[Message | None]:
        """Return the next message, or None at the end."""
        if not (yield Until(lambda: self._queue or self._has_ended, timeout_s)):
            raise TimeoutError(f"no message within {timeout_s} s")
        if self._queue:
            self._bytes -= cost_of(self._queue[0])
            return self._queue.popleft()
        if self.error:
            raise self.error
        return None

    def _is_new(self, message: Message) -> bool:
        if message.seq is None:
            return True
        key = (message.author, message.session)
        ranges = self._sessions[key] = self._sessions.pop(key, [])
        if len(self._sessions) > MAX_SESSIONS:
            del self._sessions[next(iter(self._sessions))]
        return _add(ranges, message.seq)


def _add(ranges: list[list[int]], seq: int) -> bool:
    """Add a number to ascending [first, last] ranges. Return False if they held it."""
    at = bisect_left(ranges, [seq + 1])
    if at and seq <= ranges[at - 1][1]:
        return False
    last = ranges.pop(at)[1] if at < len(ranges) and ranges[at][0] == seq + 1 else seq
    if at and ranges[at - 1][1] == seq - 1:
        ranges[at - 1][1] = last
    else:
        ranges.insert(at, [seq, last])
    return True
