"""Which tier a test is in, and what a run says of one that has outgrown the first."""

import os
import subprocess
import sys

import pytest

from guards.layout import MARKS
from kits import tiers
from peers.launcher import ROOT

NAMED = {"tests/sim/test_a.py::test_all", "tests/sim/test_a.py::test_one[1]", "packages/node/test/a.test.mjs"}
LAYER = """import time, pytest
def work():
    end = time.process_time() + 0.2
    while time.process_time() < end: pass
def test_quick(): assert 1
def test_waiting(): time.sleep(0.2)
def test_grown(): work()
@pytest.mark.rest
def test_moved(): work()
@pytest.mark.long
def test_long(): assert 0
"""
CONFTEST = """import pytest
from kits import tiers
tiers.LIMIT_S = 0.1
def pytest_addoption(pluginmanager): pluginmanager.register(tiers)
pytest_collection_modifyitems = pytest.hookimpl(tryfirst=True)(lambda items: tiers.mark(items))
"""


@pytest.mark.parametrize(
    ("nodeid", "is_marked_rest", "is_first"),
    [
        ("tests/wire/test_a.py::test_b", False, True),
        ("tests/wire/test_a.py::test_b", True, False),
        ("tests/sim/test_a.py::test_b", False, False),
        ("tests/sim/test_a.py::test_all[2]", True, True),
        ("tests/sim/test_a.py::test_all_else", False, False),
        ("tests/sim/test_a.py::test_one[1]", False, True),
        ("tests/sim/test_a.py::test_one[2]", False, False),
        ("packages/node/test/a.test.mjs::forked", False, True),
        ("packages/node/test/b.test.mjs::forked", False, False),
        ("tests/e2e/test_frozen.py::test_b", False, True),
        (f"tests/compat/stored/test_a.py::test_b[{tiers.LAST_RELEASE}]", False, True),
        ("tests/compat/stored/test_a.py::test_b[0.2.0]", False, False),
    ],
)
def test_the_rule(monkeypatch, nodeid, is_marked_rest, is_first):
    monkeypatch.setattr(tiers, "named", lambda: NAMED)
    assert tiers.is_first(nodeid, is_marked_rest=is_marked_rest) == is_first


def test_each_listed_path_has_a_test_in_the_first_tier(pytestconfig):
    if pytestconfig.option.file_or_dir or pytestconfig.option.ignore or pytestconfig.getoption("lf", False):
        pytest.skip("only a run of the whole suite can tell")
    first = [one for one, marks in MARKS.items() if "first" in marks]
    assert [path for path in tiers.LISTED if not any(one.startswith(path) for one in first)] == []


def test_a_run_names_a_test_that_has_outgrown_the_first_tier_and_passes(tmp_path):
    (tmp_path / "tests/wire").mkdir(parents=True)
    (tmp_path / "tests/wire/test_layer.py").write_text(LAYER)
    (tmp_path / "conftest.py").write_text(CONFTEST)
    env = os.environ | {"PYTHONPATH": str(ROOT / "tests"), "PYTEST_ADDOPTS": ""}
    line = [sys.executable, "-m", "pytest", "-m", "first"]
    output = subprocess.check_output(line, cwd=tmp_path, env=env, text=True)
    assert "3 passed, 2 deselected" in output
    [named] = [one for one in output.splitlines() if "mark it `rest`" in one]
    assert named.startswith("tests/wire/test_layer.py::test_grown takes ")
