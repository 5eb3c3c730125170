"""Calls in the next pass of the event loop."""

import anyio
import pytest

from kukuri_sidecar.net.soon import Soon

pytestmark = pytest.mark.anyio


async def test_many_asks_make_one_call_and_none_is_lost() -> None:
    soon, calls = Soon(), []

    def action() -> None:
        calls.append(len(calls))
        if len(calls) == 2:
            soon.ask()

    soon.ask()
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(soon.serve, action)
        await passes()
        assert calls == [0]
        soon.ask()
        soon.ask()
        assert calls == [0]
        await passes()
        assert calls == [0, 1, 2]
        tasks.cancel_scope.cancel()
    soon.ask()
    await passes()
    assert calls == [0, 1, 2]


async def test_an_error_ends_the_task_that_serves() -> None:
    soon = Soon()
    soon.ask()
    with anyio.fail_after(5), pytest.raises(ZeroDivisionError):
        await soon.serve(lambda: 1 / 0)


async def passes() -> None:
    for _ in range(10):
        await anyio.lowlevel.checkpoint()
