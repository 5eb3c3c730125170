"""Counts what a server refuses, and tells its operator why."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from math import inf

import anyio

TOLD_S = 3_600.0  # Callers keep asking, and must not fill the log.

Figures = Mapping[str, float | Mapping[str, int]]
"""A server's metrics by their names in ``status.HELP``. A mapping has one count for each reason."""

_log = logging.getLogger(__name__)


class Refusals:
    """``advice`` says for each reason what it means, and what the operator can do."""

    def __init__(self, advice: Mapping[str, str]) -> None:
        # Prometheus sees the first refusal as an increase only if the count was 0 before.
        self.counts = dict.fromkeys(advice, 0)
        self._advice = advice
        self._told_at: dict[str, float] = {}

    def add(self, reason: str, detail: str = "") -> bool:
        """Count a refusal, and log it at most hourly. Return False, as the caller's answer."""
        self.counts[reason] += 1
        if (now := anyio.current_time()) >= self._told_at.get(reason, -inf) + TOLD_S:
            self._told_at[reason] = now
            advice, count = self._advice[reason], self.counts[reason]
            _log.warning("refused (%s, %d so far): %s%s", reason, count, advice, detail and f": {detail}")
        return False
