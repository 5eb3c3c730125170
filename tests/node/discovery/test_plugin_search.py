"""Looking for plugins runs in a thread at every start, and must not disturb the node."""

import subprocess
import sys

import pytest

from kukuri_sidecar.node.discovery.installed import installed
from peers.sidecar import ROOT

IMPORTS = """
import sys
from kukuri_sidecar.node.discovery.installed import installed
sys.addaudithook(lambda event, args: event == "import" and print(args[0]))
installed()
"""


def test_it_takes_the_import_locks_in_the_order_of_the_http_client() -> None:
    names = subprocess.check_output([sys.executable, "-c", IMPORTS], cwd=ROOT / "sidecar", text=True).split()
    assert names.index("importlib.resources") < names.index("importlib.resources.abc")


def test_a_damaged_package_is_reported_and_not_raised(
    tmp_path, monkeypatch: pytest.MonkeyPatch, caplog
) -> None:
    (tmp_path / "other-1.dist-info").mkdir()
    (tmp_path / "other-1.dist-info/entry_points.txt").write_bytes(b"\xff")
    monkeypatch.syspath_prepend(tmp_path)
    assert installed() == []
    assert "cannot be listed" in caplog.text
