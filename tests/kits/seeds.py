"""Gives each test the same random choices in every run. `make explore` tries other seeds."""

from __future__ import annotations

import random
import zlib

import pytest
from hypothesis import HealthCheck, core, settings
from hypothesis.internal.conjecture import providers
from hypothesis.internal.constants_ast import Constants

# Limits on real time would fail on a busy machine, and a database would make a run depend on the last one.
settings.register_profile(
    "sidecar",
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    database=None,
    derandomize=False,  # Hypothesis turns this on in CI, and then ignores our seed.
    print_blob=True,
)
settings.load_profile("sidecar")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--seed", type=int, default=None, help="seed of every test; a failure prints its own")


def pytest_configure(config: pytest.Config) -> None:
    patch, nothing = pytest.MonkeyPatch(), Constants()
    config.add_cleanup(patch.undo)
    # Hypothesis draws constants from the modules imported so far. This raises if its private name has gone.
    patch.setattr(providers, "_get_local_constants", lambda: nothing)
    if config.option.seed is not None:
        patch.setenv("SEED", str(config.option.seed))  # for tests in other processes, such as Node's


def seed_of(item: pytest.Item) -> int:
    """Return ``--seed``, or else a number that depends only on the test's name."""
    given: int | None = item.config.option.seed
    return zlib.crc32(item.nodeid.encode()) if given is None else given


@pytest.hookimpl(tryfirst=True)  # before any fixture
def pytest_runtest_setup(item: pytest.Item) -> None:
    seed = seed_of(item)
    random.seed(seed)
    if item.config.getoption("--hypothesis-seed") is None:
        core.global_force_seed = seed
    if isinstance(item, pytest.Function):
        item.add_report_section("setup", "seed", f"--seed {seed}")
