"""Parameters that only `make test-slow` runs."""

import pytest


def slow(*values: object) -> list[object]:
    """Mark further seeds or sizes of a test that keeps a case that is not slow. A tuple is a row."""
    rows = (one if isinstance(one, tuple) else (one,) for one in values)
    return [pytest.param(*row, marks=pytest.mark.slow) for row in rows]
