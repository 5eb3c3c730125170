"""Print the requirements of the frozen program for a platform: `frozen_requirements.py linux`, or win32.

The output is for a pip that installs for another system than its own. pip would evaluate markers like
`sys_platform == "win32"` for the Python that runs it, so this script evaluates them and leaves them out.
"""

import re
import sys
from pathlib import Path
from typing import NamedTuple

LOCK = Path(__file__).parents[1] / "requirements.lock"
PROGRAM = "kukuri-sidecar (pyproject.toml)"
PYTHON = {"python_version": "3.11", "python_full_version": "3.11.0"}


class Entry(NamedTuple):
    name: str
    marker: str
    text: str  # as pip reads it, with marker and hashes
    parents: set[str]


def entries(lock: str) -> list[Entry]:
    found = []
    for entry in re.findall(r"^\S.*\n(?:[ ].*\n?)*", lock, re.MULTILINE):
        text, comment = entry.split("    # via", 1)
        marker = text.partition("\n")[0].rstrip(" \\").partition(" ; ")[2]
        parents = {line.strip(" #") for line in comment.splitlines()}
        found.append(Entry(text.partition("==")[0], marker, text, parents))
    return found


def with_dependencies(locked: list[Entry], *names: str) -> list[Entry]:
    found = set(names)
    while more := {entry.name for entry in locked if entry.parents & found} - found:
        found |= more
    return [entry for entry in locked if entry.name in found]


def for_building(locked: list[Entry]) -> list[Entry]:
    """Return what the program and PyInstaller need."""
    return with_dependencies(locked, PROGRAM, "pyinstaller")


def needed(lock: str, platform: str) -> list[str]:
    """Return every requirement with its hashes, in the order of the lock.

    `platform` is a value of sys.platform.
    """
    from packaging.markers import Marker  # set_up.py imports this file before anything is installed

    environment = PYTHON | {"sys_platform": platform, "os_name": "nt" if platform == "win32" else "posix"}
    locked = [
        entry for entry in entries(lock) if not entry.marker or Marker(entry.marker).evaluate(environment)
    ]
    return [entry.text.replace(f" ; {entry.marker}", "") for entry in for_building(locked)]


if __name__ == "__main__":
    print(*needed(LOCK.read_text(), sys.argv[1]), sep="", end="")
