"""Estimate of the number of nodes in the DHT, from the distances of the closest nodes to a target.

The method is pubky mainline's, a least squares fit over the closest n responders: with N nodes, the i-th
closest is expected at the distance i * 2^160 / (N + 1).
"""

from __future__ import annotations

from collections.abc import Sequence

from kukuri_sidecar.proto.dht.distance import ID_BITS
from kukuri_sidecar.wire.ids import Target

SAMPLES = 32  # the estimate uses this many look-ups, for a standard deviation of about 6 %
MIN_RESPONDERS = 8
ASSUMED_NODES = 1_000_000  # before the first sample, so that a new node does not write to too many nodes


class NetworkSize:
    """The median estimate of the latest look-ups, which Sybil nodes around one key cannot change."""

    __slots__ = ("_samples",)

    def __init__(self) -> None:
        self._samples: dict[Target, float] = {}  # one per target, however often it is looked up

    def observe(self, target: Target, distances: Sequence[int]) -> None:
        """Add the ascending distances of a look-up's closest nodes. Fewer than 8 are ignored."""
        if len(distances) < MIN_RESPONDERS:
            return
        squares = sum(i * i for i in range(1, len(distances) + 1))
        weighted = sum(i * distance for i, distance in enumerate(distances, 1))
        self._samples.pop(target, None)
        self._samples[target] = squares * (1 << ID_BITS) / max(1, weighted)
        if len(self._samples) > SAMPLES:
            del self._samples[next(iter(self._samples))]

    @property
    def nodes(self) -> int | None:
        """The estimate; None before the first look-up."""
        return round(sorted(self._samples.values())[(len(self._samples) - 1) // 2]) if self._samples else None

    def expected_distance(self, rank: int) -> int:
        """Return the distance at which the ``rank``-th closest node of an honest network is expected."""
        return rank * (1 << ID_BITS) // ((self.nodes or ASSUMED_NODES) + 1)
