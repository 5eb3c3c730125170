"""The blocking iterator over events."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from copy import deepcopy
from typing import TYPE_CHECKING, Any, TypeVar, cast

from kukuri_client.feed import Feed
from kukuri_client.forks import Owner
from kukuri_client.waiting import Waiters

if TYPE_CHECKING:
    from kukuri_client.feed import RestartedEvent  # noqa: F401
    from kukuri_client.schema import AnyEvent  # noqa: F401 - the base classes name it

Event = TypeVar("Event")
Self = TypeVar("Self", bound="_Events[Any]")


class _Events(Iterator[Event]):
    def __init__(self, params: Mapping[str, object], owner: Owner, *, is_kept: bool = False) -> None:
        owner.require()
        self._owner = owner
        self._waiters = Waiters()
        self._feed = Feed(params, self._waiters.wake, is_kept=is_kept)

    @property
    def id(self) -> int:
        """The subscription's number in the latest process."""
        return self._feed.id

    def __enter__(self: Self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __next__(self) -> Event:
        return self.get()

    def get(self, timeout_s: float | None = None) -> Event:
        """Return the next event. Raises TimeoutError, SidecarExit, or StopIteration after ``close``."""
        self._owner.require()
        if event := self._waiters.until(lambda: self._feed.take(StopIteration), timeout_s):
            return cast("Event", event)
        raise TimeoutError(f"no event within {timeout_s} s")

    def close(self) -> None:
        """Unsubscribe and drop the unread events. Loops over this subscription end, in every thread."""
        if self._owner.is_elsewhere:
            return
        self._feed.close()


class Subscription(_Events["AnyEvent"]):
    """Events in order. Ends when it or the sidecar is closed; raises SidecarExit if the sidecar dies.

    At most 4096 events are queued. The sidecar holds back further ones until you read.
    """


class NodeSubscription(_Events["AnyEvent | RestartedEvent"]):
    """A subscription that goes on after a restart of the sidecar, and then first yields ``restarted``."""

    def __init__(self, params: Mapping[str, object], owner: Owner) -> None:
        super().__init__(deepcopy(params), owner, is_kept=True)
        self._feed.tells_restarts = True
