"""Exponential backoff with jitter, a minimum and a maximum."""

from __future__ import annotations

from kukuri_sidecar.proto.core import Rng

MAX_DOUBLINGS = 30  # The exponent is capped to avoid overflow; the delay reaches its maximum much earlier.


def backoff(failures: int, rng: Rng, *, least_s: float, most_s: float) -> float:
    """Return the retry delay in seconds after ``failures`` (>= 1) consecutive failures.

    The ceiling is ``least_s * 2 ** failures``, capped at ``most_s``. The delay is drawn uniformly between
    half the ceiling and the ceiling, but is at least ``least_s``. The jitter keeps peers from retrying in
    lockstep.
    """
    ceiling = min(most_s, least_s * 2.0 ** min(failures, MAX_DOUBLINGS))
    floor = max(min(least_s, ceiling), ceiling / 2)
    return floor + (ceiling - floor) * rng.random()
