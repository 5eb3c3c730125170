"""Counters for queries to servers: totals, and the consecutive failures of each server."""

from __future__ import annotations

from kukuri_sidecar.bounded_map import BoundedMap

# Failures are tracked for this many recently queried servers; a typical configuration has only a few.
MAX_SERVERS = 32


class Tally:
    """Cumulative counts of queries by outcome. Cancelled queries are neither ``ok`` nor ``failed``."""

    __slots__ = ("failed", "failing", "is_waiting", "last_error", "last_reason", "ok", "ok_at", "queries")

    def __init__(self) -> None:
        self.queries = 0
        self.ok = 0
        self.failed = 0
        self.is_waiting = False  # True if no query has had an outcome since the last one was sent.
        self.ok_at: float | None = None  # Time of the last answer, in monotonic seconds.
        self.last_error: str | None = None  # The error kind of the last failed query.
        self.last_reason = ""  # Its cause in words, if known.
        # Number of consecutive failures of each server.
        self.failing: BoundedMap[str, int] = BoundedMap(MAX_SERVERS)

    def asked(self) -> None:
        """Count a query that is being sent."""
        self.queries += 1
        self.is_waiting = True

    def answered(self, server: str, now: float) -> None:
        """Count an answer, even if it says that nothing was found."""
        self.ok += 1
        self.ok_at = now
        self._note(server, 0)

    def missed(self, server: str, error: str, reason: str = "") -> None:
        """Count a query that ``server`` refused or never answered. ``error`` names the kind of failure."""
        self.failed += 1
        self.last_error, self.last_reason = error, reason
        self._note(server, self.failing.get(server, 0) + 1)

    def forget(self) -> None:
        """Clear the per-server failure counts, after a change of servers or network. The totals stay."""
        self.failing.clear()
        self.is_waiting = False

    def _note(self, server: str, failures: int) -> None:
        self.is_waiting = False
        self.failing.renew(server, failures)
