"""The gate as a person runs it: when it fails, and what it says."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from bench.budgets import REFERENCE_MS, load, reference_row

HERE = Path(__file__).parent
MACHINE = "2 x Test, Linux 1"
RUST = "Host to host: CPU time beside native Rust"


def gate(*arguments, folder=HERE, flags=(), **env):
    command = [sys.executable, *flags, folder / "check.py", *map(str, arguments)]
    done = subprocess.run(command, env={**os.environ, **env}, capture_output=True, text=True)
    return done.returncode, done.stdout + done.stderr


def row(output, label):
    (line,) = (line for line in output.splitlines() if line.startswith(label + "  "))
    return line


def at_the_bounds(*, program=1, reference=1, **more):
    """Return a whole run that just keeps every budget, with its times and its reference multiplied."""
    figures = {}
    for budget in load():
        value = (budget.most or budget.least) * (program if budget.clock else 1)
        figures.setdefault(budget.row, {})[budget.figure] = value
        figures[reference_row(budget.part)] = dict.fromkeys(("p50_ms", "cpu_ms"), REFERENCE_MS * reference)
        if budget.beside:
            figures[budget.beside] = {budget.figure: 1}
    parts = {budget.part: "done" for budget in load()}
    return {"machine": MACHINE, "parts": parts, "figures": figures, **more}


@pytest.fixture
def kept(tmp_path):
    def keep(result, name="run.json"):
        (tmp_path / name).write_text(json.dumps(result))
        return tmp_path / name

    return keep


@pytest.fixture
def copy(tmp_path):
    """Return a copy of the bench, whose baseline and page a test may change."""
    (tmp_path / "docs").mkdir()
    shutil.copy(HERE.parents[1] / "docs/performance.md", tmp_path / "docs")
    return shutil.copytree(HERE, tmp_path / "tests/bench", ignore=shutil.ignore_patterns("__pycache__"))


@pytest.mark.parametrize(
    ("part", "how", "name"),
    [
        ("hosts", {"CARGO_TARGET_DIR": os.devnull}, "the native Rust peer"),
        ("signed", {"CARGO_TARGET_DIR": os.devnull}, "the native Rust peer"),
        ("stream", {"flags": ["-S", "-E"]}, "the iroh wheel"),
        ("hub", {"flags": ["-S", "-E"]}, "the iroh wheel"),
        ("lookups", {"flags": ["-S", "-E"]}, "libtorrent"),
        ("lookups", {"PATH": ""}, "bittorrent-dht"),
        ("start", {}, "the frozen program"),
    ],
)
def test_a_missing_program_fails_before_anything_is_measured(tmp_path, part, how, name):
    code, output = gate("--only", part, "--binary", tmp_path / "none", "--out", tmp_path / "out", **how)
    assert code == 1
    assert f"FAILED, missing {name}" in output
    assert not (tmp_path / "out").exists()


def test_a_run_without_the_rust_figure_fails(kept):
    result = at_the_bounds()
    del result["figures"]["host to host, 1,000/s x 256 B: rust"]
    code, output = gate("--from", kept(result))
    assert code == 1
    assert row(output, RUST).endswith("NOT MEASURED")


@pytest.mark.parametrize(("size_bytes", "expected"), [(44_999_999, 0), (45_000_000, 0), (45_000_001, 1)])
def test_a_measured_size_is_judged_and_written(tmp_path, size_bytes, expected):
    binary = tmp_path / "program" / "kukuri-sidecar"
    binary.parent.mkdir()
    binary.touch()
    os.truncate(binary, size_bytes)
    code, output = gate("--only", "size", "--binary", binary, "--out", tmp_path / "out")
    assert code == expected
    assert row(output, "Size on disk").endswith("OVER" if expected else "ok")
    figures = json.loads((tmp_path / "out").read_text())["figures"]
    assert figures == {"size of kukuri-sidecar/": {"mb": size_bytes / 1e6}}


@pytest.mark.parametrize(("program", "reference", "expected"), [(1, 1, 0), (2, 1, 1), (2, 2, 0), (4, 2, 1)])
def test_times_are_judged_relative_to_the_reference(kept, program, reference, expected):
    code, output = gate("--from", kept(at_the_bounds(program=program, reference=reference)))
    assert code == expected
    assert output.count("OVER") == expected * sum(bool(budget.clock) for budget in load())


@pytest.mark.parametrize(
    ("beside_release", "mark"), [(1.24, "missed"), (1.25, "missed"), (1.26, "OVER"), (None, "OVER")]
)
def test_a_missed_goal_fails_only_as_a_step_back(kept, beside_release, mark):
    result = at_the_bounds()
    (goal,) = (budget for budget in load() if budget.is_goal)
    result["figures"][goal.row] = {goal.figure: 2 * goal.most, "beside_release": beside_release}
    code, output = gate("--from", kept(result))
    assert row(output, goal.label).endswith(mark)
    assert code == (mark == "OVER")


def test_an_unfinished_part_fails_until_it_is_repeated(kept):
    first = at_the_bounds()
    first["parts"]["hub"] = "unfinished"
    code, output = gate("--from", kept(first))
    assert code == 1
    assert "part hub did not finish" in output
    assert gate("--from", kept(first), kept(at_the_bounds(parts={"hub": "done"}), "hub.json"))[0] == 0


@pytest.mark.parametrize(
    ("machine", "expected", "note"), [(MACHINE, 1, "WORSE"), ("2 x Other, Linux 1", 0, "no baseline here")]
)
def test_a_baseline_counts_on_its_own_processor_only(kept, copy, machine, expected, note):
    better = at_the_bounds(machine=machine)
    better["figures"]["host to host, 1,000/s x 256 B: rust"]["cpu_us"] = 2
    (copy / "accepted.json").write_text(json.dumps(better))
    code, output = gate("--from", kept(at_the_bounds()), folder=copy)
    assert code == expected
    assert note in row(output, RUST)


def test_accepting_shows_a_broken_budget_on_the_page_and_still_fails(kept, copy, tmp_path):
    assert gate("--from", kept(at_the_bounds(program=4, reference=2)), "--accept", folder=copy)[0] == 1
    page = (tmp_path / "docs/performance.md").read_text()
    assert "| Start to the first answer | **800 ms** | 400 ms | 200 ms |" in page
    assert "| Start, until `initialize` is answered | 2,600 ms |" in page
    assert "| Start to the answer of `initialize` | **2,600 ms** | 1,300 ms | 650 ms |" in page
    assert "| Stream: rate beside the iroh wheel | 0.50 times |  | at least 0.5 times |" in page
    assert json.loads((copy / "accepted.json").read_text())["machine"] == MACHINE


@pytest.mark.parametrize(("more", "only"), [({"is_quick": True}, []), ({}, ["--only", "size"])])
def test_only_a_whole_run_is_accepted(kept, copy, more, only):
    code, output = gate("--from", kept(at_the_bounds(**more)), "--accept", *only, folder=copy)
    assert code == 1
    assert "not accepted" in output
    assert (copy / "accepted.json").read_text() == (HERE / "accepted.json").read_text()
