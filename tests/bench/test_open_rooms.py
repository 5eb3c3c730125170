"""The benchmark of idle rooms reaches into the node, so a change there can break it."""

import os
from pathlib import Path

import anyio
import pytest

from peers.sidecar import ROOT, command

pytestmark = pytest.mark.long


def test_each_measured_program_meets_only_the_members_of_its_own_rooms(monkeypatch) -> None:
    monkeypatch.syspath_prepend(Path(__file__).parent)
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(str(ROOT / one) for one in ("sidecar", "tests")))
    from open_rooms import measure_shapes

    rows = anyio.run(measure_shapes, command(), [(2, 4), (2, 5)], 0.03)
    assert [row.name for row in rows] == ["idle in 2 rooms of 4", "idle in 2 rooms of 5"]
    assert all(row.figures["core_percent"] > 0 for row in rows)
