"""How a thread notices the end of the host: on Linux, and with a ``kqueue`` that behaves like macOS's."""

import os
import select
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from unittest.mock import Mock

import pytest

from kits.pidfd import pidfd_open
from kukuri_sidecar.rpc import lifetime_posix
from rpc import xnu_kqueue

pytestmark = pytest.mark.real_start

FULL_BYTES = 65_536
PATIENCE_S = 10.0
SILENCE_S = 0.2  # longer than any immediate notification takes

Wait = Callable[[int, int], bool]


@pytest.fixture(params=["poll", "kqueue"])
def wait(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Wait:
    if request.param == "poll":
        if sys.platform == "linux" and not hasattr(os, "pidfd_open"):
            monkeypatch.setattr(os, "pidfd_open", pidfd_open, raising=False)
        return lifetime_posix._wait_by_poll
    for name, value in xnu_kqueue.NAMES.items():
        monkeypatch.setattr(select, name, value, raising=False)
    return lifetime_posix._wait_by_kqueue


@pytest.fixture
def pipe() -> Iterator[list[int]]:
    """Return a pipe's descriptors; those still open at the end are closed."""
    ends = [*os.pipe()]
    yield ends
    for fd in ends:
        os.close(fd)


class Waiting:
    """A thread that waits for the end of the host."""

    def __init__(self, wait: Wait, fd: int, parent_pid: int) -> None:
        self.outcome: list[bool] = []
        self._thread = threading.Thread(target=lambda: self.outcome.append(wait(fd, parent_pid)), daemon=True)
        self._thread.start()

    def end(self) -> bool:
        self._thread.join(PATIENCE_S)
        return self.outcome[0]

    def is_over(self) -> bool:
        self._thread.join(SILENCE_S)
        return bool(self.outcome)


@pytest.mark.parametrize("unread", [0, 100, FULL_BYTES])
def test_a_hang_up_is_seen_behind_what_nobody_has_read(wait: Wait, pipe: list[int], unread: int) -> None:
    host = Waiting(wait, pipe[0], os.getppid())
    os.write(pipe[1], bytes(unread))
    assert not host.is_over()
    os.close(pipe.pop())
    assert host.end() is False


def test_the_parent_dies_while_somebody_holds_the_pipe(
    wait: Wait, pipe: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    with subprocess.Popen([sys.executable, "-S", "-c", "input()"], stdin=subprocess.PIPE) as parent:
        monkeypatch.setattr(os, "getppid", lambda: parent.pid)
        host = Waiting(wait, pipe[0], parent.pid)
        assert not host.is_over()
        parent.kill()
        assert host.end() is True
        assert Waiting(wait, pipe[0], parent.pid).end() is True, "dead, and not collected yet"


@pytest.mark.parametrize("lacking", ["python", "kernel"])
@pytest.mark.parametrize("parent_dies", [True, False])
def test_both_ends_are_seen_without_a_pidfd(
    lacking: str, parent_dies: bool, pipe: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "pidfd_open", Mock(side_effect=OSError), raising=False)
    if lacking == "python":
        monkeypatch.delattr(os, "pidfd_open")
    monkeypatch.setattr(os, "getppid", lambda: 2)
    host = Waiting(lifetime_posix._wait_by_poll, pipe[0], 2)
    assert not host.is_over()
    if parent_dies:
        monkeypatch.setattr(os, "getppid", lambda: 1)
    else:
        os.close(pipe.pop())
    assert host.end() is parent_dies


def test_a_parent_that_died_before_we_looked(wait: Wait, pipe: list[int]) -> None:
    with subprocess.Popen([sys.executable, "-S", "-c", ""]) as parent:
        parent.wait()
    assert Waiting(wait, pipe[0], parent.pid).end() is True


def test_kqueue_sleeps_while_the_host_talks(monkeypatch: pytest.MonkeyPatch, pipe: list[int]) -> None:
    queues: list[xnu_kqueue.Kqueue] = []
    for name, value in xnu_kqueue.NAMES.items():
        monkeypatch.setattr(select, name, value, raising=False)
    monkeypatch.setattr(select, "kqueue", lambda: queues.append(xnu_kqueue.Kqueue()) or queues[0])
    host = Waiting(lifetime_posix._wait_by_kqueue, pipe[0], os.getppid())
    for _ in range(20):
        os.write(pipe[1], bytes(100))
        os.read(pipe[0], 100)
    assert not host.is_over()
    assert queues[0].wakes == 0
    os.close(pipe.pop())
    assert host.end() is False
