"""The processes of a life: applications on the real clients, their sidecars, and their common clock."""

import json
import os
import select
import signal
import struct
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from peers.launcher import with_wrong_clock
from peers.sidecar import DEADLINE_S, ROOT, Json

HERE = Path(__file__).parent
PROGRAMS = {"node": ["node", f"{HERE}/host.mjs"], "python": [sys.executable, f"{HERE}/host.py"]}
IDLE_START_S = 1.0  # An idle machine opens a node in less; the rest of a start is taken for load.


class Clock:
    """The wall clock of all sidecars of a life. Their timers do not notice a jump, as after a sleep."""

    def __init__(self, file: Path) -> None:
        self.file, self._ahead_s = file, 0
        file.write_bytes(bytes(8))

    def command(self) -> list[str]:
        """Return the command that starts a sidecar on this clock."""
        return ["env", f"PYTHONPATH={ROOT / 'sidecar'}", *with_wrong_clock(self.file)]

    def jump(self, days: int) -> None:
        self._ahead_s += days * 86_400
        with self.file.open("r+b") as file:
            file.write(struct.pack("q", self._ahead_s))

    def now_ms(self) -> float:
        return (time.time() + self._ahead_s) * 1000


class HostError(Exception):
    """The client has raised an error, or the application does not answer."""

    def __init__(self, text: str, kind: str | None = None) -> None:
        super().__init__(text)
        self.kind = kind


class Host:
    """One application with its folder. ``ask`` runs an action of ``host.mjs`` or ``host.py``."""

    def __init__(self, folder: Path, language: str, command: Sequence[str]) -> None:
        self.folder, self.log = folder, folder.with_suffix(".log")
        self.id = ""
        self.slowness = 1.0  # how much longer than on an idle machine the latest start took
        self._program = [*PROGRAMS[language], f"{ROOT}/packages"]
        self._command = list(command)
        self._process: subprocess.Popen[bytes] | None = None

    def start(self, config: Json) -> None:
        began = time.monotonic()
        with self.log.open("ab") as log:
            pipe = subprocess.PIPE
            self._process = subprocess.Popen(self._program, stdin=pipe, stdout=pipe, stderr=log)
        self.id = self.ask("open", command=self._command, config=config, data_dir=str(self.folder))
        self.slowness = max(1.0, (time.monotonic() - began) / IDLE_START_S)

    def ask(self, action: str, **args: Any) -> Any:
        self._process.stdin.write(json.dumps({"action": action, **args}).encode() + b"\n")
        self._process.stdin.flush()
        is_ready = select.select([self._process.stdout], [], [], 2 * DEADLINE_S)[0]
        if not is_ready or not (line := self._process.stdout.readline()):
            self._process.kill()
            raise HostError(f"{self.folder.name} does not answer {action}")
        answer = json.loads(line)
        if "error" in answer:
            what = args.get("method", action)
            raise HostError(f"{self.folder.name}'s {what} fails: {answer['error']}", answer["kind"])
        return answer["result"]

    def call(self, method: str, **params: Any) -> Json:
        return self.ask("call", method=method, params=params)

    def kill_sidecar(self) -> None:
        """Return when the client has started the next one."""
        pid = self.ask("pid")
        os.kill(pid, signal.SIGKILL)
        self._wait(lambda: self.ask("pid") != pid, "the client starts no new sidecar")
        self.call("node.info")

    def kill(self, *, with_sidecar: bool) -> None:
        pid = self.ask("pid")
        if with_sidecar:
            self._process.send_signal(signal.SIGSTOP)  # It must not start another.
            os.kill(pid, signal.SIGKILL)
        self._process.kill()
        self.close()
        self._wait(lambda: not _runs(pid), "the sidecar outlives its host")

    def close(self) -> None:
        """End the application in order, if it runs."""
        if process := self._process:
            self._process = None
            try:
                process.communicate(timeout=DEADLINE_S)
            finally:
                process.kill()

    def _wait(self, is_done: Any, otherwise: str) -> None:
        deadline = time.monotonic() + DEADLINE_S
        while not is_done():
            if time.monotonic() > deadline:
                raise HostError(f"{self.folder.name}: {otherwise}")
            time.sleep(0.05)


def _runs(pid: int) -> bool:
    """An orphan may stay a zombie, which holds its profile until its last thread has ended."""
    try:
        status = Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return False
    return "State:\tZ" not in status or "Threads:\t1\n" not in status
