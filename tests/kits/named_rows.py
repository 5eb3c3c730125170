"""Tables of cases in which each row has a name."""

import pytest


def rows(columns, table):
    """Run a test for each row of ``table``, whose keys become the ids."""
    return pytest.mark.parametrize(columns, table.values(), ids=table)
