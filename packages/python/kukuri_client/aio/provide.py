"""Runs the handlers of the async client's providers, each call in a task of its own."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterable, Awaitable, Callable, Iterator
from contextlib import suppress

import anyio

from kukuri_client.providers import LOG, Question
from kukuri_client.session import TIMEOUT_S, Json


class AsyncProvider:
    """As ``kukuri_client.Provider``."""

    def __init__(self, stop: Callable[[], Awaitable[object]]) -> None:
        self._stop = stop

    async def stop(self) -> None:
        """Get no more questions, also after a restart. A second call does nothing."""
        await self._stop()


async def answer(question: Question) -> None:
    """Answer a question. The handler is cancelled when the time is up."""
    # A handler that lets the cancellation of another task escape must not end the node's tasks.
    with suppress(anyio.get_cancelled_exc_class()):
        try:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(_expire, question, tasks.cancel_scope)
                try:
                    await _run(question)
                except Exception as error:
                    tasks.cancel_scope.cancel()
                    await _fail(question, error)
                except BaseException as error:
                    if question.is_admission:
                        question.refuse(error)
                    raise
                tasks.cancel_scope.cancel()
        finally:
            question.end()


async def _expire(question: Question, handler: anyio.CancelScope) -> None:
    """Refuse from a task of its own, as a handler may be slow to give in to its cancellation."""
    await anyio.sleep(question.left_s)
    handler.cancel()
    if question.is_admission:
        await _fail(question, question.late())


async def _run(question: Question) -> None:
    found = question.handler(question.event)
    if isinstance(found, Awaitable):
        found = await found
    if question.finds_peers and isinstance(found, (AsyncIterable, Iterator)):
        peers = found if isinstance(found, AsyncIterable) else _each(found)
        try:
            async for peer in peers:
                if not await _respond(question, question.part(peer)):
                    return  # Others were faster.
        finally:
            if isinstance(peers, AsyncGenerator):
                await peers.aclose()
        found = None
    await _respond(question, question.answer(found))


async def _each(peers: Iterator[object]) -> AsyncGenerator[object, None]:
    for peer in peers:
        yield peer


async def _respond(question: Question, params: Json) -> bool:
    return bool((await question.process._request("provider.respond", params, TIMEOUT_S))["taken"])


async def _fail(question: Question, error: Exception) -> None:
    question.refuse(error)
    if error is question.process.exit:
        return
    try:
        with anyio.move_on_after(TIMEOUT_S, shield=True):
            if isinstance(told := question.on_error(error, question.event), Awaitable):
                await told
    except Exception:
        LOG.exception("on_error of a provider has failed")
