"""A forked child cannot use its parent's sidecar, and does it no harm."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from kits.python_nodes import ENV
from peers.sidecar import DEADLINE_S, ROOT

pytestmark = pytest.mark.skipif(not hasattr(os, "fork"), reason="it needs fork")


@pytest.mark.parametrize("story", ["blocking", "in_asyncio", "started_in_the_child"])
def test_a_host_that_forks(story):
    paths = os.pathsep.join(str(ROOT / one) for one in ("sidecar", "tests", "packages/python"))
    done = subprocess.run(
        [
            sys.executable,
            "-W",
            "ignore::DeprecationWarning",
            Path(__file__).with_name("forking_host.py"),
            story,
        ],
        env={**ENV, "PYTHONPATH": paths},
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
    )
    assert (done.returncode, done.stdout) == (0, "done\n"), done.stderr
    assert "Traceback" not in done.stderr
