"""Parameters that only `make test-slow` runs."""

import pytest


def slow(*values: object) -> list[object]:
    """Mark further seeds or sizes of a test that keeps at least one case in `.ci/run`."""
    return [pytest.param(one, marks=pytest.mark.slow) for one in values]
