"""`make mutants` is run rarely, so a change that outdates one of its faults must fail here."""

from functools import cache

import pytest

from guards.layout import COLLECTED, MARKS
from kits.tiers import id_of, names_of
from mutants.report import FAULTS, source_of
from peers.launcher import ROOT


@cache
def first_tier():
    return {name for one, marks in MARKS.items() if "first" in marks for name in names_of(one)}


@pytest.mark.parametrize("name", FAULTS)
def test_a_fault_fits_the_code(name, pytestconfig):
    fault = FAULTS[name]
    assert (ROOT / source_of(fault)).read_text("utf-8").count(fault["old"]), "update faults.toml"
    file, test = id_of(fault).partition("::")[0], fault["test"].partition("[")[0].split("::")
    assert len(test) > 1, "name one test"
    assert test[-1] in (ROOT / file).read_text("utf-8")
    if file in COLLECTED and not any("::" in one for one in pytestconfig.args):
        assert id_of(fault) in first_tier(), "no test of `make test` has this id"
