"""A few seeds of `make sim-delivery`. `python -m sim.delivery --seed N -v` explains a failure."""

import pytest

from sim.delivery import simulate


@pytest.mark.parametrize("number", [0, 11, 12, 16, 18, 24])
def test_hosts_see_the_delivery_contract_kept(number: int) -> None:
    verdict = simulate(number)
    assert verdict.faults == []
    assert verdict.counts["heard"]
