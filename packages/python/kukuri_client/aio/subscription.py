"""The async iterator over events."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from typing import TYPE_CHECKING

from kukuri_client.aio.tasks import AsyncWaiters
from kukuri_client.feed import Feed

if TYPE_CHECKING:
    from kukuri_client.schema import AnyEvent


class AsyncSubscription(AsyncIterator["AnyEvent"]):
    """As ``kukuri_client.Subscription``, for ``async for``. Cancelling a read loses no event."""

    def __init__(self, params: Mapping[str, object], *, is_kept: bool = False) -> None:
        self._waiters = AsyncWaiters()
        self._feed = Feed(params, self._waiters.wake, is_kept=is_kept)

    @property
    def id(self) -> int:
        """The subscription's number in the latest process."""
        return self._feed.id

    async def __aenter__(self) -> AsyncSubscription:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def __anext__(self) -> AnyEvent:
        return await self.get()

    async def get(self, timeout_s: float | None = None) -> AnyEvent:
        """Return the next event. Raises TimeoutError, SidecarExit, or StopAsyncIteration after ``close``."""
        if event := await self._waiters.until(lambda: self._feed.take(StopAsyncIteration), timeout_s):
            return event
        raise TimeoutError(f"no event within {timeout_s} s")

    async def close(self) -> None:
        """Unsubscribe and drop the unread events. Loops over this subscription end, in every task."""
        self._feed.close()
