"""The same check of the frozen program needs root, so this one runs the sources as if they were frozen."""

import subprocess
import sys

import pytest

from peers.launcher import ROOT

CHILD = """
import ctypes, resource, sys
from kukuri_sidecar.node.storage.hardening import harden
PR_GET_DUMPABLE = 3
sys.frozen = True
harden()
print(resource.getrlimit(resource.RLIMIT_CORE), ctypes.CDLL(None).prctl(PR_GET_DUMPABLE, 0, 0, 0, 0))
"""


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has prctl")
def test_core_dumps_and_debuggers_are_refused():
    said = subprocess.check_output([sys.executable, "-c", CHILD], cwd=ROOT / "sidecar", text=True)
    assert said == "(0, 0) 0\n"
