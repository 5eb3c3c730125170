"""Tells the producer of an event whether the event was written to stdout or dropped."""

from __future__ import annotations

from collections.abc import Callable

# Each subscription queues its own copy of an event. A copy's id is (subscription number, sequence number).
_Copy = tuple[int, int]
_Done = Callable[[bool], object]


class Handovers:
    """Reports through a callback whether an event reached stdout.

    Several subscriptions may queue the same event. The event's callback runs once: with True when the event
    is first written, or with False when every subscription has dropped the event.
    """

    def __init__(self) -> None:
        # Each subscription queues its own copy of an event. This dict maps each copy to (all copies of the
        # event, the callback that reports its delivery).
        self._queued: dict[_Copy, tuple[list[_Copy], _Done]] = {}
        self._writing: list[_Done] = []

    def watch(self, copies: list[_Copy], done: _Done) -> None:
        """Track an event's delivery, and report the outcome to ``done``.

        Each subscription queues its own copy of the event. ``copies`` lists the ids of these copies.
        """
        self._queued.update(dict.fromkeys(copies, (copies, done)))

    def dequeued(self, subscription: int, seq: int) -> None:
        """Record that event ``seq`` has left a subscription's queue and is about to be written to stdout."""
        if watched := self._queued.get((subscription, seq)):
            copies, done = watched
            for copy in copies:
                del self._queued[copy]
            self._writing.append(done)

    def written(self) -> None:
        """Notify the events' producers that the write to stdout has succeeded."""
        while self._writing:
            self._writing.pop()(True)

    def dropped(self, subscription: int, seq: int) -> None:
        """Record that a subscription dropped an event. Delivery fails if no other subscription holds it."""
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
