"""Hosts that stop in the middle of a frame, read slowly, close one pipe or are suspended.

See also test_exit.
"""

import json
import os
import signal
import sys

import pytest

from rpc.process import TOY, Host, line
from rpc.test_exit import PARENT

pytestmark = pytest.mark.real_start

EVENTS = 6_000  # more than the event buffer and a pipe hold


@pytest.mark.parametrize("cut", [1, 20, -2])
def test_half_a_frame_and_then_nothing_more(cut: int) -> None:
    """Complete requests are answered, a partial one is ignored; exit code 0."""
    with Host() as host:
        host.send(line("ping", 1) + line("ping", 2)[:cut])
        assert host.read()["id"] == 1
        host.close_stdin()
        assert host.drain() == []
        assert host.wait() == 0


def test_half_a_frame_waits_for_its_other_half() -> None:
    with Host() as host:
        frame = line("ping", "whole")
        host.send(frame[:15])
        assert not host.is_readable(0.2)
        host.send(frame[15:])
        assert host.read()["id"] == "whole"


def test_a_host_that_reads_a_little_at_a_time_misses_what_it_is_told_it_missed() -> None:
    """It gets whole lines in order, with responses among them, and the number of missed events is exact."""
    with Host(*TOY) as host:
        host.result("events.subscribe")
        host.request("toy.flood", count=EVENTS)
        received = missed = last_seq = 0
        buffer, answers = b"", set()
        wanted = {host.request("ping"), host.request("events.unsubscribe", subscription=1)}
        untold = None
        while untold is None:
            buffer += os.read(host.stdout_fd, 997)
            *rows, buffer = buffer.split(b"\n")
            for row in rows:
                message = json.loads(row)
                if message.get("method") != "event":
                    answers.add(message["id"])
                    result = message["result"]
                    if isinstance(result, dict) and "last_seq" in result:
                        last_seq, untold = result["last_seq"], result["missed"]
                elif message["params"]["type"] == "lagged":
                    missed += message["params"]["missed"]
                else:
                    received += 1
        assert wanted <= answers
        assert received + missed + untold == last_seq


def test_a_host_that_closes_only_stdout_is_gone() -> None:
    """The next response cannot be written, and the process ends as at the end of stdin."""
    with Host() as host:
        host.result("ping")
        assert host.process.stdout is not None
        host.process.stdout.close()
        host.request("ping")
        assert host.wait() == 0


def test_a_host_that_sleeps_is_not_dead() -> None:
    """SIGSTOP for the parent: the sidecar goes on running until the parent really ends."""
    with Host(sys.executable, "-S", "-c", PARENT, *TOY) as host:
        host.result("initialize", api_version=1)
        host.process.send_signal(signal.SIGSTOP)
        for _ in range(3):
            host.result("toy.sleep", seconds=0.5)
        host.process.send_signal(signal.SIGCONT)
        host.result("ping")
        host.process.kill()
        assert host.drain() == []
