"""The async client: one sidecar process, with a task for each of its pipes."""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, ExitStack, suppress
from functools import partial
from typing import TYPE_CHECKING, Any

import anyio
from anyio.abc import ByteReceiveStream, Process, TaskGroup
from anyio.lowlevel import checkpoint_if_cancelled

from kukuri_client import launch, logs
from kukuri_client.aio.keep import AsyncKeptSidecar
from kukuri_client.aio.subscription import AsyncSubscription
from kukuri_client.aio.tasks import AsyncWaiters, background
from kukuri_client.errors import RpcError, SidecarExit
from kukuri_client.feed import Feed
from kukuri_client.forks import Owner
from kukuri_client.launch import GRACE_S, Args, Command
from kukuri_client.option_types import require_types
from kukuri_client.patches import Patch
from kukuri_client.restarts import FIRST_PAUSE_S, OnDown
from kukuri_client.session import ENDING_S, TIMEOUT_S, Request, Session, timeout_of

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from kukuri_client.schema import AsyncCall, EventsSubscribeParams


class AsyncSidecar:
    """As ``kukuri_client.Sidecar``. The process runs for the duration of the ``async with`` block."""

    def __init__(
        self,
        command: Command | None = None,
        *,
        args: Args = (),
        env: dict[str, str] | None = None,
        log: logs.Log | None = None,
        _origin: launch.Origin | None = None,
    ) -> None:
        require_types(command=command, args=args, env=env, log=log)
        self._command, self._args, self._env, self._log = command, args, env, log
        self._found: str | None = None
        self._origin = _origin or launch.Origin()
        self._owner = Owner()
        self._started: Process | None = None
        self._outbox: deque[bytes | None] = deque()  # None closes the sidecar's stdin
        self._session = Session(self._queue)
        self._waiters = AsyncWaiters()  # for the end of the process or of a pipe
        self._writer = AsyncWaiters()
        self._pumps: list[anyio.CancelScope] = []  # one scope for each task that still serves a pipe

    @classmethod
    def keep(
        cls,
        prepare: Callable[[AsyncSidecar], Awaitable[object]],
        command: Command | None = None,
        *,
        args: Args = (),
        env: dict[str, str] | None = None,
        log: logs.Log | None = None,
        on_down: OnDown = lambda reason, pause_s: None,
        first_pause_s: float = FIRST_PAUSE_S,
    ) -> AsyncKeptSidecar:
        """As ``kukuri_client.Sidecar.keep``. ``prepare`` is async, and ``on_down`` may be."""
        spawn = partial(cls, command, args=args, env=env, log=log, _origin=launch.Origin())
        return AsyncKeptSidecar(spawn, prepare, on_down, first_pause_s)

    async def __aenter__(self) -> AsyncSidecar:
        async with AsyncExitStack() as stack:
            await self._start(await stack.enter_async_context(background()))
            stack.push_async_callback(self.close)
            self._stack = stack.pop_all()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._stack.aclose()

    @property
    def pid(self) -> int:
        """The process id."""
        return self._process().pid

    @property
    def exit(self) -> SidecarExit | None:
        """How the process ended, or None while it runs."""
        return self._session.exit

    @property
    def call(self) -> AsyncCall:
        """As ``kukuri_client.Sidecar.call``. Cancelling the caller cancels the request in the sidecar."""
        return self._call

    async def _call(self, method: str, /, *, timeout_s: float | None = None, **params: Any) -> Any:
        launch.check_receiver(params, self._found)
        return await self._request(method, params, timeout_of(method, timeout_s))

    async def subscribe(
        self, *, timeout_s: float = TIMEOUT_S, **params: Unpack[EventsSubscribeParams]
    ) -> AsyncSubscription:
        """Subscribe to events. Subscribe before ``initialize`` to miss none."""
        events = AsyncSubscription(params, self._owner)
        await self._request("events.subscribe", params, timeout_s, events._feed)
        return events

    async def wait(self) -> SidecarExit:
        """Wait for the process to exit, and return how it ended."""
        self._owner.require()
        await self._waiters.until(lambda: self.exit, None)
        assert self.exit is not None
        return self.exit

    async def close(self) -> int:
        """As ``kukuri_client.Sidecar.close``. It completes even in a cancelled scope."""
        if self._owner.is_elsewhere:
            return 0
        process = self._process()
        self._session.is_closing = True
        with anyio.CancelScope(shield=True):
            try:
                await self._ask_to_exit(process)
            except anyio.get_cancelled_exc_class():  # asyncio's Task.cancel() ignores the shield
                await self._await_exit(process)
                raise
            finally:
                if process.returncode is None:
                    launch.kill(process.pid)
                for pump in self._pumps:
                    pump.cancel()
                await process.aclose()
                code = await self._report_exit()
        return code

    async def _ask_to_exit(self, process: Process) -> None:
        answered, is_late = anyio.Event(), False
        shutdown = Request("shutdown", {}, answered.set)
        with ExitStack() as stack:
            if self._pumps:
                with suppress(RpcError, SidecarExit), anyio.move_on_after(GRACE_S) as waiting:
                    stack.enter_context(self._session.calling(shutdown))
                    await answered.wait()
                is_late = waiting.cancelled_caught
            await self._await_exit(process)
        self._session.storage_error = self._session.storage_error or launch.storage_error_of(
            shutdown, is_late=is_late
        )

    async def _await_exit(self, process: Process) -> None:
        self._queue(None)
        for wait_s, end in ((GRACE_S, launch.terminate), (ENDING_S, launch.kill)):
            with anyio.move_on_after(wait_s):
                await process.wait()
                break
            end(process.pid)
        await self._waiters.until(lambda: not self._pumps, GRACE_S)

    def _process(self) -> Process:
        if self._started is None:
            raise RuntimeError("the sidecar has not started: use `async with Sidecar() as sidecar`")
        return self._started

    async def _start(self, tasks: TaskGroup) -> None:
        if self._started:
            raise RuntimeError("a Sidecar starts only once: create a new one")
        self._owner.claim()
        await checkpoint_if_cancelled()
        with anyio.CancelScope(shield=True):
            options = launch.options(launch.with_sigterm_grace(self._env), self._log)
            line = self._origin.line(self._command, self._args)
            self._found = None if self._command else line[0]
            self._started = await anyio.open_process(line, cwd=self._origin.folder, **options)
        for serve in (self._read, self._write, self._read_log):
            # The tasks are shielded, because `close` needs the pipes after the application is cancelled.
            self._pumps.append(anyio.CancelScope(shield=True))
            tasks.start_soon(self._pump, serve, self._pumps[-1])

    async def _request(
        self,
        method: str,
        params: Mapping[str, object],
        timeout_s: float,
        feed: Feed | None = None,
        *,
        patch: Patch | None = None,
    ) -> Any:
        self._owner.require()
        self._process()  # raises before the start, when no task would send the request
        await checkpoint_if_cancelled()
        answered = anyio.Event()
        request = Request(method, params, answered.set, feed, patch=patch)
        with self._session.calling(request):
            with anyio.move_on_after(timeout_s):
                await answered.wait()
            return request.outcome(timeout_s)

    def _queue(self, line: bytes | None) -> None:
        self._outbox.append(line)
        self._writer.wake()

    async def _pump(self, serve: Callable[[], Awaitable[None]], scope: anyio.CancelScope) -> None:
        try:
            with scope, suppress(anyio.ClosedResourceError):
                await serve()
        finally:
            self._pumps.remove(scope)
            self._waiters.wake()

    async def _write(self) -> None:
        """Write the queued lines. Callers do not write, because cancellation could leave half a line."""
        pipe = self._process().stdin
        assert pipe is not None
        # A broken pipe means that the process has exited, which `_read` reports.
        with suppress(OSError, anyio.BrokenResourceError):
            async with pipe:
                while line := (await self._writer.until(lambda: self._outbox, None)).popleft():
                    await pipe.send(line)

    async def _read(self) -> None:
        await _read_lines(self._process().stdout, self._session.receive)
        await self._report_exit()

    async def _read_log(self) -> None:
        if self._log is not None:
            await _read_lines(self._process().stderr, partial(logs.forward, self._log))

    async def _report_exit(self) -> int:
        code = await self._process().wait()
        self._session.end(code)
        self._waiters.wake()
        return code


async def _read_lines(pipe: ByteReceiveStream | None, handle: Callable[[bytes], None]) -> None:
    assert pipe is not None
    rest = b""
    async for chunk in pipe:
        *lines, rest = (rest + chunk).split(b"\n")
        for line in lines:
            handle(line)
    if rest:
        handle(rest)
