"""`make mutants` is run rarely, so a change that outdates one of its faults must fail here."""

import pytest

from mutants.report import FAULTS, arguments_of, source_of
from peers.launcher import ROOT


@pytest.mark.parametrize("name", FAULTS)
def test_a_fault_fits_the_code(name):
    fault = FAULTS[name]
    assert (ROOT / source_of(fault)).read_text("utf-8").count(fault["old"]), "update faults.toml"
    tests = ""
    for word in arguments_of(fault["tests"].partition(" -k ")[0]):
        path, *names = word.replace("--node-test=", "::").partition("[")[0].split("::")
        assert (ROOT / "tests" / path).exists()
        if path.endswith((".py", ".mjs")):
            tests = (ROOT / "tests" / path).read_text("utf-8")
        assert [one for one in names if one not in tests] == []
