"""Forks the sidecars of Node's tests, which cannot use ``peers.forking`` themselves.

Node starts ``stand_in.py``, which hands us its pipes and later ends as its sidecar does. If the stand-in is
killed, so is the sidecar. `packages/node/testing/real_sidecar.mjs` is the other side.
"""

import json
import marshal
import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Thread

from peers import forking
from peers.launcher import ROOT, command, from_source

MAX_REQUEST_BYTES = 1 << 18


@contextmanager
def served() -> Iterator[dict[str, str]]:
    """Yield the variables of the environment that make Node's tests start stand-ins."""
    forking.install()  # tests/conftest.py does not apply to Node's files
    forking.is_on = True
    with TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as door:
        door.bind(f"{folder}/socket")
        door.listen()
        thread = Thread(target=_accept, args=(door, Path(folder)))
        thread.start()
        try:
            line = [sys.executable, "-IS", str(Path(__file__).with_name("stand_in.py")), folder]
            yield {"KUKURI_TEST_STAND_IN": json.dumps(line)}
        finally:
            door.shutdown(socket.SHUT_RDWR)
            thread.join()


@contextmanager
def quick_command() -> Iterator[list[str]]:
    """Yield a command by which any program starts a sidecar: that of a stand-in, if there can be one."""
    if not (forking.IS_POSSIBLE and command() == from_source()):
        yield command()
        return
    with served() as variables:
        yield json.loads(variables["KUKURI_TEST_STAND_IN"])


def sidecar_pid(line: list[str], pid: int) -> int:
    """Return the pid of the sidecar behind a process of ``quick_command``, once that has answered."""
    if line == command():
        return pid
    link = Path(line[-1], str(pid))
    while not link.is_symlink():  # It is made right after the fork.
        time.sleep(0.01)
    return int(link.readlink().name)


def _accept(door: socket.socket, folder: Path) -> None:
    threads = []
    with suppress(OSError):  # after the shutdown
        while True:
            threads.append(Thread(target=_serve, args=(door.accept()[0], folder)))
            threads[-1].start()
    for thread in threads:
        thread.join()


def _serve(line: socket.socket, folder: Path) -> None:
    with line:
        data, stdio, _, _ = socket.recv_fds(line, MAX_REQUEST_BYTES, 3)
        if not data:  # killed before it could ask
            return
        pid, arguments, env, cwd = marshal.loads(data)  # noqa: S302
        env[b"PYTHONPATH"] = bytes(ROOT / "sidecar")  # as in Python's tests, to share their fork server
        pipes = dict(zip(("stdin", "stdout", "stderr"), stdio, strict=True))
        try:
            process = subprocess.Popen([*from_source(), *arguments], env=env, cwd=cwd, **pipes)
        finally:
            for fd in stdio:
                os.close(fd)
        (folder / str(pid)).symlink_to(str(process.pid))
        reporter = Thread(target=_report, args=(process, line))
        reporter.start()
        with suppress(ConnectionError):
            line.recv(1)
        process.kill()
        reporter.join()
        (folder / str(pid)).unlink()


def _report(process: subprocess.Popen, line: socket.socket) -> None:
    with suppress(ConnectionError):
        line.send(b"%d" % process.wait())
