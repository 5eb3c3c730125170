"""Tables of cases in which each row has a name."""

import pytest


def table(columns, rows):
    """Run a test for each row of a dict, whose key becomes the test's id."""
    return pytest.mark.parametrize(columns, rows.values(), ids=rows)
