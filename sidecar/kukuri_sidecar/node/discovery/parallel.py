"""Queries several servers in parallel and yields the responses as they arrive."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from typing import TypeVar

import anyio

from kukuri_sidecar.errors import SidecarError

T = TypeVar("T")


async def as_answered(requests: Sequence[Callable[[], Awaitable[T]]]) -> AsyncGenerator[T | SidecarError]:
    """Run the given requests in parallel, and yield each result or SidecarError as it arrives.

    Closing the generator cancels the unfinished requests.
    """
    send, receive = anyio.create_memory_object_stream[T | SidecarError](len(requests))

    async def ask(request: Callable[[], Awaitable[T]]) -> None:
        try:
            answer: T | SidecarError = await request()
        except SidecarError as exc:
            answer = exc
        send.send_nowait(answer)

    with send, receive:
        async with anyio.create_task_group() as tasks:
            for request in requests:
                tasks.start_soon(ask, request)
            try:
                for _ in requests:
                    yield await receive.receive()
            except GeneratorExit:
                # Catch GeneratorExit here, or the task group would wrap it in an exception group and make
                # ``aclose`` fail.
                tasks.cancel_scope.cancel()
