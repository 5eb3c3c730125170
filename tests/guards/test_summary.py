"""What a run with skips and failures, in both languages, says at its end."""

import os
import subprocess
import sys

import pytest

from guards.summary import render
from kits.needs import require
from peers.launcher import ROOT

NODE = 'import test from "node:test"; test("a", () => {}); test("b", () => {});'
FILES = {
    "pytest.ini": "[pytest]\ntimeout = 600",
    "test_some.py": """import pytest
def test_good(): assert 1
def test_bad(): assert 0
@pytest.mark.needs("no-such")
def test_needy(): assert 0
""",
    "good.test.mjs": NODE + 'test("c", { skip: "not today" }, () => {});',
    "bad.test.mjs": NODE + 'test("c", () => { throw 1; });',
}


@pytest.mark.long
@pytest.mark.needs("node")
def test_it_counts_all_and_names_the_reasons(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    env = os.environ | {"PYTHONPATH": str(ROOT / "tests"), "KUKURI_TEST_STRICT": "", "PYTEST_ADDOPTS": ""}
    line = [sys.executable, "-m", "pytest", "-p", "conftest", "-p", "kits.node_files", "--produced=out"]
    assert subprocess.run(line, cwd=tmp_path, env=env).returncode == 1
    *reasons, total = render(tmp_path / "out").splitlines()
    assert total == "3 passed, 2 failed, 2 skipped"
    assert sorted(map(str.strip, reasons)) == [
        "1 failed: bad.test.mjs::node",
        "1 failed: test_some.py::test_bad",
        "1 skipped: needs the program no-such",
        "1 skipped: not today",
    ]


def test_in_ci_a_missing_program_fails(monkeypatch):
    assert "\nexport KUKURI_TEST_STRICT=1" in (ROOT / ".ci/run").read_text()
    monkeypatch.setenv("KUKURI_TEST_STRICT", "1")
    with pytest.raises((pytest.skip.Exception, pytest.fail.Exception), match="no-such") as caught:
        require("no-such")
    assert caught.typename == "Failed"
