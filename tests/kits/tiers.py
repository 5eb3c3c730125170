"""Shares the tests of each landing between `make test` and `make test-rest` (CONTRIBUTING.md#the-two-tiers).

As a plugin of pytest, it marks the first tier `first`, and names the tests that have outgrown it.
As a program, it prints the paths in which the first tier lies, so that `make test` imports nothing else.
"""

import os
import tomllib
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
LIMIT_S = 2.0
LOW_LAYERS = ("tests/wire/", "tests/proto/", "tests/net/")
ARCHIVES = (one.name.removesuffix(".tar.xz") for one in ROOT.glob("tests/compat/stored/*.0.tar.xz"))
LAST_RELEASE = max(ARCHIVES, key=lambda version: [*map(int, version.split("."))])
# Patterns of tests by their file or folder.
LISTED = {
    # The main job, through the frozen program and each client.
    "tests/e2e/test_frozen.py": "*",
    "tests/install/test_list_templates.py": "*",
    "tests/packages/test_python_async.py": "*",
    "tests/packages/test_python_rooms.py": "*",
    "packages/node/test/rooms.test.mjs": "*",
    # Real peers.
    "tests/interop/": "*",
    # Stored data.
    "tests/compat/stored/": f"*[[]{LAST_RELEASE}*",
    # The decisions that can lose or reveal data.
    "tests/rooms/leaving/": "*",
    "tests/rooms/room_files/": "*",
    "tests/node/peers/test_exposure_rules.py": "*",
    # That the listed faults still fit.
    "tests/mutants/test_faults.py": "*",
}
NEITHER = {"interop", "long", "slow"}


def id_of(fault: dict) -> str:
    """Return the id of a fault's test. To pytest, a file of Node is one test."""
    if fault["test"].startswith("packages/node/"):
        return fault["test"].partition("::")[0]
    return f"tests/{fault['test']}"


@cache
def named() -> set[str]:
    return {*map(id_of, tomllib.loads((ROOT / "tests/mutants/faults.toml").read_text("utf-8")).values())}


def names_of(nodeid: str) -> set[str]:
    """Return what a fault can call this test: its id, its function, or its file of Node."""
    return {nodeid, nodeid.partition("[")[0], nodeid.removesuffix("::forked").removesuffix("::node")}


def is_needed(nodeid: str) -> bool:
    """Return whether a test is in the first tier however long it takes."""
    patterns = (pattern for path, pattern in LISTED.items() if nodeid.startswith(path))
    return bool(names_of(nodeid) & named()) or any(fnmatchcase(nodeid, one) for one in patterns)


def is_first(nodeid: str, *, is_marked_rest: bool) -> bool:
    return is_needed(nodeid) or (nodeid.startswith(LOW_LAYERS) and not is_marked_rest)


def paths() -> list[str]:
    folders = (*LOW_LAYERS, *(one for one in LISTED if one.endswith("/")))
    files = {one.partition("::")[0] for one in (*LISTED, *named())}
    return sorted([*folders, *(one for one in files if not one.startswith(folders))])


def mark(items: list[pytest.Item]) -> None:
    for item in items:
        marks = {one.name for one in item.iter_markers()}
        if marks.isdisjoint(NEITHER) and is_first(item.nodeid, is_marked_rest="rest" in marks):
            item.add_marker("first")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item):
    """The CPU time includes that of the processes which the test has waited for."""
    before_s = sum(os.times()[:4])
    result = yield
    cpu_s = sum(os.times()[:4]) - before_s
    if cpu_s > LIMIT_S and item.get_closest_marker("first") and not is_needed(item.nodeid):
        item.user_properties.append(("outgrown_s", cpu_s))
    return result


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    for report in terminalreporter.stats.get("passed", ()):
        if cpu_s := dict(report.user_properties).get("outgrown_s"):
            terminalreporter.write_line(
                f"{report.nodeid} takes {cpu_s:.1f} s of CPU time, and `make test` allows {LIMIT_S:g}: "
                "make it cheaper, or mark it `rest`"
            )


if __name__ == "__main__":
    print(*paths())
