"""The async client's supervisor, which restarts a dead sidecar with exponential backoff."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, ExitStack
from typing import TYPE_CHECKING, Any, Protocol

import anyio
from anyio.abc import TaskGroup

from kukuri_client.aio.provide import AsyncProvider, answer
from kukuri_client.aio.subscription import AsyncNodeSubscription, AsyncSubscription
from kukuri_client.aio.tasks import AsyncWaiters, background
from kukuri_client.forks import Owner
from kukuri_client.option_types import require_types
from kukuri_client.patches import Patch
from kukuri_client.providers import Providers, Registration
from kukuri_client.restarts import OnDown, Restarts
from kukuri_client.session import TIMEOUT_S, Request, Session, timeout_of

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from kukuri_client.schema import AsyncCall, EventsSubscribeParams


class _Process(Protocol):
    """The part of ``AsyncSidecar`` that the supervisor uses."""

    _session: Session

    @property
    def pid(self) -> int: ...
    async def wait(self) -> Exception: ...
    async def close(self) -> int: ...
    async def _start(self, tasks: TaskGroup) -> None: ...
    async def _request(
        self, method: str, params: Mapping[str, object], timeout_s: float, *, patch: Patch | None
    ) -> Any: ...


class AsyncKeptSidecar:
    """As ``kukuri_client.KeptSidecar``. Only ``async with`` starts it, because its tasks need a scope."""

    def __init__(
        self,
        spawn: Callable[[], _Process],
        prepare: Callable[[Any], Awaitable[object]],  # it takes what `spawn` returns
        on_down: OnDown,
        first_pause_s: float,
    ) -> None:
        require_types(on_down=on_down, first_pause_s=first_pause_s)
        self._spawn, self._prepare, self._on_down = spawn, prepare, on_down
        self._owner = Owner()
        self._waiters = AsyncWaiters()
        self._tasks: TaskGroup
        self._restarts: Restarts[_Process] = Restarts(first_pause_s, self._waiters.wake)
        self._providers = Providers(
            self._restarts, self._waiters.wake, lambda question: self._tasks.start_soon(answer, question)
        )

    @property
    def pid(self) -> int | None:
        """The id of the latest process."""
        return self._restarts.latest.pid if self._restarts.latest else None

    async def __aenter__(self) -> AsyncKeptSidecar:
        if self._restarts.latest:
            raise RuntimeError("a kept sidecar starts only once: call Sidecar.keep again")
        self._owner.claim()
        async with AsyncExitStack() as stack:
            tasks = self._tasks = await stack.enter_async_context(background())
            stack.push_async_callback(self.close)
            tasks.start_soon(self._keep, tasks, await self._launch(tasks))
            self._stack = stack.pop_all()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._stack.aclose()

    @property
    def call(self) -> AsyncCall:
        """As ``Sidecar.call``; the time-out includes the wait for a process."""
        return self._call

    async def _call(self, method: str, /, *, timeout_s: float | None = None, **params: Any) -> Any:
        self._owner.require()
        timeout_s = timeout_of(method, timeout_s)
        deadline = anyio.current_time() + timeout_s
        with self._restarts.patches.waiting(method, params) as patch:
            if process := await self._waiters.until(self._restarts.ready, timeout_s):
                left_s = max(0.0, deadline - anyio.current_time())
                return await process._request(method, params, left_s, patch=patch)
        cause = "" if self._restarts.latest else ", because it was not started: use `async with`"
        raise TimeoutError(f"{method}: no sidecar runs, within {timeout_s} s{cause}")

    async def _call_all(self, requests: list[Request]) -> list[Request]:
        if not (process := await self._waiters.until(self._restarts.ready, TIMEOUT_S)):
            raise TimeoutError(f"{requests[0].method}: no sidecar runs, within {TIMEOUT_S} s")
        waiters = AsyncWaiters()
        with ExitStack() as calls:
            for request in requests:
                request.wake = waiters.wake
                calls.enter_context(process._session.calling(request))
            if not await waiters.until(lambda: all(request.is_done for request in requests), TIMEOUT_S):
                raise TimeoutError(f"{requests[0].method}: no answer within {TIMEOUT_S} s")
        return requests

    async def subscribe(self, **params: Unpack[EventsSubscribeParams]) -> AsyncSubscription:
        """As ``kukuri_client.KeptSidecar.subscribe``. Subscribe before ``async with`` to miss no event."""
        async with AsyncExitStack() as if_cancelled:
            events = await if_cancelled.enter_async_context(
                AsyncSubscription(params, self._owner, is_kept=True)
            )
            await self._waiters.until(self._restarts.add(events._feed), TIMEOUT_S)
            if_cancelled.pop_all()
        return events

    async def _follow(self, params: Mapping[str, object], timeout_s: float) -> AsyncNodeSubscription:
        events = AsyncNodeSubscription(params, self._owner)
        with ExitStack() as if_failed:
            if_failed.callback(events._feed.close)
            self._restarts.add(events._feed)
            if not await self._waiters.until(lambda: self._restarts.has_subscribed(events._feed), timeout_s):
                raise TimeoutError(f"events.subscribe: no answer within {timeout_s} s")
            if_failed.pop_all()
        return events

    async def _provide(self, provider: Registration) -> AsyncProvider:
        self._owner.require()
        with self._providers.adding(provider) as is_accepted:
            if not await self._waiters.until(is_accepted, TIMEOUT_S):
                raise TimeoutError(f"provider.register: no answer within {TIMEOUT_S} s")
        return AsyncProvider(lambda: self._stop(provider))

    async def _stop(self, provider: Registration) -> None:
        if not self._owner.is_elsewhere:
            await self._waiters.until(self._providers.remove(provider), TIMEOUT_S)

    async def close(self) -> None:
        """Stop the sidecar for good, as ``Sidecar.close`` does. Loops over events end."""
        if self._owner.is_elsewhere:
            return
        try:
            if process := self._restarts.close():
                await process.close()
        finally:
            self._restarts.end_feeds()

    async def _launch(self, tasks: TaskGroup) -> _Process:
        process = self._spawn()
        await process._start(tasks)
        try:
            await self._waiters.until(self._restarts.on_spawned(process), TIMEOUT_S)
            await self._waiters.until(self._providers.on_spawned(), TIMEOUT_S)
            self._providers.require_registered()
            await self._prepare(process)
        except BaseException:
            await process.close()
            raise
        self._restarts.on_prepared()
        return process

    async def _keep(self, tasks: TaskGroup, first: _Process) -> None:
        reason = await _wait_and_close(first)
        while not self._restarts.is_closed:
            pause_s = self._restarts.pause_after_s(reason)
            if isinstance(report := self._on_down(reason, pause_s), Awaitable):
                await report
            if await self._waiters.until(lambda: self._restarts.is_closed, pause_s):
                return
            try:
                reason = await _wait_and_close(await self._launch(tasks))
            except Exception as exc:  # `prepare` may raise anything; `on_down` reports it before the retry
                reason = exc


async def _wait_and_close(process: _Process) -> Exception:
    reason = await process.wait()
    await process.close()
    return reason
