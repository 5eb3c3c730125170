"""Estimate of the number of nodes in the DHT, from the distances of the closest nodes to a target.

In a DHT of N nodes, the i-th closest node has the expected distance i * 2^160 / (N + 1). We fit N to the
observed distances by least squares, as the Rust crate ``mainline`` does.
"""

from __future__ import annotations

from collections.abc import Sequence

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.proto.dht.distance import ID_BITS
from kukuri_sidecar.wire.ids import Target

SAMPLES = 32  # the estimate uses this many look-ups, for a standard deviation of about 6 %
MIN_RESPONDERS = 8
# Assumed size of the DHT until we have an estimate. Sybil detection depends on the size: too low a value
# causes false alarms, which waste traffic on extra replicas.
ASSUMED_NODES = 1_000_000


class NetworkSize:
    """Estimates the DHT's size as a median over recent look-ups, so Sybils around one key cannot skew it."""

    __slots__ = ("_samples",)

    def __init__(self) -> None:
        # The latest size estimate per target, so that a target that is looked up often counts only once.
        self._samples: BoundedMap[Target, float] = BoundedMap(SAMPLES)

    def observe(self, target: Target, distances: Sequence[int]) -> None:
        """Update the size estimate with the result of one look-up.

        ``distances`` holds the XOR distances between ``target`` and its closest nodes, in ascending order. A
        result with fewer than ``MIN_RESPONDERS`` distances is ignored.
        """
        if len(distances) < MIN_RESPONDERS:
            return
        squares = sum(i * i for i in range(1, len(distances) + 1))
        weighted = sum(i * distance for i, distance in enumerate(distances, 1))
        self._samples.renew(target, squares * (1 << ID_BITS) / max(1, weighted))

    @property
    def nodes(self) -> int | None:
        """The estimated number of nodes in the DHT; None before the first sample."""
        return round(sorted(self._samples.values())[(len(self._samples) - 1) // 2]) if self._samples else None

    def expected_distance(self, rank: int) -> int:
        """Return the expected XOR distance of a target's ``rank``-th closest node, if ids are random."""
        return rank * (1 << ID_BITS) // ((self.nodes or ASSUMED_NODES) + 1)
