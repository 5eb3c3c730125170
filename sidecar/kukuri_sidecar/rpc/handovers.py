"""Tracks events whose source must learn whether they were written to stdout."""

from __future__ import annotations

from collections.abc import Callable

_Copy = tuple[int, int]  # A queued copy of an event is identified by (subscription number, sequence number).
_Done = Callable[[bool], object]


class Handovers:
    """Calls each callback once: with True when a copy is written, with False when all copies are dropped."""

    def __init__(self) -> None:
        # Key: a queued copy. Value: all queued copies of the same event, and the event's callback.
        self._queued: dict[_Copy, tuple[list[_Copy], _Done]] = {}
        self._writing: list[_Done] = []

    def watch(self, copies: list[_Copy], done: _Done) -> None:
        """Start tracking an event, which has one copy in each matching subscription."""
        self._queued.update(dict.fromkeys(copies, (copies, done)))

    def dequeued(self, subscription: int, seq: int) -> None:
        """Record that an event is part of the next write."""
        if watched := self._queued.get((subscription, seq)):
            copies, done = watched
            for copy in copies:
                del self._queued[copy]
            self._writing.append(done)

    def written(self) -> None:
        """Record that all dequeued events have been written."""
        while self._writing:
            self._writing.pop()(True)

    def dropped(self, subscription: int, seq: int) -> None:
        """Record that a subscription has dropped an event."""
        if watched := self._queued.pop((subscription, seq), None):
            copies, done = watched
            copies.remove((subscription, seq))
            if not copies:
                done(False)

    def unsubscribed(self, subscription: int) -> None:
        """Record that a subscription has ended, which drops all its events."""
        for number, seq in list(self._queued):
            if number == subscription:
                self.dropped(number, seq)
