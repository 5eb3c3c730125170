"""The Node client's files at the released sidecar, which refuses their new params."""

import json
import os
import subprocess

import pytest

from peers import released
from peers.sidecar import ROOT

pytestmark = [pytest.mark.e2e, pytest.mark.long]


def test_rooms_fall_back_at_the_released_sidecar():
    env = os.environ | {"KUKURI_TEST_OTHER_SIDECAR": json.dumps(released.command(commit=released.THIRD))}
    line = ["node", "--test", "test/files.test.mjs"]
    done = subprocess.run(
        line, cwd=ROOT / "packages" / "node", env=env, capture_output=True, text=True, timeout=300
    )
    assert done.returncode == 0, done.stdout
