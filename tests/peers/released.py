"""The released sidecars: unpacked from git history into .cache, each with the dependencies of its lock file.

    async with released.node() as old: ...                # the first release
    async with released.node(commit=released.SECOND) as old: ...
    PYTHONPATH=tests python -m peers.released [--frozen | --shipped] [--last]  # builds, prints commands

The first use needs the package index.
"""

import os
import platform
import re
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

from kits.file_lock import locked
from peers.launcher import BINARY, from_source
from peers.sidecar import ROOT, Sidecar, sidecar

FIRST = "6784e806202d5dd99a9022a64a858746fb332133"
SECOND = "3a91b9f036efc73f2090e1d5c77d66504788be00"  # the first with history and direct messages
THIRD = "e5cf3de50e676e499b88121c9a0724d9a07417db"  # the first with private topics, rooms and files
FOURTH = "fc595bdc05d6f378a73bd7bc10df9fd19283688a"  # 0.2.0, the first with state and groups
FIFTH = "62985e8cfc97a4f099d948ac18b57572c7121528"  # 0.3.0, the first with backups
SIXTH = "95503a679722ad9cd952bb1a39664591c9e0c693"  # 0.4.0, the first with private messages
SEVENTH = "796073f7a2d74dd8ff69a449ca45f167f0cbf8ee"  # 0.5.0, the first with edits and streams
EIGHTH = "10967c14841adbdec55c7babf7c8f14fc3a15118"  # 0.6.0, the first with accounts
NINTH = "5b8d8e53fae0cc54d184b0bdd1b920bffbc174d6"  # 0.7.0, the first with sealed profiles and enrolment
TENTH = "2d314f8bdbe07490528f2370af30d1bbfc948ce7"  # 0.8.0, the first with expiry
ELEVENTH = "59f90ed608e72a9c49be645933adad24fb550ed3"  # 0.9.0, the first with moderation
LAST, LAST_VERSION = "c2a683c3971402109db401e6a7c54f190d56f204", "0.10.0"
COMMITS = (FIRST, SECOND, THIRD, FOURTH, FIFTH)
ALL = (*COMMITS, SIXTH, SEVENTH, EIGHTH, NINTH, TENTH, ELEVENTH, LAST)
WITH_GROUPS = (FOURTH, FIFTH)
WITHOUT_GROUPS = (FIRST, SECOND, THIRD)  # and without shared state
WITHOUT_ROOMS = (FIRST, SECOND)
CACHE = ROOT / ".cache" / "released"
FOLDER = CACHE / FIRST[:7]


def folder_of(commit: str = LAST) -> Path:
    """Return the files of a release, among them its clients in ``packages``."""
    command(commit=commit)
    return CACHE / commit[:7]


@cache
def command(frozen: bool = False, commit: str = LAST) -> tuple[str, ...]:
    """Return the command that starts a release, which is set up on first use."""
    if os.environ.get("KUKURI_TEST_NO_RELEASES"):
        raise RuntimeError("a release needs git history, which make test does without: mark this test long")
    folder = CACHE / commit[:7]
    CACHE.mkdir(parents=True, exist_ok=True)
    with locked(CACHE / "lock"):
        if not folder.exists():
            _unpack(commit, folder)
        if frozen:
            _make(folder, "binary")
            return (str(folder / BINARY.relative_to(ROOT)),)
    return ("env", f"PYTHONPATH={python_path(folder)}", *from_source())


def binary(commit: str, is_shipped: bool) -> Path:
    """Return a release's frozen program: as `make portable` builds it (needs conda), or as `make binary`."""
    if not is_shipped:
        return Path(command(True, commit)[0])
    folder, system = folder_of(commit), "linux-aarch64" if platform.machine() == "aarch64" else "linux-64"
    ours, theirs = (one / ".cache" / "python" / system for one in (ROOT, folder))
    with locked(CACHE / "lock"):
        # A shared Python follows our lock file, so the link holds only while it has the release's packages.
        if theirs.is_symlink():
            theirs.unlink()
        if not theirs.exists() and _can_freeze(ours, folder):
            theirs.parent.mkdir(parents=True, exist_ok=True)
            theirs.symlink_to(ours.resolve())
        _make(folder, f"dist/{system}/start")
    return folder / "dist" / system / "kukuri-sidecar" / "kukuri-sidecar"


def _can_freeze(python: Path, folder: Path) -> bool:
    """Tell whether a Python of build/python_for.sh has just the packages that a release asks for."""
    if not (python / "run").exists():
        return False
    script = [sys.executable, "build/frozen_requirements.py", "linux"]
    return subprocess.check_output(script, cwd=folder) == (python / "requirements.txt").read_bytes()


def _make(folder: Path, target: str) -> None:
    make = ["make", "--silent", target]
    subprocess.run(make, cwd=folder, env=os.environ | {"MAKEFLAGS": ""}, stdout=2, check=True)


def python_path(folder: Path) -> str:
    """Return the PYTHONPATH that runs the sources in ``folder``, which is ours or that of a release."""
    return os.pathsep.join(map(str, [folder / "sidecar", *other_versions(folder).values()]))


@cache
def other_versions(folder: Path) -> dict[str, Path]:
    """Install the packages that a release pins differently from us, and return their folders by name."""
    ours = _pins(ROOT)
    return {pin.split("==")[0]: _install(pin, text) for pin, text in _pins(folder).items() if pin not in ours}


@asynccontextmanager
async def node(
    *, commit: str = LAST, frozen: bool = False, prefix: Sequence[str] = (), **options: Any
) -> AsyncIterator[Sidecar]:
    """Start a release as ``peers.sidecar.node`` starts ours."""
    line = await anyio.to_thread.run_sync(command, frozen, commit)
    async with sidecar(line=line, prefix=prefix) as host:
        host.is_ours = False
        await host.initialize(**options)
        yield host


def _install(pin: str, requirement: str) -> Path:
    with locked(CACHE / "lock"):
        if not (target := CACHE / pin.replace("==", "-")).exists():
            (listing := CACHE / "requirement.txt").write_text(requirement)
            pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
            subprocess.run([*pip, "--no-deps", "--target", target, "-r", listing], stdout=2, check=True)
    return target


def _pins(folder: Path) -> dict[str, str]:
    found = re.finditer(
        r"^(\S+==\S+).*(?:\n +--hash.*)+", (folder / "requirements.lock").read_text(), re.MULTILINE
    )
    return {one[1]: one[0] for one in found}


def _unpack(commit: str, folder: Path) -> None:
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, stdout=subprocess.PIPE)
    if archive.returncode:
        raise FileNotFoundError(f"commit {commit} is not in this clone: run git fetch --unshallow")
    scratch = tempfile.mkdtemp(dir=CACHE)
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=scratch, check=True)
    os.rename(scratch, folder)


if __name__ == "__main__":
    for one in [LAST] if "--last" in sys.argv else ALL:
        line = [str(binary(one, True))] if "--shipped" in sys.argv else command("--frozen" in sys.argv, one)
        print(shlex.join(line))
