"""What only the async Python client has: cancellation, and exceptions that cross a task group."""

import asyncio
import os
import subprocess
import sys
from contextlib import suppress

import anyio
import kukuri_client
import pytest
from kukuri_client import aio

from kukuri_sidecar.rpc.feed import MAX_SUBSCRIPTIONS
from peers.sidecar import DEADLINE_S, LOOPBACK, ROOT, command

pytestmark = pytest.mark.anyio

ENV = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
FAKE = ["node", str(ROOT / "packages/node/testing/fake_sidecar.mjs")]


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request: pytest.FixtureRequest) -> str:
    return request.param


async def echo(sidecar: aio.Sidecar) -> None:
    assert await sidecar.call("echo", n=1) == {"n": 1}


def fail(*_: object) -> None:
    raise LookupError("the application's own")


def test_both_clients_have_the_same_names() -> None:
    assert sorted(aio.__all__) == sorted(kukuri_client.__all__)
    for name in ("Sidecar", "KeptSidecar", "Subscription", "Room", "Messages", "State", "Watch"):
        different = set(dir(getattr(aio, name))) ^ set(dir(getattr(kukuri_client, name)))
        assert {member for member in different if member[0] != "_"} <= {"start"}


def test_only_the_async_client_needs_more_than_the_standard_library() -> None:
    line = [sys.executable, "-ESc", "import kukuri_client; print('fine'); import kukuri_client.aio"]
    done = subprocess.run(line, cwd=ROOT / "packages/python", capture_output=True, text=True)
    assert done.stdout == "fine\n"
    assert "pip install anyio" in done.stderr


async def test_cancelling_leaks_no_subscription_loses_no_event_and_shuts_down_cleanly() -> None:
    async def cancel(scope: anyio.CancelScope) -> None:
        scope.cancel()

    with anyio.CancelScope() as outer:
        async with aio.Sidecar(command(), env=ENV) as sidecar:
            for _ in range(MAX_SUBSCRIPTIONS):
                async with anyio.create_task_group() as tasks:
                    tasks.start_soon(cancel, tasks.cancel_scope)
                    await sidecar.subscribe()
            await sidecar.call("ping")
            events = await sidecar.subscribe()
            assert events.id == MAX_SUBSCRIPTIONS + 1

            await sidecar.call("initialize", api_version=1, ephemeral=True, config=LOOPBACK)
            await sidecar.call("topic.join", topic="t", mode="signed")
            with anyio.CancelScope() as scope:
                scope.cancel()
                await events.get()
            assert (await events.get(DEADLINE_S))["seq"] == 1
            outer.cancel()
            await anyio.sleep_forever()
    assert outer.cancelled_caught
    assert sidecar.exit.code == 0
    assert all([event["seq"] > 1 async for event in events])


async def test_cancellation_and_time_outs_reach_the_sidecar() -> None:
    async with aio.Sidecar(FAKE) as sidecar:
        with pytest.raises(TimeoutError, match="never: no answer"):
            await sidecar.call("never", timeout_s=0, larger_than_a_pipe="x" * 500_000)
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(sidecar.call, "never")
            await anyio.wait_all_tasks_blocked()
            tasks.cancel_scope.cancel()
        assert await sidecar.call("cancelled") == [1, 2]
        assert await sidecar.call("crawl", text="こんにちは 👋") == {"text": "こんにちは 👋"}


@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_asyncios_own_cancellation_passes_through() -> None:
    sidecar = aio.Sidecar(command(), env=ENV)
    with pytest.raises(TimeoutError):  # noqa: PT012
        async with asyncio.timeout(None) as limit, sidecar:
            events = await sidecar.subscribe(types=["topic.message"])
            limit.reschedule(0)
            await events.get()
    assert sidecar.exit.code == 0


@pytest.mark.parametrize(
    "error", [LookupError(), SystemExit(3), ExceptionGroup("own", [OSError()])], ids=repr
)
@pytest.mark.repeated
async def test_an_exception_of_the_block_is_not_wrapped(error: BaseException) -> None:
    with pytest.raises(type(error)) as caught:
        async with aio.Sidecar(FAKE), aio.Sidecar.keep(echo, FAKE):
            raise error
    assert caught.value is error


@pytest.mark.parametrize("callback", ["prepare", "on_down", "log"])
async def test_an_exception_of_a_callback_is_not_wrapped(callback: str) -> None:
    with pytest.raises(LookupError, match="own"):  # noqa: PT012
        async with aio.Sidecar.keep(**{"prepare": echo, callback: fail}, command=FAKE) as sidecar:
            with suppress(aio.SidecarExit):
                await sidecar.call("die")
            await anyio.sleep_forever()


async def test_a_failed_restart_is_reported_and_retried() -> None:
    steps, reasons = [echo, fail, echo], []
    options = {"on_down": lambda reason, _: reasons.append(type(reason)), "first_pause_s": 0}
    async with aio.Sidecar.keep(lambda process: steps.pop()(process), FAKE, **options) as sidecar:
        with pytest.raises(aio.SidecarExit, match="code 7"):
            await sidecar.call("die")
        await echo(sidecar)
    assert reasons == [aio.SidecarExit, LookupError]


async def test_a_missing_program_and_a_missing_start_are_errors(tmp_path) -> None:
    with pytest.raises(FileNotFoundError):
        async with aio.Sidecar(str(tmp_path / "missing")):
            pass
    with pytest.raises(RuntimeError, match="async with"):
        await aio.Sidecar().call("ping")


async def test_close_kills_a_sidecar_that_ignores_everything(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kukuri_client.aio.client.GRACE_S", 0.05)
    monkeypatch.setattr("kukuri_client.aio.client.ENDING_S", 0.05)
    async with aio.Sidecar([*FAKE, "--stubborn"]) as sidecar:
        await echo(sidecar)
    assert sidecar.exit.code in ((1, 15) if sys.platform == "win32" else (-9,))
