"""Parsers start without the compiled libraries; the first call of one restarts on CPython."""

from __future__ import annotations

import os
import subprocess
import sys

from fuzz.on_pypy import CPYTHON

CODE = """
from fuzz import on_pypy
on_pypy.prepare()
from fuzz.parsers import PARSERS
import msgspec
assert isinstance(msgspec, on_pypy.StandIn)
PARSERS["envelope"](b"unsigned")
print("so far", flush=True)
PARSERS["pkarr"](bytes(200))
"""


def test_the_first_call_starts_cpython() -> None:
    env = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path), CPYTHON: "/bin/echo"}
    done = subprocess.run(
        [sys.executable, "-c", CODE, "pkarr", "5"], env=env, capture_output=True, text=True, check=False
    )
    assert done.stdout.splitlines() == ["so far", "-m fuzz.blind pkarr 5"]
    assert done.stderr == "nacl.bindings.crypto_sign_open needs CPython\n"
