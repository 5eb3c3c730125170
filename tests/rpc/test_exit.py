"""For every way to end it and in every state, the process exits within 1.5 s."""

import os
import select
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

import pytest

from peers.launcher import from_source
from rpc.process import TOY, Host, line

pytestmark = pytest.mark.real_start

DEADLINE_S = 1.5 + 0.75  # the guaranteed limit, plus scheduling delays of a shared machine
CODE_BLOCKED = 70

STATES = [
    "idle",
    "event flood",
    "one chunk over the limit",
    "answers stalled, stdin full",
    "request in flight",
    "loop blocked",
]
SHORT_STATES = {"event flood", "loop blocked"}  # one for each exit code
TRIGGERS = ["stdin closed", "SIGTERM", "host gone", "socketpair half-closed", "parent gone"]

TRANSPORTS = {
    "pipes": ({}, TRIGGERS),
    "pipes, kqueue": ({"TOY_WATCH": "kqueue"}, [one for one in TRIGGERS if one != "SIGTERM"]),
    "threads": ({"TOY_TRANSPORT": "threads"}, TRIGGERS[:2]),
}

# Runs its arguments on its own pipes; when it is killed, they stay open although the parent is gone.
PARENT = "import subprocess, sys; subprocess.Popen(sys.argv[1:]).wait()"


@contextmanager
def started(trigger: str, env: dict[str, str]) -> Iterator[Host]:
    if trigger == "parent gone":
        with Host(sys.executable, "-S", "-c", PARENT, *TOY, env=env) as host:
            yield host
    else:
        with Host(*TOY, stdin_socket=trigger == "socketpair half-closed", env=env) as host:
            yield host


def bring_into(host: Host, state: str) -> None:
    """Bring the process into a state. From here on nothing reads its stdout."""
    # It runs and knows its parent; an earlier death of the parent would look like a start by init.
    host.result("ping")
    if state == "event flood":
        host.result("events.subscribe")
        host.request("toy.flood", count=20_000)
        assert host.is_readable(30)
    elif state == "one chunk over the limit":
        host.push(line("toy.blob", "x", bytes=2_000) * 700)
        assert host.is_readable(30)
    elif state == "answers stalled, stdin full":
        host.push(line("toy.blob", "x", bytes=2_000) * 20_000)
    elif state == "request in flight":
        host.result("initialize", api_version=1)
        host.request("toy.sleep", seconds=60)
        host.result("ping")
    elif state == "loop blocked":
        host.request("toy.block", seconds=60)
        host.await_stderr("blocking")


def pull(host: Host, trigger: str) -> None:
    match trigger:
        case "stdin closed" | "socketpair half-closed":
            host.close_stdin()
        case "SIGTERM":
            host.terminate()
        case "host gone":
            host.close_stdin()
            assert host.process.stdout is not None
            host.process.stdout.close()
        case "parent gone":
            host.process.kill()


def seconds_to_end(hosts: dict[str, Host], pulled: dict[str, float]) -> dict[str, float]:
    """Wait until every stderr has ended: the kernel closes it with the process, whatever its parent."""
    left = {host.process.stderr: trigger for trigger, host in hosts.items()}
    out = {}
    while left:
        ready, _, _ = select.select(list(left), [], [], 5)
        assert ready, f"still alive: {sorted(left.values())}"
        for pipe in ready:
            assert pipe is not None
            if not os.read(pipe.fileno(), 65_536):
                out[left[pipe]] = time.monotonic() - pulled[left[pipe]]
                del left[pipe]
    return out


