"""Runs the handlers of the async client's providers, each call in a task of its own."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterable, Awaitable, Callable, Iterable, Iterator
from contextlib import suppress

import anyio

from kukuri_client.errors import RpcError
from kukuri_client.provider_parts import Parts
from kukuri_client.providers import LOG, Question, entries_of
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
    if question.finds_peers:
        await _send_peers(question, found)
    else:
        await _respond(question, question.answer(found))


async def _send_peers(question: Question, found: object) -> None:
    parts = Parts(question.event["request_id"], is_yielded=isinstance(found, (AsyncIterable, Iterator)))
    peers = found if isinstance(found, AsyncIterable) else _each(entries_of(found))
    try:
        async for peer in peers:
            if not question.left_s or (parts.add(peer) and not await _send_part(question, parts, done=False)):
                break  # The time is up, or others were faster.
        else:
            await _send_part(question, parts, done=True)
    finally:
        if isinstance(peers, AsyncGenerator):
            await peers.aclose()
    if complaint := parts.complaint():
        await _report(question, complaint)


async def _send_part(question: Question, parts: Parts, *, done: bool) -> bool:
    while params := parts.params(done=done):
        try:
            is_taken = await _respond(question, params)
        except RpcError as error:
            parts.on_refused(error)
        else:
            parts.on_sent()
            return is_taken
    return True


async def _each(peers: Iterable[object]) -> AsyncGenerator[object, None]:
    for peer in peers:
        yield peer


async def _respond(question: Question, params: Json) -> bool:
    return bool((await question.process._request("provider.respond", params, TIMEOUT_S))["taken"])


async def _fail(question: Question, error: Exception) -> None:
    question.refuse(error)
    await _report(question, error)


async def _report(question: Question, error: Exception) -> None:
    if error is question.process.exit:
        return
    try:
        with anyio.move_on_after(TIMEOUT_S, shield=True):
            if isinstance(told := question.on_error(error, question.event), Awaitable):
                await told
    except Exception:
        LOG.exception("on_error of a provider has failed")
