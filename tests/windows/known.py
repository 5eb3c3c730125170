"""Compare a run on the Windows program with ``known.toml``: `pytest -p windows.known`.

A listed test that passes fails the run, as does an unlisted one that fails.
"""

from __future__ import annotations

import tomllib
from pathlib import Path

import pytest

TABLE = Path(__file__).with_name("known.toml")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Expect the listed failures, for the reason that the table gives."""
    reasons = known()
    for item in items:
        if reason := reasons.get(item.nodeid) or reasons.get(item.nodeid.partition("[")[0]):
            item.add_marker(
                pytest.mark.xfail(reason=reason, strict=True, run=not reason.startswith("Too long"))
            )


def known() -> dict[str, str]:
    """Return why each listed test fails; one without its parameters stands for all cases."""
    return {
        f"tests/{test}": f"{cause}: {reason}"
        for cause, reasons in tomllib.loads(TABLE.read_text()).items()
        for reason, tests in reasons.items()
        for test in tests
    }
