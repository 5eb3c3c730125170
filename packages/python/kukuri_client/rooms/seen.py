"""Recognises repeats for a node without a profile, whose restarted sidecar fetches a room's history anew."""

from __future__ import annotations

from bisect import bisect_left

from kukuri_client.rooms.values import Message

MAX_SESSIONS = 10_000


class Seen:
    """The numbers of the messages that one loop has had."""

    def __init__(self) -> None:
        self._sessions: dict[tuple[str, int | None], list[list[int]]] = {}  # ascending ranges of numbers

    def add(self, message: Message) -> bool:
        """Return False for a message that was added before."""
        if message.seq is None:
            return True
        key = (message.author, message.session)
        ranges = self._sessions[key] = self._sessions.pop(key, [])
        if len(self._sessions) > MAX_SESSIONS:
            del self._sessions[next(iter(self._sessions))]
        return _add(ranges, message.seq)

    def discard(self, author: str, session: int | None, seq: int) -> None:
        """Forget a message that was hidden, as it is no repeat when it is shown again."""
        ranges = self._sessions.get((author, session), [])
        at = bisect_left(ranges, [seq + 1]) - 1
        if at >= 0 and seq <= ranges[at][1]:
            first, last = ranges[at]
            ranges[at : at + 1] = [one for one in ([first, seq - 1], [seq + 1, last]) if one[0] <= one[1]]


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
