"""Gives property tests a share of their examples. `make test-long` runs them again with all."""

from __future__ import annotations

import pytest
from hypothesis import settings

SHARE = 5
LEAST = 8
RUN_ONLY_ONCE = {"interop", "long", "slow"}


def apply(items: list[pytest.Item]) -> None:
    """Lower ``max_examples``, which Hypothesis lets no profile override where a test names it."""
    done = set()
    for item in items:
        test = getattr(item, "function", None)
        if not getattr(test, "is_hypothesis_test", False):
            continue
        if RUN_ONLY_ONCE & {mark.name for mark in item.iter_markers()}:
            continue
        is_machine = hasattr(test, "_hypothesis_state_machine_class")
        owner, name = (item.cls, "settings") if is_machine else (test, "_hypothesis_internal_use_settings")
        if owner not in done:
            done.add(owner)
            full = getattr(owner, name)
            few = max(full.max_examples // SHARE, min(full.max_examples, LEAST))
            setattr(owner, name, settings(full, max_examples=few))
