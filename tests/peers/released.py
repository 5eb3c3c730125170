"""The released sidecars: unpacked from git history into .cache, each with the dependencies of its lock file.

    async with released.node() as old: ...                # the first release
    async with released.node(commit=released.SECOND) as old: ...
    PYTHONPATH=tests python -m peers.released [--frozen]    # only builds them, and prints their commands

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
from pathlib import Path
from typing import Any

import anyio

from peers.sidecar import ROOT, Sidecar, sidecar

FIRST = "6784e806202d5dd99a9022a64a858746fb332133"
SECOND = "3a91b9f036efc73f2090e1d5c77d66504788be00"  # the first with history and direct messages
THIRD = "e5cf3de50e676e499b88121c9a0724d9a07417db"  # the first with private topics, rooms and files
FOURTH = "fc595bdc05d6f378a73bd7bc10df9fd19283688a"  # 0.2.0, the first with state and groups
FIFTH = "62985e8cfc97a4f099d948ac18b57572c7121528"  # 0.3.0, the first with backups
COMMITS = (FIRST, SECOND, THIRD, FOURTH, FIFTH)
WITH_GROUPS = (FOURTH, FIFTH)
WITHOUT_GROUPS = (FIRST, SECOND, THIRD)  # and without shared state
WITHOUT_ROOMS = (FIRST, SECOND)
CACHE = ROOT / ".cache" / "released"
FOLDER = CACHE / FIRST[:7]


def folder_of(commit: str) -> Path:
    """Return the files of a release, among them its clients in ``packages``."""
    command(commit=commit)
    return CACHE / commit[:7]


@cache
def command(frozen: bool = False, commit: str = FIRST) -> tuple[str, ...]:
    """Return the command that starts a release; its own Makefile builds what is missing."""
    folder = CACHE / commit[:7]
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # several test workers may ask at once
        if not folder.exists():
            _unpack(commit, folder)
        shares_venv = (folder / "requirements.lock").read_bytes() == (ROOT / "requirements.lock").read_bytes()
        if frozen or not shares_venv:
            make = ["make", "--silent", "binary" if frozen else "setup"]
            subprocess.run(make, cwd=folder, env=os.environ | {"MAKEFLAGS": ""}, stdout=2, check=True)
    if frozen:
        return (str(folder / "dist" / "kukuri-sidecar" / "kukuri-sidecar"),)
    python = sys.executable if shares_venv else f"{folder}/.venv/bin/python"
    return ("env", f"PYTHONPATH={folder}/sidecar", python, "-m", "kukuri_sidecar")


@asynccontextmanager
async def node(
    *, commit: str = FIRST, frozen: bool = False, prefix: Sequence[str] = (), **options: Any
) -> AsyncIterator[Sidecar]:
    """Start a release as ``peers.sidecar.node`` starts ours."""
    line = await anyio.to_thread.run_sync(command, frozen, commit)
    async with sidecar(line=line, prefix=prefix) as host:
        host.is_ours = False
        await host.initialize(**options)
        yield host


def _unpack(commit: str, folder: Path) -> None:
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, stdout=subprocess.PIPE)
    if archive.returncode:
        raise FileNotFoundError(f"commit {commit} is not in this clone: run git fetch --unshallow")
    scratch = tempfile.mkdtemp(dir=CACHE)
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=scratch, check=True)
    os.rename(scratch, folder)


if __name__ == "__main__":
    for one in COMMITS:
        print(shlex.join(command("--frozen" in sys.argv, one)))
