"""A test's random choices depend on its name or ``--seed``, and on nothing else."""

import os
import re
import subprocess
import sys

import pytest

from peers.launcher import ROOT

SAMPLE = """
import os, random
from pathlib import Path
from hypothesis import given, settings, strategies as st
from hypothesis.stateful import RuleBasedStateMachine, rule

def note(name, value):
    with Path(os.environ["DRAWN"], name).open("a") as file:
        print(ascii(value), file=file)

@settings(max_examples=30)
@given(st.lists(st.integers() | st.text() | st.binary(), min_size=5))
def test_given(value):
    note("given", value)

class Machine(RuleBasedStateMachine):
    @rule(value=st.integers())
    def step(self, value):
        note("machine", value)

TestMachine = Machine.TestCase
TestMachine.settings = settings(max_examples=5)

def test_plain(rng):
    note("rng", rng.random())
    note("random", random.random())
    note("database", settings().database)

def test_import():
    import numbers_of_ours
    random.random()
"""
DRAWING = ["test_given", "TestMachine", "test_plain"]
SOURCES = {"given", "machine", "rng", "random"}


@pytest.fixture(scope="module")
def draw(tmp_path_factory):
    """Return a function that runs tests of ``SAMPLE`` with our conftest, and returns what they drew."""
    folder = tmp_path_factory.mktemp("sample")
    (folder / "pytest.ini").touch()
    (folder / "test_sample.py").write_text(SAMPLE)
    (folder / "numbers_of_ours.py").write_text(f"NUMBERS = {list(range(70_001, 70_100))}")

    def run(names, *options, **variables):
        drawn = tmp_path_factory.mktemp("drawn")
        path = os.pathsep.join(str(ROOT / part) for part in ("sidecar", "tests", "packages/python"))
        line = [sys.executable, "-m", "pytest", "-p", "conftest", "--all-examples", *options]
        done = subprocess.run(
            line + [f"test_sample.py::{name}" for name in names],
            cwd=folder,
            env=os.environ | {"PYTHONPATH": path, "DRAWN": str(drawn)} | variables,
            capture_output=True,
            text=True,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return {file.name: file.read_text() for file in drawn.iterdir()}

    return run


@pytest.fixture(scope="module")
def usual(draw):
    return draw(DRAWING)


def test_imports_order_and_workers_change_no_example(draw, usual):
    assert usual.keys() > SOURCES
    assert draw(["test_import", *reversed(DRAWING)], "-n", "1") == usual


def test_no_database_keeps_examples_for_the_next_run(usual):
    assert usual["database"] == "None\n"


@pytest.mark.long
def test_a_given_seed_governs_every_source_also_in_ci(draw, usual):
    other = draw(DRAWING, "--seed", "7")
    assert {name for name in usual if other[name] != usual[name]} == SOURCES
    assert draw(DRAWING, "--seed", "7", CI="true") == other


def test_no_test_makes_a_generator_without_a_seed():
    files = [*ROOT.glob("tests/**/*.py"), *ROOT.glob("packages/node/test*/*.mjs")]
    unseeded = re.compile(r"\bRandom[(][)]|Math[.]random[(]|\brandomInt[(]")
    assert [file for file in files if unseeded.search(file.read_text("utf-8"))] == []
