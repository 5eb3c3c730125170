"""Random faults compile and do harm, and the tests that reach a line are found, also through a child."""

import ast
import sys

import pytest

from mutants import reach
from mutants.blocks import instrument
from mutants.draw import bisect, draw
from mutants.operators import faults_of, with_faults
from peers.launcher import ROOT

DOOR = '''
def enter(log, name, has_key):
    """Let in whoever has a key."""
    if name == "é" or not has_key:
        return False
    log.append(
        name
    )
    return True
'''
TESTS = """
import subprocess, sys
from house.door import enter

def test_refused():
    assert not enter([], "a", False)

def test_killed_child():
    code = "import os; from house.door import enter; enter([], 'a', True); os._exit(3)"
    assert subprocess.run([sys.executable, "-c", code]).returncode == 3

def test_nothing():
    assert sys.maxsize < 0
"""


def behaviour(source):
    exec(source, names := {})  # noqa: S102
    return [names["enter"](log := [], *one) for one in [("é", True), ("a", False), ("a", True)]], log


def test_each_fault_changes_what_a_function_does_and_keeps_its_lines():
    faulty = [with_faults(DOOR, [one]) for one in faults_of("door.py", DOOR)]
    assert len(set(faulty)) == 5
    for source in faulty:
        assert behaviour(source) != behaviour(DOOR)
        assert source.count("\n") == DOOR.count("\n")


def test_a_seed_gives_the_same_faults_and_they_compile_together(seed):
    files = reach.source_files(["rpc/feed.py", "sidecar/kukuri_sidecar/node/dht"])
    faults = draw(files, 150, seed)
    assert len(faults) == 150
    assert faults == draw(files, 150, seed) != draw(files, 150, seed + 1)
    for file in files:
        source = (ROOT / reach.PACKAGE / file).read_text("utf-8")
        ast.parse(with_faults(source, [one for one in faults if one.file == file]))


@pytest.mark.parametrize("path", ["node/nowhere", "../../README.md"])
def test_a_path_outside_the_program_is_named(path):
    with pytest.raises(SystemExit, match=path):
        reach.source_files([path])


def test_bisection_finds_each_fault_that_is_noticed():
    assert bisect(range(9), lambda some: "test" if {2, 8} & set(some) else None) == {2: "test", 8: "test"}


@pytest.mark.skipif(sys.platform == "win32", reason="the time limit needs signals")
def test_a_line_names_its_tests_also_after_it_has_moved(tmp_path, monkeypatch):
    (package := tmp_path / "sidecar" / "house").mkdir(parents=True)
    (package / "__init__.py").touch()
    (package / "door.py").write_text(DOOR, "utf-8")
    (tmp_path / "test_door.py").write_text(TESTS)
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests" / "mutants").symlink_to(ROOT / "tests" / "mutants")
    blocks, count = instrument(package, tmp_path / "records")
    tests = reach.run_tests(tmp_path, ["-n", "1", "test_door.py"], tmp_path / "records", count)
    found = reach.Reach([reach.Run({"door.py": DOOR}, blocks, tests)])
    monkeypatch.setattr(reach, "PACKAGE", package)

    def names(line):
        return {one.partition("::test_")[2] for one in found.tests_of("door.py", line)}

    assert found.failing == {"test_door.py::test_nothing"}
    assert names(None) == names(4) == {"refused", "killed_child"}
    assert (names(5), names(7), names(1)) == ({"refused"}, {"killed_child"}, set())
    (package / "door.py").write_text(f"\n\nimport os\n{DOOR}", "utf-8")
    assert (names(8), names(9)) == ({"refused"}, {"killed_child"})
