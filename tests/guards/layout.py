"""The test files of the repository, and those that this run has collected."""

import os
import re
from functools import cache
from pathlib import Path

from peers.launcher import ROOT

COLLECTED: set[str] = set()  # before any test is deselected
MARKS: dict[str, set[str]] = {}  # by the id of a test, also before any is deselected
BUILT = ("__pycache__", "dist", "node_modules", "target")


@cache
def all_test_files() -> list[str]:
    """Return their paths from the root. A source archive has no git to ask."""
    found = []
    for top in ("build", "host-example", "packages", "sidecar", "tests"):
        for folder, below, names in os.walk(ROOT / top):
            below[:] = [name for name in below if name not in BUILT and not name.startswith(".")]
            tests = filter(re.compile(r"test_\w+\.py|.+\.test\.\w+").fullmatch, names)
            found += [Path(folder, name).relative_to(ROOT).as_posix() for name in tests]
    return sorted(found)
