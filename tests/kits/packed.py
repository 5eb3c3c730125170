"""The npm packages and the wheel of the frozen program, packed once for all workers of a run."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from kits.file_lock import locked
from peers.launcher import ROOT, command


def packed(folders: pytest.TempPathFactory) -> Path:
    """Return their folder, which the caller must not change."""
    own = folders.getbasetemp()
    out = (own.parent if "PYTEST_XDIST_WORKER" in os.environ else own) / "packed"
    with locked(out.with_suffix(".lock")):
        if not (out / "SHA256SUMS").exists():
            program = Path(*command(frozen=True)).parent
            subprocess.run([sys.executable, ROOT / "build/packages.py", out, program], check=True)
    return out
