"""A released sidecar takes providers only after `initialize`, and gets them back then."""

import json
import subprocess
from pathlib import Path

import pytest

from peers import released

pytestmark = pytest.mark.long


def test_node_registers_again_and_warns_of_the_gap_in_admission() -> None:
    host = Path(__file__).with_name("provider_host.mjs")
    told = json.loads(subprocess.check_output(["node", host, *released.command(commit=released.EIGHTH)]))
    assert told["found"] == ["127.0.0.1:7"]
    assert ["may admit a peer" in text for text in told["warnings"]] == [True]
