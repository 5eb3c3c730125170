"""A few lives of an account. `make sim-accounts` runs a thousand."""

import pytest

from kits.shared_crypto import share_results
from sim.accounts import Life


@pytest.mark.parametrize("seed", [0, 1, 11, 143, 811])
def test_a_life_keeps_the_invariants(monkeypatch, seed):
    share_results(monkeypatch.setattr)
    Life(seed).play()
