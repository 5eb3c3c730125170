"""The Python client starts its sidecar again, and the program hardly notices."""

import os
import shutil
import signal
import sys
import threading
from collections.abc import Callable
from typing import Any

import anyio
import pytest
from kukuri_client import KeptSidecar, RpcError, Sidecar, SidecarExit
from kukuri_client.aio.client import AsyncSidecar

from peers.sidecar import ROOT

FAKE = ["node", str(ROOT / "packages" / "node" / "testing" / "fake_sidecar.mjs")]
PATIENCE_S = 30.0
KILL = signal.SIGTERM if sys.platform == "win32" else signal.SIGKILL  # Windows ends it at once by any


def nothing(_: Sidecar) -> None: ...


def keep(prepare: Callable[[Sidecar], Any] = nothing, **options: Any) -> KeptSidecar:
    return Sidecar.keep(prepare, FAKE, **{"first_pause_s": 0.01, **options})


def kill(sidecar: KeptSidecar) -> int:
    assert sidecar.pid
    os.kill(sidecar.pid, KILL)
    return sidecar.pid


@pytest.mark.parametrize("is_async", [False, True])
def test_relative_paths_mean_the_same_after_a_change_of_folder(is_async, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(ROOT / "packages")
    command = [os.path.relpath(shutil.which("node")), "node/testing/fake_sidecar.mjs"]

    def die_elsewhere(sidecar) -> None:
        (deep := tmp_path / "a/b/c").mkdir(parents=True)
        monkeypatch.chdir(deep)
        kill(sidecar)

    async def asynchronously() -> None:
        died = anyio.Event()
        options = {"first_pause_s": 0.01, "on_down": lambda *_: died.set()}
        async with AsyncSidecar.keep(lambda _: anyio.lowlevel.checkpoint(), command, **options) as sidecar:
            die_elsewhere(sidecar)
            await died.wait()
            assert await sidecar.call("echo", n=1) == {"n": 1}

    if is_async:
        return anyio.run(asynchronously)
    died = threading.Event()
    with Sidecar.keep(nothing, command, first_pause_s=0.01, on_down=lambda *_: died.set()) as sidecar:
        die_elsewhere(sidecar)
        assert died.wait(PATIENCE_S)
        assert sidecar.call("echo", n=1) == {"n": 1}


def test_after_a_death_calls_wait_for_the_next_process_and_loops_go_on() -> None:
    deaths, prepared = [], []
    sidecar = keep(
        lambda process: prepared.append(process.pid),
        on_down=lambda *death: deaths.append((str(death[0]), death[1])),
    )
    events = sidecar.subscribe(types=["x.y"])
    with sidecar:
        assert [events.get(PATIENCE_S)["seq"] for _ in range(2)] == [1, 2]
        for pause_s in (0.01, 0.02):
            dead = kill(sidecar)
            assert [events.get(PATIENCE_S)["seq"] for _ in range(2)] == [1, 2]
            assert sidecar.call("echo", n=1) == {"n": 1}
            assert sidecar.pid not in (None, dead)
            code = KILL if sys.platform == "win32" else -KILL
            assert deaths[-1] == (f"kukuri-sidecar ended with code {code:d}; its stderr says why", pause_s)
    assert list(events) == []
    assert len(prepared) == 3
    with pytest.raises(RuntimeError, match="closed"):
        sidecar.call("echo")


def test_a_first_start_that_fails_is_told_and_nothing_is_left() -> None:
    processes: list[Sidecar] = []

    def prepare(process: Sidecar) -> None:
        processes.append(process)
        process.call("fail")  # type: ignore[call-overload]

    with pytest.raises(RpcError), keep(prepare):
        pass
    (process,) = processes
    assert process.exit


def test_a_later_start_that_fails_is_told_and_tried_again() -> None:
    starts, reasons = [], []

    def prepare(process: Sidecar) -> None:
        starts.append(process)
        if len(starts) == 2:
            process.call("die")  # type: ignore[call-overload]

    with keep(prepare, on_down=lambda reason, _: reasons.append(reason)) as sidecar:
        events = sidecar.subscribe()
        assert [events.get(PATIENCE_S)["seq"] for _ in range(2)] == [1, 2]
        kill(sidecar)
        assert [events.get(PATIENCE_S)["seq"] for _ in range(4)] == [1, 2, 1, 2], "of two more processes"
        assert sidecar.call("echo", n=1) == {"n": 1}
    assert [type(reason) for reason in reasons] == [SidecarExit, SidecarExit]


def test_while_it_is_down_a_call_has_its_time_out_and_close_ends_the_waiting() -> None:
    down = threading.Event()
    sidecar = keep(first_pause_s=30.0, on_down=lambda *_: down.set())
    events = sidecar.subscribe()
    sidecar.start()
    kill(sidecar)
    assert down.wait(PATIENCE_S)
    with pytest.raises(TimeoutError):
        sidecar.call("echo", timeout_s=0.02)
    closing = threading.Timer(0.05, sidecar.close)
    closing.start()
    with pytest.raises(RuntimeError, match="closed"):
        sidecar.call("echo")
    closing.join()
    assert [event["seq"] for event in events] == [1, 2]
