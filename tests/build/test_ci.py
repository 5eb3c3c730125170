"""`.ci/run` takes its turns in order, fails with any stage, and leaves no test out."""

import os
import re
import shlex
import shutil
import subprocess
from argparse import ArgumentParser
from collections import defaultdict
from fnmatch import fnmatch
from functools import cache

import pytest

from guards.layout import MARKS
from kits import parts
from peers.launcher import ROOT

pytestmark = pytest.mark.needs("bash", "make")
OTHER_BUILDS = ("app-test", "app-deb", "portable", "sendme", "dumbpipe")
TURNS = re.search(r"^turns=\((.+)\)$", (ROOT / ".ci/run").read_text(), re.MULTILINE)[1].split()
CORE = ["check docs", "test", "test-last-release", "test-rest"]


@pytest.fixture
def ci(tmp_path):
    """Return a function that runs the script, and returns its exit code and what it has asked of make."""
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    scripts = {
        "bin/make": 'echo "$*" >>made; [ "$1" != "$FAILING" ]',
        "build/need.sh": "",
        "tests/peers/build_rust_peers.sh": '[ "$FAILING" != rust ]',
    }
    for name, text in scripts.items():
        (path := tmp_path / name).parent.mkdir(parents=True)
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)

    def run(*names, count=0, failing="nothing"):
        (tmp_path / ".ci/turn").write_text(f"{count}\n")
        (tmp_path / "made").write_text("")
        env = os.environ | {"PATH": f"{tmp_path / 'bin'}:{os.environ['PATH']}", "FAILING": failing}
        code = subprocess.run(["bash", tmp_path / ".ci/run", *names], env=env, capture_output=True).returncode
        return code, sorted((tmp_path / "made").read_text().splitlines())

    return run


def test_the_counter_adds_each_turn_to_the_core(ci):
    assert int((ROOT / ".ci/turn").read_text()) >= 0
    assert ci("core") == (0, CORE)
    for count, turn in enumerate([*TURNS, TURNS[0]]):
        code, alone = ci(turn)
        assert (code, set(alone) & set(CORE)) == (0, set())
        assert ci(count=count) == (0, sorted(CORE + alone))
    assert ci("peer") == (2, [])


@pytest.mark.parametrize(
    "failing", ["test", "test-rest", "test-long", "rust", "windows", "freeze-with", "plugin-test"]
)
def test_a_failed_stage_fails_the_run_also_in_the_background(ci, failing):
    assert ci("all", failing=failing)[0] == 1


def test_the_workflow_runs_every_turn():
    workflow = (ROOT / ".github/workflows/check.yml").read_text()
    assert re.search(r"turn: \[(.+)\]", workflow)[1].split(", ") == ["core", *TURNS]


def runs_of_pytest(goals):
    """Yield the options of each run of pytest that `make` would start."""
    parser = ArgumentParser()
    for flag in ("-m", "-n", "-o", "-p", "--dist", "--max-worker-restart"):
        parser.add_argument(flag)
    for flag in ("--ignore", "--ignore-glob"):
        parser.add_argument(flag, action="append", default=[])
    parser.add_argument("--part", type=parts.parse, default=(1, 1))
    parser.add_argument("paths", nargs="*")
    env = {"PATH": os.environ["PATH"], "HOME": os.environ["HOME"]}  # without the variables of our own make
    recipe = subprocess.check_output(["make", "-n", *shlex.split(goals)], cwd=ROOT, env=env, text=True)
    for line in re.findall(r"-m pytest (.+?)(?: \|\| .*)?$", recipe, re.MULTILINE):
        if "--collect-only" not in line:
            words = subprocess.check_output(["sh", "-c", rf"printf '%s\n' {line}"], cwd=ROOT, text=True)
            yield parser.parse_known_intermixed_args(words.splitlines())[0]


@cache
def has_marks(expression, marks):
    return eval(expression, {}, defaultdict(bool, dict.fromkeys(marks, True)))  # noqa: S307 - our Makefile wrote it


def is_chosen(options, nodeid):
    file = nodeid.partition("::")[0]
    return (
        has_marks(options.m, frozenset(MARKS[nodeid]))
        and parts.contains(options.part, nodeid)
        and file.startswith(tuple(options.paths) or "")
        and not file.startswith(tuple(options.ignore))
        and not any(fnmatch(file, pattern) for pattern in options.ignore_glob)
    )


def test_every_test_is_in_the_core_in_a_turn_or_in_a_command_with_another_build(pytestconfig, ci):
    if pytestconfig.option.file_or_dir or pytestconfig.option.ignore or pytestconfig.getoption("lf", False):
        pytest.skip("only a run of the whole suite can tell")
    left = set(MARKS)
    assert len(left) > 1_000
    for goals in [*ci("all")[1], *OTHER_BUILDS]:
        for options in runs_of_pytest(goals):
            left = {one for one in left if not is_chosen(options, one)}
    assert sorted(left) == []
