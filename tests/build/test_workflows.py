"""The workflow that checks every push."""

import re

from peers.sidecar import ROOT


def test_every_push_runs_check_and_quick_on_three_systems():
    workflow = (ROOT / ".github/workflows/check.yml").read_text("utf-8")
    assert re.search(r"^on: \[push\b", workflow, re.MULTILINE)
    assert re.findall(r"(\w+)-[\d.]+[,\]]", workflow) == ["ubuntu", "windows", "macos"]
    assert re.findall(r"run: make (\S+)", workflow) == ["check", "quick"]
