"""Print the requirements of the frozen program for a platform: `frozen_requirements.py linux`, or win32.

The output is for a pip that installs for another system than its own. pip would evaluate markers like
`sys_platform == "win32"` for the Python that runs it, so this script evaluates them and leaves them out.
"""

import re
import sys
from pathlib import Path

from packaging.markers import Marker

LOCK = Path(__file__).parents[1] / "requirements.lock"
ROOTS = ("kukuri-sidecar (pyproject.toml)", "pyinstaller")
PYTHON = {"python_version": "3.11", "python_full_version": "3.11.0"}


def needed(lock: str, platform: str) -> list[str]:
    """Return every requirement with its hashes, in the order of the lock.

    `platform` is a value of sys.platform.
    """
    environment = PYTHON | {"sys_platform": platform, "os_name": "nt" if platform == "win32" else "posix"}
    entries: dict[str, str] = {}
    parents: dict[str, set[str]] = {}
    for entry in re.findall(r"^\S.*\n(?:[ ].*\n?)*", lock, re.MULTILINE):
        requirement, comment = entry.split("    # via", 1)
        head, hashes = requirement.split("\n", 1)
        pin, _, marker = head.rstrip(" \\").partition(" ; ")
        if not marker or Marker(marker).evaluate(environment):
            name = pin.partition("==")[0]
            entries[name] = f"{pin} \\\n{hashes}"
            parents[name] = {line.strip(" #") for line in comment.splitlines()}
    found = {"pyinstaller"}
    while more := {name for name in entries if parents[name] & {*found, *ROOTS}} - found:
        found |= more
    return [text for name, text in entries.items() if name in found]


if __name__ == "__main__":
    print(*needed(LOCK.read_text(), sys.argv[1]), sep="", end="")
