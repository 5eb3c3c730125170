"""Peers from PyPI that set-up leaves out where they have no wheel."""

import os
from importlib.util import find_spec
from pathlib import Path
from typing import NoReturn

import pytest

from kits.needs import do_without

IROH_WHEELS = Path(__file__).parents[2] / ".cache/iroh-wheels"


def need(module: str) -> None:
    """End the test unless a peer is installed. Call it outside task groups, which would wrap the skip."""
    if find_spec(module) is None:
        _do_without(module)


def wheel_folder(version: str) -> Path:
    """Return the folder of an iroh wheel. One that nobody has tried to fetch fails the test."""
    folder = IROH_WHEELS / version
    if not (folder / "iroh" / "__init__.py").is_file():
        if (IROH_WHEELS / f"{version}.no-wheel").exists():
            _do_without(f"iroh {version}")
        pytest.fail(f"the iroh {version} wheel is missing: run python tests/peers/fetch_iroh_wheels.py")
    return folder


def _do_without(peer: str) -> NoReturn:
    reason = f"{peer} has no wheel for this Python and system"
    if os.environ.get("KUKURI_TEST_ALL_PEERS"):
        pytest.fail(f"{reason}, and KUKURI_TEST_ALL_PEERS forbids skipping its tests")
    do_without(reason)
