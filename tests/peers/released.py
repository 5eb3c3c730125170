"""The released sidecar: unpacked from git history into .cache, with the dependencies of its own lock file.

    async with released.node() as old: ...
    PYTHONPATH=tests python -m peers.released [--frozen]    # only builds it, and prints its command

The first use needs the package index and about a minute.
"""

import fcntl
import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import cache
from typing import Any

import anyio

from peers.sidecar import ROOT, Sidecar, sidecar

COMMIT = "6784e806202d5dd99a9022a64a858746fb332133"
FOLDER = ROOT / ".cache" / "released" / COMMIT[:7]


@cache
def command(frozen: bool = False) -> tuple[str, ...]:
    """Return the command that starts it; its own Makefile builds what is missing."""
    FOLDER.parent.mkdir(parents=True, exist_ok=True)
    with open(FOLDER.parent / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # several test workers may ask at once
        if not FOLDER.exists():
            _unpack()
        make = ["make", "--silent", "binary" if frozen else "setup"]
        subprocess.run(make, cwd=FOLDER, env=os.environ | {"MAKEFLAGS": ""}, stdout=2, check=True)
    if frozen:
        return (str(FOLDER / "dist" / "kukuri-sidecar" / "kukuri-sidecar"),)
    return ("env", f"PYTHONPATH={FOLDER}/sidecar", f"{FOLDER}/.venv/bin/python", "-m", "kukuri_sidecar")


@asynccontextmanager
async def node(*, frozen: bool = False, prefix: Sequence[str] = (), **options: Any) -> AsyncIterator[Sidecar]:
    """Start it as ``peers.sidecar.node`` starts ours."""
    line = await anyio.to_thread.run_sync(command, frozen)
    async with sidecar(line=line, prefix=prefix) as host:
        host.is_ours = False
        await host.initialize(**options)
        yield host


def _unpack() -> None:
    archive = subprocess.run(["git", "archive", COMMIT], cwd=ROOT, stdout=subprocess.PIPE)
    if archive.returncode:
        raise FileNotFoundError(f"commit {COMMIT} is not in this clone: run git fetch --unshallow")
    scratch = tempfile.mkdtemp(dir=FOLDER.parent)
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=scratch, check=True)
    os.rename(scratch, FOLDER)


if __name__ == "__main__":
    print(shlex.join(command("--frozen" in sys.argv)))