@pytest.mark.parametrize(
    "state", [pytest.param(one, marks=[] if one in SHORT_STATES else [pytest.mark.long]) for one in STATES]
)
@pytest.mark.parametrize(
    "transport",
    [pytest.param(one, marks=[pytest.mark.long] if at else []) for at, one in enumerate(TRANSPORTS)],
)
@pytest.mark.alone
def test_gone_in_time(transport: str, state: str, record_property: Callable[[str, object], None]) -> None:
    env, triggers = TRANSPORTS[transport]
    with ExitStack() as stack:
        hosts = {trigger: stack.enter_context(started(trigger, env)) for trigger in triggers}
        for host in hosts.values():
            bring_into(host, state)
        pulled = {}
        for trigger, host in hosts.items():
            pulled[trigger] = time.monotonic()
            pull(host, trigger)
        seconds = seconds_to_end(hosts, pulled)
        record_property("seconds", seconds)
        print(state, {trigger: round(value, 2) for trigger, value in seconds.items()})
        assert max(seconds.values()) < DEADLINE_S, seconds
        codes = {trigger: host.wait() for trigger, host in hosts.items() if trigger != "parent gone"}
        assert set(codes.values()) == {CODE_BLOCKED if state == "loop blocked" else 0}, codes


def test_what_was_written_before_the_end_is_still_answered() -> None:
    """`printf ...

    kukuri-sidecar` works; requests that cannot be finished get the error `cancelled`.
    """
    with Host(*TOY) as host:
        host.result("initialize", api_version=1)
        host.send(
            line("toy.sleep", "long", seconds=60)
            + line("toy.sleep", "short", seconds=0.05)
            + line("ping", "now")
        )
        host.close_stdin()
        answers = {answer["id"]: answer for answer in host.drain()}
        assert "result" in answers["now"]
        assert "result" in answers["short"]
        assert answers["long"]["error"]["data"]["kind"] == "cancelled"
        assert host.wait() == 0


@pytest.mark.needs("proc")
def test_a_sigterm_during_start_up_ends_it() -> None:
    with Host() as host:
        deadline = time.monotonic() + 10
        # SIGTERM is handled from this moment on, long before the event loop runs.
        while not _blocks_sigterm(host):
            assert time.monotonic() < deadline
        host.terminate()
        assert host.wait() == 0


def _blocks_sigterm(host: Host) -> bool:
    with open(f"/proc/{host.process.pid}/status") as file:
        fields = dict(row.split(":", 1) for row in file)
    return bool(int(fields["SigBlk"], 16) & (1 << (signal.SIGTERM - 1)))


# The process that runs the tests may ignore SIGHUP, and a shell cannot undo that.
WITH_SIGHUP = """
import os, signal, sys
signal.signal(signal.SIGHUP, signal.SIG_DFL)
os.execv(sys.argv[1], sys.argv[1:])
"""


def test_sighup_ends_it_unless_started_by_nohup() -> None:
    with Host(sys.executable, "-c", WITH_SIGHUP, *from_source()) as host:
        host.result("ping")
        host.process.send_signal(signal.SIGHUP)
        assert host.wait() == 0
    with Host("sh", "-c", "trap '' HUP; exec \"$@\"", "sh", *from_source()) as host:
        host.result("ping")
        host.process.send_signal(signal.SIGHUP)
        host.result("ping")


@pytest.mark.needs("ps", "proc")
def test_a_parent_that_dies_leaves_no_orphan() -> None:
    """The parent gets SIGKILL while another process holds the pipes; the sidecar must still exit."""
    with Host(sys.executable, "-S", "-c", PARENT, *TOY) as host:
        host.result("ping")
        children = subprocess.run(
            ["ps", "-o", "pid=", "--ppid", str(host.process.pid)], capture_output=True, text=True, check=True
        )
        (pid,) = map(int, children.stdout.split())
        host.process.kill()
        assert host.process.stderr is not None
        host.process.stderr.read()
        deadline = time.monotonic() + DEADLINE_S
        while _is_alive(pid):
            assert time.monotonic() < deadline


def _is_alive(pid: int) -> bool:
    try:
        with open(f"/proc/{pid}/stat") as file:
            return file.read().rsplit(")", 1)[1].split()[0] != "Z"
    except FileNotFoundError:
        return False
