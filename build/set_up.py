"""Fill a virtual environment from the lock file, in stages.

set_up.py build FOLDER    make it with this Python, and install what the program and PyInstaller need
set_up.py test FOLDER     add what the tests need
set_up.py lint FOLDER     add the linters and the type checker
set_up.py plot FOLDER     add what draws plots and pictures
"""

import os
import shutil
import subprocess
import sys
import tempfile
import venv
from pathlib import Path

from frozen_requirements import LOCK, entries, for_building, with_dependencies

# Other implementations that tests talk to. They lack wheels for some Pythons and systems.
PEERS = ("iroh", "libtorrent")
# All other packages of the group `dev` are for the tests.
TOOLS = {"lint": ("import-linter", "mypy", "ruff"), "plot": ("matplotlib",)}
DEV = "kukuri-sidecar (pyproject.toml:dev)"
STAMP = ".can-build"  # The Makefile leaves this behind after the first stage.
NEVER_IMPORTED = r"PyInstaller|_pyinstaller_hooks|setuptools|pygments.lexers|trio.*_tests"


def python_in(folder: Path) -> Path:
    return folder / ("Scripts/python.exe" if os.name == "nt" else "bin/python")


def is_reusable(folder: Path) -> bool:
    """Tell whether an environment was finished, and by the Python that runs this."""
    if not python_in(folder).exists() or not (folder / STAMP).exists():
        return False
    ask = [str(python_in(folder)), "-c", "import sys; print(sys.version)"]
    return subprocess.run(ask, capture_output=True, text=True).stdout.strip() == sys.version


def install(python: Path, requirements: str, *options: str, is_peer: bool = False) -> bool:
    """Install pinned requirements. Return False for a peer without a wheel; exit on any other failure."""
    with tempfile.TemporaryDirectory() as scratch:
        listing = Path(scratch, "requirements.txt")
        listing.write_text(requirements)
        pip = [str(python), "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        pip += ["--no-deps", "--no-compile", "--require-hashes", "--use-pep517", "-r", str(listing)]
        pip += ["--only-binary=:all:" if is_peer else "--prefer-binary", *options]
        done = subprocess.run(pip, stderr=subprocess.PIPE if is_peer else None, text=True, errors="replace")
    if done.returncode == 0:
        return True
    # pip ends with the same words when it cannot reach the index, but retries first.
    if is_peer and "No matching distribution" in done.stderr and "Retrying" not in done.stderr:
        print(f"{requirements.split()[0]} has no wheel for this Python and system: its tests will be skipped")
        return False
    sys.exit(f"{done.stderr or ''}pip failed. Try again, or name another Python: make PYTHON=python3.11 ...")


def set_up_building(folder: Path) -> None:
    if not is_reusable(folder):
        if folder.is_symlink():
            folder.unlink()
        elif (folder / "pyvenv.cfg").exists():
            shutil.rmtree(folder)
        venv.create(folder, symlinks=os.name != "nt", with_pip=True)
    install(python_in(folder), "".join(entry.text for entry in for_building(entries(LOCK.read_text()))))


def add(folder: Path, *names: str) -> None:
    needed = with_dependencies(entries(LOCK.read_text()), *names)
    install(python_in(folder), "".join(entry.text for entry in needed))


def set_up_tests(folder: Path) -> None:
    python, locked = python_in(folder), entries(LOCK.read_text())
    names = {entry.name for entry in locked if DEV in entry.parents}.difference(PEERS, *TOOLS.values())
    add(folder, *names)
    for entry in locked:
        if entry.name in PEERS:
            install(python, entry.text, is_peer=True)
    # Tests start thousands of Pythons, and would take a warning of the compiler for an error.
    compile_all = [str(python), "-m", "compileall", "-qq", "-j0", "-x", NEVER_IMPORTED, str(folder / "lib")]
    subprocess.run(compile_all, stderr=subprocess.DEVNULL)


if __name__ == "__main__":
    stage, target = sys.argv[1], Path(sys.argv[2])
    if stage in TOOLS:
        add(target, *TOOLS[stage])
    else:
        {"build": set_up_building, "test": set_up_tests}[stage](target)
