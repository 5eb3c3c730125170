"""Monotonic times as Unix milliseconds."""

from math import inf

import pytest

from kukuri_sidecar.net.clock import Instants


@pytest.mark.parametrize(("moment", "expected"), [(inf, None), (None, None), (1.5, 6_500)])
def test_only_a_finite_time_has_a_date(moment, expected) -> None:
    assert Instants(lambda: 5_000).date_ms(moment, 0) == expected
