"""The last release: unpacked from git history into .cache, with the dependencies of its lock file.

    async with released.node() as old: ...
    PYTHONPATH=tests python -m peers.released [--frozen | --shipped]  # builds it, prints its command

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

LAST, LAST_VERSION = "db938a8a56a9dfe6c99028853039ca4a7357acb0", "0.11.0"
CACHE = ROOT / ".cache" / "released"
FOLDER = CACHE / LAST[:7]


def folder_of() -> Path:
    """Return the files of the release, among them its clients in ``packages``."""
    command()
    return FOLDER


@cache
def command(frozen: bool = False) -> tuple[str, ...]:
    """Return the command that starts the release, which is set up on first use."""
    if os.environ.get("KUKURI_TEST_NO_RELEASES"):
        raise RuntimeError("a release needs git history, which the two tiers do without: mark this test long")
    CACHE.mkdir(parents=True, exist_ok=True)
    with locked(CACHE / "lock"):
        if not FOLDER.exists():
            _unpack()
        if frozen:
            _make(FOLDER, "binary")
            return (str(FOLDER / BINARY.relative_to(ROOT)),)
    return ("env", f"PYTHONPATH={python_path(FOLDER)}", *from_source())


def binary(is_shipped: bool) -> Path:
    """Return the frozen program: as `make portable` builds it (needs conda), or as `make binary` does."""
    if not is_shipped:
        return Path(command(frozen=True)[0])
    folder, system = folder_of(), "linux-aarch64" if platform.machine() == "aarch64" else "linux-64"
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
    return _needed(folder) == (python / "requirements.txt").read_bytes()


def _needed(folder: Path) -> bytes:
    return subprocess.check_output([sys.executable, "build/frozen_requirements.py", "linux"], cwd=folder)


def _make(folder: Path, target: str) -> None:
    make = ["make", "--silent", target]
    subprocess.run(make, cwd=folder, env=os.environ | {"MAKEFLAGS": ""}, stdout=2, check=True)


def python_path(folder: Path) -> str:
    """Return the PYTHONPATH that runs the sources in ``folder``, which is ours or that of a release."""
    return os.pathsep.join(map(str, [folder / "sidecar", *other_versions(folder).values()]))


@cache
def other_versions(folder: Path) -> dict[str, Path]:
    """Install what a release's program needs in another version than ours, and return the folders by name."""
    ours, needed = _pins(ROOT), _needed(folder).decode().split()
    others = ((pin, text) for pin, text in _pins(folder).items() if pin in needed and pin not in ours)
    return {pin.split("==")[0]: _install(pin, text) for pin, text in others}


@asynccontextmanager
async def node(*, frozen: bool = False, prefix: Sequence[str] = (), **options: Any) -> AsyncIterator[Sidecar]:
    """Start the release as ``peers.sidecar.node`` starts ours."""
    line = await anyio.to_thread.run_sync(command, frozen)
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


def _unpack() -> None:
    archive = subprocess.run(["git", "archive", LAST], cwd=ROOT, stdout=subprocess.PIPE)
    if archive.returncode:
        raise FileNotFoundError(f"commit {LAST} is not in this clone: run git fetch --unshallow")
    scratch = tempfile.mkdtemp(dir=CACHE)
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=scratch, check=True)
    os.rename(scratch, FOLDER)


if __name__ == "__main__":
    line = [str(binary(is_shipped=True))] if "--shipped" in sys.argv else command("--frozen" in sys.argv)
    print(shlex.join(line))
