"""Ends sidecars or their hosts in every way and in every state, and looks for processes left behind.

    python tests/peers/orphans.py 1000 dist/kukuri-sidecar/kukuri-sidecar [MORE PROGRAMS]
    python tests/peers/orphans.py 20        the sources, with this Python

Runs on every system, with only Python. A sidecar has ended when its stderr has ended: the system closes it
with the last process that uses it, including those started by a one-file program.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from random import Random

WAYS = ("stdin closed", "asked to end", "killed", "host killed", "host killed, stdin held")
STATES = ("starting", "silent", "with a node", "stuck")
# A sidecar whose parent dies before its first check, while stdin stays open, cannot notice that except on
# Windows.
UNSEEN = () if sys.platform == "win32" else (("host killed, stdin held", "starting"),)
# Starts its arguments with separate pipes and forwards all data; when it is killed, the pipes close.
HOST = """
import os, subprocess, sys, threading
child = subprocess.Popen(sys.argv[1:], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
os.write(1, b"%d\\n" % child.pid)
def carry(source, target):
    while data := os.read(source, 65536):
        os.write(target, data)
threading.Thread(target=carry, args=(0, child.stdin.fileno()), daemon=True).start()
carry(child.stdout.fileno(), 1)
"""
# Starts its arguments on its own pipes, which this process still holds when it is killed.
PARENT = """
import os, subprocess, sys
child = subprocess.Popen(sys.argv[1:])
os.write(1, b"%d\\n" % child.pid)
child.wait()
"""
# Sends Ctrl-C to the console of a process, the equivalent of SIGTERM on Windows.
PRESS = """
import ctypes, sys
kernel = ctypes.WinDLL("kernel32")
kernel.FreeConsole()
kernel.AttachConsole(int(sys.argv[1]))
kernel.SetConsoleCtrlHandler(None, True)
sys.exit(not kernel.GenerateConsoleCtrlEvent(0, 0))
"""
START_S = 0.3  # approximate duration of a start
SETTLE_S = 0.5  # until a blocked sidecar has stopped reading
PROMISED_S = 1.5  # the report marks longer times
LIMIT_S = 30.0  # a process that lives longer than this on a busy machine is an orphan
AT_ONCE = os.cpu_count() or 1
CONFIG = {
    "net": {"bind_v4": "127.0.0.1:0", "bind_v6": None},
    "dht": {"bootstrap_nodes": []},
    **{f"enable_{source}": False for source in ("dns", "pkarr", "local")},
}
PING = {"method": "ping"}
INITIALIZE = {"method": "initialize", "params": {"api_version": 1, "ephemeral": True, "config": CONFIG}}
DISCOVER = {"method": "rpc.discover"}  # its response of 200 KB exceeds any pipe


@dataclass(frozen=True)
class End:
    """Result for one sidecar. ``seconds`` is None if it had to be killed."""

    way: str
    state: str
    seconds: float | None


def kill_again_and_again(program: Sequence[str], count: int, seed: int = 1) -> tuple[list[End], int]:
    """Run ``count`` trials; return their results, and the number of temporary folders left behind."""
    rng, cells = Random(seed), [cell for cell in product(WAYS, STATES) if cell not in UNSEEN]
    plan = [(*cells[number % len(cells)], rng.random() * START_S) for number in range(count)]
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor(AT_ONCE) as threads:
        ends = list(threads.map(lambda one: _end_one(program, folder, *one), plan))
        return ends, len(list(Path(folder).iterdir()))


def _end_one(program: Sequence[str], folder: str, way: str, state: str, delay_s: float) -> End:
    between = {WAYS[3]: HOST, WAYS[4]: PARENT}.get(way)
    with subprocess.Popen(
        [*((sys.executable, "-S", "-c", between) if between else ()), *program],
        env={**os.environ, "TMPDIR": folder, "TEMP": folder},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        start_new_session=True,
        creationflags=getattr(subprocess, "CREATE_NO_WINDOW", 0),  # a separate console
    ) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        gone = threading.Thread(target=process.stderr.read, daemon=True)
        gone.start()
        pids = [process.pid]
        if between:
            pids.append(int(process.stdout.readline()))
        _bring_into(process, state, delay_s)
        began = time.monotonic()
        if way == "stdin closed":
            assert process.stdin is not None
            process.stdin.close()
        elif way == "asked to end" and sys.platform == "win32":
            subprocess.run([sys.executable, "-S", "-c", PRESS, str(process.pid)], check=True)
            began = time.monotonic()
        elif way == "asked to end":
            process.terminate()
        else:
            process.kill()
        gone.join(LIMIT_S)
        took_s = time.monotonic() - began
        if gone.is_alive():
            _kill(pids)
            return End(way, state, None)
        return End(way, state, took_s)


def _bring_into(process: subprocess.Popen[bytes], state: str, delay_s: float) -> None:
    if state == "starting":
        time.sleep(delay_s)
        return
    assert process.stdin is not None
    assert process.stdout is not None

    def ask(request: dict[str, object], count: int = 1) -> None:
        process.stdin.write(count * (json.dumps({"jsonrpc": "2.0", "id": 1, **request}).encode() + b"\n"))
        process.stdin.flush()

    ask(INITIALIZE if state == "with a node" else PING)
    answer = process.stdout.readline()
    assert b'"result"' in answer, answer
    if state == "stuck":
        ask(DISCOVER, 50)
        time.sleep(SETTLE_S)
        ask(PING)  # not read any more: the end of stdin comes after it


def _kill(pids: list[int]) -> None:
    with suppress(OSError):
        if sys.platform == "win32":
            for pid in pids:
                os.kill(pid, signal.SIGTERM)
        else:
            os.killpg(pids[0], signal.SIGKILL)


def main(arguments: Sequence[str]) -> int:
    """Print a row for each way and state; the exit code says whether anything was left behind."""
    count, is_clean = int(arguments[0]), True
    for program in [[one] for one in arguments[1:]]:
        ends, folders = kill_again_and_again(program, count)
        print(f"{program[-1]}: {count} sidecars ended, {folders} folders left")
        for way, state in dict.fromkeys((end.way, end.state) for end in ends):
            seconds = [end.seconds for end in ends if (end.way, end.state) == (way, state)]
            orphans = seconds.count(None)
            longest = max((one for one in seconds if one is not None), default=0.0)
            row = f"  {way:25}{state:13}{len(seconds):5} ends, {orphans} orphans, longest {longest:.2f} s"
            print(row if longest <= PROMISED_S else f"{row}: over {PROMISED_S} s")
            is_clean = is_clean and not orphans
    return not is_clean


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
