"""Replays every stored input and every crash, without atheris."""

from __future__ import annotations

from itertools import chain

import pytest

from fuzz.lives import lives
from fuzz.seeds import seeds
from fuzz.targets import INPUTS_PER_LIFE, TARGETS, replay


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(one, marks=[pytest.mark.long] if one in ("quic_short_ways", "quic_peers") else [])
        for one in TARGETS
    ],
)
def test_targets_take_whatever_was_learned(name: str) -> None:
    learned = [*seeds(name), *chain.from_iterable(lives("corpus", name))]
    assert learned
    most = INPUTS_PER_LIFE.get(name, len(learned))
    for start in range(0, len(learned), most):
        replay(name, learned[start : start + most])
    for inputs in lives("crashes", name):  # inputs that once caused a crash
        replay(name, inputs)
