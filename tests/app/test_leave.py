"""`make app-test`: Kanoko's question before a leave, in Chromium. Screenshots go to .cache/kanoko/."""

import os
import subprocess

import pytest

from peers.launcher import BINARY
from peers.sidecar import ROOT

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.timeout(300)]


def test_leaving_asks_only_if_something_would_be_lost() -> None:
    env = os.environ | {"KUKURI_SIDECAR_BIN": str(BINARY), "SCREENSHOTS": str(ROOT / ".cache/kanoko")}
    subprocess.run(["node", "test/leave_page.mjs"], cwd=ROOT / "host-example/tauri", env=env, check=True)
