"""The workers of `make test` run each test once, and hide no failure."""

import os
import subprocess
import sys

import pytest

from peers.launcher import ROOT

PASSES = "def test_passes(): pass"


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux forks its workers")
@pytest.mark.parametrize(
    ("body", "told"),
    [
        ("print(6 * 7); assert False", ["\n42\n", "1 failed, 3 passed"]),
        ("import os; os._exit(0)", ["ended with code 0 in test_0.py::test_bad", "3 passed"]),
    ],
    ids=["failure", "exit"],
)
def test_a_bad_test_fails_the_run(tmp_path, body, told):
    for number, text in enumerate([f"def test_bad(): {body}", *[PASSES] * 3]):
        (tmp_path / f"test_{number}.py").write_text(text)
    line = [sys.executable, "-m", "pytest", "-p", "kits.forked_workers", "--forks=2", "--basetemp=temp"]
    env = {"PATH": os.defpath, "PYTHONPATH": str(ROOT / "tests"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(line, cwd=tmp_path, env=env, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (1, "")
    assert all(one in done.stdout for one in told), done.stdout
