"""Finds the program when pip installed the repository, from git or a folder, instead of a built wheel."""

from __future__ import annotations

from importlib.metadata import distributions
from pathlib import Path

PROGRAM_ENTRY_POINT = "kukuri_sidecar.cli:main"


def source_command() -> Path | None:
    """Return the installed command `kukuri-sidecar` if it runs the sidecar's own code.

    A built wheel's command has another entry point: it is a shim that starts the frozen program.
    """
    for package in distributions(name="kukuri-sidecar"):
        if any(entry.value == PROGRAM_ENTRY_POINT for entry in package.entry_points):
            for file in package.files or ():
                if file.name in ("kukuri-sidecar", "kukuri-sidecar.exe") and Path(file.locate()).is_file():
                    return Path(file.locate()).resolve()
    return None
