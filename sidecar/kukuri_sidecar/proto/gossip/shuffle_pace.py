"""Skips most of a topic's Shuffles while they bring nothing new."""

from __future__ import annotations

from math import inf

from kukuri_sidecar.proto.gossip.config import MembershipConfig
from kukuri_sidecar.wire.ids import EndpointId


class ShufflePace:
    """News is a change of our neighbors or addresses, or knowing more members than at any time since then.

    Members are counted, so an absent one whom we drop and hear of again is no news.
    """

    __slots__ = ("_config", "_most_known", "_news_at", "_shuffled_at", "_situation")

    def __init__(self, config: MembershipConfig) -> None:
        self._config = config
        self._situation: tuple[tuple[EndpointId, ...], bytes | None] = ((), None)
        self._most_known = 0
        self._news_at = self._shuffled_at = -inf

    def take(self, neighbors: tuple[EndpointId, ...], own_data: bytes | None, known: int, now: float) -> bool:
        """Return whether to send the Shuffle that is due. ``known`` counts the members beside neighbors."""
        if (neighbors, own_data) != self._situation or known > self._most_known:
            self._situation, self._most_known, self._news_at = (neighbors, own_data), known, now
        is_calm = now >= self._news_at + self._config.calm_after_s
        if neighbors and is_calm and now < self._shuffled_at + self._config.calm_shuffle_interval_s:
            return False
        self._shuffled_at = now
        return True
