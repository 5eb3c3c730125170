"""Rules for the tests themselves."""

import re
from fnmatch import filter as matching
from functools import cache

import pytest

from guards.layout import COLLECTED, all_test_files
from peers.launcher import ROOT

TESTS = ROOT / "tests"


@cache
def sources():
    return {path.relative_to(TESTS).as_posix(): path.read_text("utf-8") for path in TESTS.rglob("*.py")}


def files_with(pattern):
    return {name for name, text in sources().items() if re.search(pattern, text, re.MULTILINE)}


def test_every_test_file_is_collected_by_some_command(pytestconfig):
    """The two tiers, `test-long`, `interop` and the commands for `slow` tests share out all that is found."""
    if pytestconfig.option.file_or_dir or pytestconfig.option.ignore or pytestconfig.getoption("lf"):
        pytest.skip("only a run of the whole suite can tell")
    (by_npm,) = re.findall(r"test/\*\S*\.ts", (ROOT / "host-example/tauri/package.json").read_text())
    of_plugin_test = matching(all_test_files(), f"host-example/tauri/{by_npm}")
    assert set(all_test_files()) == COLLECTED.union(of_plugin_test)


def test_only_the_launcher_spells_the_command_of_a_sidecar():
    """The fork server only recognises the command by which the program starts itself."""
    spelling = files_with(r'"-m", "kukuri_sidecar["]|wrong_clock[.]py"')
    assert spelling == {"peers/launcher.py", "peers/fork_server.py"}


def test_no_further_file_takes_its_helpers_from_a_test_file():
    older = (TESTS / "guards/import_from_tests.txt").read_text().split()
    importing = files_with(r"^ *(from|import) ([\w.]+(\.| import ))?test_")
    assert importing - set(older) == set(), "move what they import into tests/kits"
    assert set(older) - importing == set(), "take these off the list"


def test_nothing_that_is_collected_needs_posix_or_the_tools_for_plots():
    modules = "fcntl|grp|pty|pwd|resource|termios|tty|PIL|matplotlib|numpy"
    programs = {"fuzz/report.py", "peers/isolation.py", "sim/gossip_plots.py"}
    assert files_with(rf"^(from|import) ({modules})\b") == programs
