"""`make app-test`: Kanoko's page in Chromium. Screenshots go to .cache/kanoko/."""

import os
import subprocess

import pytest

from peers.launcher import BINARY
from peers.sidecar import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


def run(script: str) -> None:
    env = os.environ | {"KUKURI_SIDECAR_BIN": str(BINARY), "SCREENSHOTS": str(ROOT / ".cache/kanoko")}
    subprocess.run(["node", script], cwd=ROOT / "host-example/tauri", env=env, check=True)


def test_leaving_asks_only_if_something_would_be_lost() -> None:
    run("test/leave_page.mjs")


def test_the_list_of_invitations_tells_the_truth() -> None:
    run("test/invitations_page.mjs")


def test_the_page_keeps_drafts_and_the_readers_place() -> None:
    run("test/place_page.mjs")
