"""Where the program is, and the command `kukuri-sidecar` that runs it."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from kukuri_client.source_install import source_command

PROGRAM = "kukuri-sidecar.exe" if sys.platform == "win32" else "kukuri-sidecar"
BUNDLED = Path(__file__).parent / "sidecar" / PROGRAM
FROZEN = b"MEI\x0c\x0b\x0a\x0b\x0e"  # PyInstaller's mark at the end of what it makes
ADVICE = "Install a wheel for this platform (pip install --only-binary :all: kukuri-sidecar), or name one."


def find_sidecar() -> str:
    """Path of the program: $KUKURI_SIDECAR_BIN, the one in this package, $PATH. Raises FileNotFoundError."""
    if named := os.environ.get("KUKURI_SIDECAR_BIN"):
        if Path(named).is_file():
            return named
        raise FileNotFoundError(f"KUKURI_SIDECAR_BIN: no program at {named}")
    if BUNDLED.is_file():
        return str(BUNDLED)
    if command := source_command():
        return str(command)
    for folder in os.get_exec_path():
        found = Path(folder, PROGRAM)
        if folder and found.is_file() and os.access(found, os.R_OK | os.X_OK) and is_frozen(found):
            return str(found)
    raise FileNotFoundError(
        "kukuri-sidecar not found.\n"
        f"  KUKURI_SIDECAR_BIN: not set\n  this package: no {BUNDLED}\n"
        f"  PATH: no {PROGRAM} that is the program itself\n{ADVICE}"
    )


def is_frozen(path: Path) -> bool:
    """Tell it from the commands of this name that npm and pip make, which would look for it in their turn."""
    return path.read_bytes().rfind(FROZEN) != -1


def main() -> None:
    """Become the program of this package, with our arguments. Another one might be this very command."""
    if not BUNDLED.is_file():
        sys.exit(f"kukuri-sidecar: no program at {BUNDLED}\n{ADVICE}")
    command = [str(BUNDLED), *sys.argv[1:]]
    if sys.platform == "win32":
        sys.exit(subprocess.call(command))
    os.execv(command[0], command)  # noqa: S606
