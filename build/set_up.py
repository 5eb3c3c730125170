"""Fill a virtual environment from the lock file, in two stages.

set_up.py build FOLDER    make it with this Python, and install what the program and PyInstaller need
set_up.py tests FOLDER    add everything else
"""

import os
import shutil
import subprocess
import sys
import tempfile
import venv
from pathlib import Path

from frozen_requirements import LOCK, entries, for_building

# Other implementations that tests talk to. They lack wheels for some Pythons and systems.
PEERS = ("iroh", "libtorrent")
# The Makefile leaves these behind after each stage.
STAMPS = (".can-build", ".ready")


def python_in(folder: Path) -> Path:
    return folder / ("Scripts/python.exe" if os.name == "nt" else "bin/python")


def is_reusable(folder: Path) -> bool:
    """Tell whether an environment was finished, and by the Python that runs this."""
    if not python_in(folder).exists() or not any((folder / stamp).exists() for stamp in STAMPS):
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


def set_up_tests(folder: Path) -> None:
    python, locked = python_in(folder), entries(LOCK.read_text())
    install(python, "".join(entry.text for entry in locked if entry.name not in PEERS))
    for entry in locked:
        if entry.name in PEERS:
            install(python, entry.text, is_peer=True)
    # Tests start thousands of Pythons, and would take a warning of the compiler for an error.
    subprocess.run([python, "-m", "compileall", "-qq", "-j0", folder / "lib"], stderr=subprocess.DEVNULL)


if __name__ == "__main__":
    {"build": set_up_building, "tests": set_up_tests}[sys.argv[1]](Path(sys.argv[2]))
