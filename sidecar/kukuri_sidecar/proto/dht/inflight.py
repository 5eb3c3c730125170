"""Queries in flight: matches answers to queries and detects timeouts.

After a short, adaptive timeout a query is *slow*: another node is queried as well, but a late answer still
counts. After 3 s the query is *dead*.
"""

from __future__ import annotations

import heapq
from enum import Enum, auto
from math import inf

from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.dht.line_pace import LinePace
from kukuri_sidecar.proto.dht.rtt import MAX_TIMEOUT_S, RttEstimator
from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.krpc import TID_BYTES

# A query is given up after this time; libtorrent waits 15 s, the Rust crate mainline 2 s.
DEAD_S = 3.0
SLOW_ROUND_TRIPS, DEAD_ROUND_TRIPS = 1.5, 3.0  # Ours: on a slow line, neither timeout comes sooner.
# Hard limit on the number of unanswered queries. With the default rate limit it is never reached.
MAX_TRANSACTIONS = 512


class Fate(Enum):
    """Which timeout a query has passed: SLOW (a late answer still counts) or DEAD (given up)."""

    SLOW = auto()
    DEAD = auto()


class Transaction:
    """A query in flight."""

    __slots__ = ("expected", "is_open", "is_slow", "purpose", "sent_at", "tid", "to")

    def __init__(
        self, tid: bytes, to: SocketAddr, expected: NodeInfo | None, purpose: object, now: float
    ) -> None:
        self.tid = tid
        self.to = to
        self.expected = expected
        """The node that should answer; None if only the address is known."""
        self.purpose = purpose
        """Opaque tag by which the caller recognises what the query was sent for."""
        self.sent_at = now
        self.is_slow = False
        self.is_open = True


class InFlight:
    """Tracks the queries that we have sent and that still await a response."""

    __slots__ = ("_active", "_due", "_open", "_rng", "_serial", "pace", "rtt")

    def __init__(self, rng: Rng) -> None:
        self._rng = rng
        self._open: dict[bytes, Transaction] = {}
        self._due: list[tuple[float, int, Transaction]] = []
        self._serial = 0
        self._active = 0
        self.rtt = RttEstimator()
        self.pace = LinePace()

    def __len__(self) -> int:
        return len(self._open)

    @property
    def active(self) -> int:
        """Number of unanswered queries that are not yet overdue, judging by the estimated RTT."""
        return self._active

    def open(self, to: SocketAddr, expected: NodeInfo | None, purpose: object, now: float) -> Transaction:
        """Start a query to ``to`` with a random transaction id.

        The caller must not open more than ``MAX_TRANSACTIONS``.
        """
        while (tid := self._rng.getrandbits(8 * TID_BYTES).to_bytes(TID_BYTES, "big")) in self._open:
            pass
        transaction = self._open[tid] = Transaction(tid, to, expected, purpose, now)
        self._active += 1
        self._set(transaction, now + self._slow_after_s())
        return transaction

    def take(self, tid: bytes, sender: SocketAddr, now: float) -> Transaction | None:
        """Remove and return the query sent to ``sender`` with transaction id ``tid``; None if unknown."""
        transaction = self._open.get(tid)
        if transaction is None or transaction.to != sender:
            return None
        self._close(transaction)
        self.rtt.observe(now - transaction.sent_at)
        self.pace.answered(transaction.sent_at, now)
        return transaction

    def deadline(self) -> float:
        """Return the time of the next query timeout, or ``inf`` if no query is pending."""
        due = self._due
        while due and not due[0][2].is_open:
            heapq.heappop(due)
        return due[0][0] if due else inf

    def expire(self, now: float) -> list[tuple[Transaction, Fate]]:
        """Return each query whose timeout has passed, with the kind of timeout.

        After its first timeout (SLOW) a query stays pending. After the second (DEAD) it is removed.
        """
        found = []
        while self.deadline() <= now:
            transaction = heapq.heappop(self._due)[2]
            if transaction.is_slow:
                self._close(transaction)
                found.append((transaction, Fate.DEAD))
            else:
                transaction.is_slow = True
                self._active -= 1
                dead_s = patience_s(DEAD_S, self.rtt.smoothed_s, DEAD_ROUND_TRIPS)
                self._set(transaction, max(now, transaction.sent_at + dead_s))
                found.append((transaction, Fate.SLOW))
        return found

    def stretch(self, lag_s: float, grace_s: float) -> None:
        """Extend all timeouts after our process was suspended for ``lag_s``.

        A further ``grace_s`` is added, to leave time to read the responses waiting in the socket buffer.
        """
        for transaction in self._open.values():
            transaction.sent_at += lag_s
        self._due = [(at + lag_s + grace_s, serial, transaction) for at, serial, transaction in self._due]

    def _slow_after_s(self) -> float:
        line_s = patience_s(0.0, self.pace.least_rtt_s, SLOW_ROUND_TRIPS)
        return line_s if line_s > MAX_TIMEOUT_S else self.rtt.timeout_s

    def _set(self, transaction: Transaction, at: float) -> None:
        self._serial += 1
        heapq.heappush(self._due, (at, self._serial, transaction))

    def _close(self, transaction: Transaction) -> None:
        transaction.is_open = False
        self._active -= not transaction.is_slow
        del self._open[transaction.tid]
        if not self._open:
            self._open.clear()  # an empty dict keeps its grown hash table until it is cleared
            self._due.clear()
