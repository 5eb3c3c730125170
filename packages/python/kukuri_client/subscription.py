"""The blocking iterator over events."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from kukuri_client.feed import MAX_WAITING_EVENTS as MAX_WAITING_EVENTS
from kukuri_client.feed import Feed
from kukuri_client.waiting import Waiters

if TYPE_CHECKING:
    from kukuri_client.schema import AnyEvent


class Subscription(Iterator["AnyEvent"]):
    """Events in order. Ends when it or the sidecar is closed; raises SidecarExit if the sidecar dies.

    At most 4096 events are queued. The sidecar holds back further ones until you read.
    """

    def __init__(self, params: Mapping[str, object], *, is_kept: bool = False) -> None:
        self._waiters = Waiters()
        self._feed = Feed(params, self._waiters.wake, is_kept=is_kept)

    @property
    def id(self) -> int:
        """The subscription's number in the latest process."""
        return self._feed.id

    def __enter__(self) -> Subscription:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __next__(self) -> AnyEvent:
        return self.get()

    def get(self, timeout_s: float | None = None) -> AnyEvent:
        """Return the next event. Raises TimeoutError, SidecarExit, or StopIteration after ``close``."""
        if event := self._waiters.until(lambda: self._feed.take(StopIteration), timeout_s):
            return event
        raise TimeoutError(f"no event within {timeout_s} s")

    def close(self) -> None:
        """Unsubscribe and drop the unread events. Loops over this subscription end, in every thread."""
        self._feed.close()
