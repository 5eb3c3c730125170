"""The Python client with a sidecar that misbehaves on request: what no healthy one can be made to do."""

import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from kukuri_client import RpcError, Sidecar, SidecarExit

from peers.sidecar import ROOT

FAKE = ["node", str(ROOT / "packages" / "node" / "testing" / "fake_sidecar.mjs")]


@pytest.fixture
def sidecar() -> Iterator[Sidecar]:
    with Sidecar(FAKE) as sidecar:
        yield sidecar


def test_calls_of_many_threads_get_their_own_answers(sidecar: Sidecar) -> None:
    with ThreadPoolExecutor(8) as threads:
        answers = list(threads.map(lambda n: sidecar.call("echo", n=n, text="ä€😀" * n), range(200)))
    assert answers == [{"n": n, "text": "ä€😀" * n} for n in range(200)]


def test_an_error_carries_kind_retryable_and_details(sidecar: Sidecar) -> None:
    with pytest.raises(RpcError, match="fail: no other member of this topic is connected") as caught:
        sidecar.call("fail")
    error = caught.value
    assert (error.kind, error.code, error.retryable, error.details) == ("no_neighbors", 1303, True, {"n": 0})


def test_an_error_without_an_id_fails_the_open_call(sidecar: Sidecar) -> None:
    with pytest.raises(RpcError, match="unreadable: not JSON"):
        sidecar.call("unreadable")
    assert sidecar.call("echo", n=1) == {"n": 1}


def test_lines_that_are_not_json_are_skipped(sidecar: Sidecar) -> None:
    assert sidecar.call("garbage") == "still here"


def test_a_time_out_cancels_at_the_sidecar_and_leaves_the_line_usable(sidecar: Sidecar) -> None:
    with pytest.raises(TimeoutError, match=r"never: no answer within 0\.05 s"):
        sidecar.call("never", timeout_s=0.05)
    assert sidecar.call("cancelled") == [1]


def test_events_behind_the_answer_are_not_lost(sidecar: Sidecar) -> None:
    events = sidecar.subscribe()
    assert [next(events)["seq"], next(events)["seq"]] == [1, 2]
    with pytest.raises(TimeoutError):
        events.get(timeout_s=0)


def test_its_death_is_told_to_calls_and_readers(sidecar: Sidecar) -> None:
    events = sidecar.subscribe()
    with pytest.raises(SidecarExit, match="code 7"):
        sidecar.call("die")
    with pytest.raises(SidecarExit, match="code 7"):
        list(events)
    with pytest.raises(SidecarExit):
        sidecar.call("echo")
    assert sidecar.close() == 7


def test_close_ends_the_loop_of_a_reader() -> None:
    with Sidecar(FAKE) as sidecar:
        events = sidecar.subscribe()
        assert sidecar.close() == 0
    assert [event["seq"] for event in events] == [1, 2]


def test_close_ends_one_that_ignores_everything(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kukuri_client.client.ENDING_S", 0.05)
    sidecar = Sidecar([*FAKE, "--stubborn"])
    sidecar.call("echo")
    assert sidecar.close() == (1 if sys.platform == "win32" else -9)


@pytest.mark.skipif(os.name != "posix", reason="Windows has no process groups that could be killed")
@pytest.mark.needs("proc")
def test_close_ends_what_it_started(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kukuri_client.client.ENDING_S", 0.05)
    sidecar = Sidecar([*FAKE, "--stubborn"])
    grandchild = sidecar.call("child")
    sidecar.close()
    deadline = time.monotonic() + 10
    while Path(f"/proc/{grandchild}").exists() and "\nState:\tZ" not in status(grandchild):
        assert time.monotonic() < deadline, "what it started lives on"
        time.sleep(0.02)


def status(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return "\nState:\tZ"


@pytest.mark.long
def test_the_page_is_right_in_its_types_and_a_slip_is_found(tmp_path: Path) -> None:
    """What an editor tells: a wrong method, a missing param, a field of another event."""
    page = (ROOT / "packages/python/README.md").read_text("utf-8")
    _, blocking, asynchronous = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    calls = ['call("topic.joinn")', 'call("topic.publish")', "subscribe(typs=[])"]
    apps = {
        "app.py": (blocking, [*(f"sidecar.{call}" for call in calls), 'event["nope"]']),
        "async_app.py": (
            asynchronous + "async def slips(node: Kukuri) -> None:\n    sidecar = node.sidecar\n",
            [*(f"await sidecar.{call}" for call in calls), 'sidecar.call("ping")'],
        ),
    }
    expected = set()
    for name, (code, slips) in apps.items():
        (tmp_path / name).write_text(code + "".join(f"    {slip}\n" for slip in slips), "utf-8")
        expected |= {f"{name}:{line}" for line, _ in enumerate(slips, code.count("\n") + 1)}
    check = [sys.executable, "-m", "mypy", "--strict", "--config-file=", *apps]
    check.append("--disable-error-code=performance-limit")  # An installed package gets no such error.
    env = {**os.environ, "MYPYPATH": str(ROOT / "packages" / "python")}
    done = subprocess.run(check, cwd=tmp_path, env=env, capture_output=True, text=True)
    assert set(re.findall(r"(\S+:\d+): error", done.stdout)) == expected, done.stdout
