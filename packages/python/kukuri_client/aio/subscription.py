"""The async iterator over events."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from copy import deepcopy
from typing import TYPE_CHECKING, Any, TypeVar, cast

from kukuri_client.aio.tasks import AsyncWaiters
from kukuri_client.feed import Feed
from kukuri_client.forks import Owner

if TYPE_CHECKING:
    from kukuri_client.feed import RestartedEvent  # noqa: F401
    from kukuri_client.schema import AnyEvent  # noqa: F401 - the base classes name it

Event = TypeVar("Event")
Self = TypeVar("Self", bound="_Events[Any]")


class _Events(AsyncIterator[Event]):
    def __init__(self, params: Mapping[str, object], owner: Owner, *, is_kept: bool = False) -> None:
        owner.require()
        self._owner = owner
        self._waiters = AsyncWaiters()
        self._feed = Feed(params, self._waiters.wake, is_kept=is_kept)

    @property
    def id(self) -> int:
        """The subscription's number in the latest process."""
        return self._feed.id

    async def __aenter__(self: Self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def __anext__(self) -> Event:
        return await self.get()

    async def get(self, timeout_s: float | None = None) -> Event:
        """Return the next event. Raises TimeoutError, SidecarExit, or StopAsyncIteration after ``close``."""
        self._owner.require()
        if event := await self._waiters.until(lambda: self._feed.take(StopAsyncIteration), timeout_s):
            return cast("Event", event)
        raise TimeoutError(f"no event within {timeout_s} s")

    async def close(self) -> None:
        """Unsubscribe and drop the unread events. Loops over this subscription end, in every task."""
        if self._owner.is_elsewhere:
            return
        self._feed.close()


class AsyncSubscription(_Events["AnyEvent"]):
    """As ``kukuri_client.Subscription``, for ``async for``. Cancelling a read loses no event."""


class AsyncNodeSubscription(_Events["AnyEvent | RestartedEvent"]):
    """A subscription that goes on after a restart of the sidecar, and then first yields ``restarted``."""

    def __init__(self, params: Mapping[str, object], owner: Owner) -> None:
        super().__init__(deepcopy(params), owner, is_kept=True)
        self._feed.tells_restarts = True
