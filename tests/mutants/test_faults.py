"""`make mutants` is run rarely, so a change that outdates one of its faults must fail here."""

import pytest

from mutants.report import FAULTS
from peers.launcher import ROOT


@pytest.mark.parametrize("name", FAULTS)
def test_a_fault_fits_the_code(name):
    fault = FAULTS[name]
    source = (ROOT / "sidecar/kukuri_sidecar" / fault["file"]).read_text("utf-8")
    assert source.count(fault["old"]), "update faults.toml"
    paths, _, _ = fault["tests"].partition(" -k ")
    assert [path for path in paths.split() if not (ROOT / "tests" / path).exists()] == []
