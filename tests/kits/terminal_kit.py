"""Runs the commands for people, in a pipe or on a terminal."""

import os
import re
import select
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import pytest

from peers.sidecar import ROOT, command

ALONE = {  # nothing leaves the machine
    "KUKURI_SIDECAR_NET__BIND_V4": "127.0.0.1:0",
    "KUKURI_SIDECAR_NET__BIND_V6": "off",
    "KUKURI_SIDECAR_ENABLE_DHT": "false",
    "KUKURI_SIDECAR_ENABLE_DNS": "false",
    "KUKURI_SIDECAR_ENABLE_PKARR": "false",
    "KUKURI_SIDECAR_ENABLE_LOCAL": "false",
    "KUKURI_SIDECAR_RELAY__URLS": "",
}
ENV = {**os.environ, **ALONE, "PYTHONPATH": str(ROOT / "sidecar"), "TERM": "xterm-256color"}
NOBODY = "03a107bff3ce10be1d70dd18e74bc09967e4d6309ba50d5f1ddc8664125531b8"
PATIENCE_S = 40.0
ESCAPE = "\x1b["


def run(*arguments: str, said: str = "", **env: str) -> subprocess.CompletedProcess[str]:
    line = [*command(), *arguments]
    return subprocess.run(
        line, input=said, capture_output=True, text=True, timeout=PATIENCE_S, env={**ENV, **env}
    )


class Terminal:
    """A program on a pseudo terminal."""

    def __init__(self, process: "subprocess.Popen[bytes]", fd: int) -> None:
        self.process, self.fd, self.seen = process, fd, ""

    def until(self, pattern: str) -> re.Match[str]:
        """Read until the output matches."""
        deadline = time.monotonic() + PATIENCE_S
        while not (found := re.search(pattern, self.seen)):
            assert select.select([self.fd], [], [], max(0, deadline - time.monotonic()))[0], self.seen
            self.seen += os.read(self.fd, 65536).decode(errors="replace")
        return found

    def type(self, text: str) -> None:
        os.write(self.fd, text.encode())

    def end(self) -> int:
        """Read the remaining output; return the exit code."""
        while select.select([self.fd], [], [], PATIENCE_S)[0]:
            try:
                self.seen += os.read(self.fd, 65536).decode(errors="replace")
            except OSError:  # the other side is closed
                break
        return self.process.wait(PATIENCE_S)


@contextmanager
def terminal(*arguments: str, program: Sequence[str] = (), **env: str) -> Iterator[Terminal]:
    pty = pytest.importorskip("pty")
    termios = pytest.importorskip("termios")
    ours, theirs = pty.openpty()
    termios.tcsetwinsize(ours, (30, 200))  # Wine would insert a line break into a ticket at 80 columns.
    size = {"COLUMNS": "100", "LINES": "30"}
    line = [*(program or command()), *arguments]
    with subprocess.Popen(
        line, stdin=theirs, stdout=theirs, stderr=theirs, env={**ENV, **size, **env}
    ) as one:
        os.close(theirs)
        try:
            yield Terminal(one, ours)
        finally:
            if one.poll() is None:
                one.kill()
            os.close(ours)
