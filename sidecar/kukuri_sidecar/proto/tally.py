"""Counters for queries to servers: totals, and the consecutive failures of each server."""

from __future__ import annotations

MAX_SERVERS = 32  # our limit; a configuration has a few servers, and the latest queried ones are kept


class Tally:
    """Counters that only grow. Cancelled queries are neither ``ok`` nor ``failed``."""

    __slots__ = ("failed", "failing", "last_error", "ok", "ok_at", "queries")

    def __init__(self) -> None:
        self.queries = 0
        self.ok = 0
        self.failed = 0
        self.ok_at: float | None = None  # monotonic seconds
        self.last_error: str | None = None  # an error kind
        self.failing: dict[str, int] = {}  # server -> failures since its last answer

    def asked(self) -> None:
        """Count a query that is being sent."""
        self.queries += 1

    def answered(self, server: str, now: float) -> None:
        """Count an answer, even if it says that nothing was found."""
        self.ok += 1
        self.ok_at = now
        self._note(server, 0)

    def missed(self, server: str, error: str) -> None:
        """Count a failure: the server was unreachable, refused or did not answer. ``error`` is its kind."""
        self.failed += 1
        self.last_error = error
        self._note(server, self.failing.get(server, 0) + 1)

    def forget(self) -> None:
        """Forget the servers, because other ones are used from now on. The totals stay."""
        self.failing.clear()

    def _note(self, server: str, failures: int) -> None:
        self.failing.pop(server, None)
        self.failing[server] = failures
        if len(self.failing) > MAX_SERVERS:
            del self.failing[next(iter(self.failing))]
