"""Exponential backoff with jitter, a minimum and a maximum."""

from __future__ import annotations

from kukuri_sidecar.proto.core import Rng

MAX_DOUBLINGS = 30  # The exponent is capped to avoid overflow; the delay reaches its maximum much earlier.


def backoff(failures: int, rng: Rng, *, least_s: float, most_s: float) -> float:
    """Return the pause in seconds after ``failures`` (>= 1) failures in a row, within both bounds.

    The pause is random, evenly distributed from ``least_s * 2 ** (failures - 1)`` to twice that, and at the
    cap from half of ``most_s`` to ``most_s``. So peers that failed at the same time retry at different times,
    and none retries at once.
    """
    ceiling = min(most_s, least_s * 2.0 ** min(failures, MAX_DOUBLINGS))
    floor = max(min(least_s, ceiling), ceiling / 2)
    return floor + (ceiling - floor) * rng.random()
