"""Sends a put or an announce to the nodes that a look-up has found.

An unanswered write gets up to two retries, because each lost write costs a replica. A lost look-up query
matters less, because we can ask another node.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from math import inf

from kukuri_sidecar.proto.dht.events import WriteReport
from kukuri_sidecar.proto.dht.lookup import Candidate
from kukuri_sidecar.wire import krpc
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.krpc import ErrorCode

MAX_SENDS = 3


class WriteVerdict(Enum):
    """Outcome of a put or an announce at one node."""

    STORED = auto()
    CONFLICT = auto()
    NOT_MOST_RECENT = auto()
    REFUSED = auto()
    UNANSWERED = auto()


class Write:
    """State of a put or an announce that is sent to one node."""

    __slots__ = ("args", "candidate", "is_due", "open", "sends", "verdict")

    def __init__(self, candidate: Candidate, args: krpc.Args) -> None:
        self.candidate = candidate
        self.args = args
        self.is_due = True
        """Whether the write waits to be sent or retransmitted."""
        self.sends = 0
        self.open = 0
        """Number of transmissions of this write that still await a response."""
        self.verdict: WriteVerdict | None = None


class WriteRound:
    """The puts or announces that one look-up sends to the closest nodes.

    Call ``advance`` after each response or timeout, and at the time ``wake_at``, until ``is_done`` is True.
    """

    __slots__ = ("_writes", "wake_at")

    def __init__(self) -> None:
        self._writes: list[Write] = []
        self.wake_at = inf
        """Earliest time at which a write delayed by the rate limits may be sent."""

    def __len__(self) -> int:
        return len(self._writes)

    def __contains__(self, candidate: Candidate) -> bool:
        return any(write.candidate is candidate for write in self._writes)

    def add(self, candidate: Candidate, args: krpc.Args) -> None:
        """Queue the put or announce query ``args`` for the node ``candidate``."""
        self._writes.append(Write(candidate, args))

    @property
    def is_done(self) -> bool:
        """Whether each node has answered or timed out."""
        return all(write.verdict is not None for write in self._writes)

    def advance(self, claim: Callable[[str], float], now: float) -> list[Write]:
        """Return the writes that the caller must send now.

        ``claim(host)`` tries to take one token from the rate limiter for ``host``. It returns ``now`` on
        success, and otherwise the time at which to try again.
        """
        chosen = []
        self.wake_at = inf
        for write in self._writes:
            if not write.is_due:
                continue
            if (at := claim(write.candidate.addr.host)) > now:
                self.wake_at = min(self.wake_at, at)
                continue
            write.is_due = False
            write.sends += 1
            write.open += 1
            chosen.append(write)
        return chosen

    def stored(self, write: Write) -> None:
        """Record that the node accepted the write."""
        write.open -= 1
        write.verdict = WriteVerdict.STORED
        write.is_due = False

    def refused(self, write: Write, code: int) -> None:
        """Record that the node answered the write with the KRPC error ``code``."""
        args, candidate = write.args, write.candidate
        same_seq = isinstance(args, krpc.PutMutableQuery) and candidate.item_seq == args.item.seq
        write.open -= 1
        write.is_due = False
        if write.verdict is WriteVerdict.STORED:
            return  # Ignore the error: the node has accepted another transmission of this write.
        if code == ErrorCode.SEQ_TOO_OLD and candidate.keeps_ours:
            # The node already has our item. The bittorrent-dht library rejects a repeated put as too old.
            write.verdict = WriteVerdict.STORED
        elif code == ErrorCode.CAS_MISMATCH or (code == ErrorCode.SEQ_TOO_OLD and same_seq):
            write.verdict = WriteVerdict.CONFLICT
        elif code == ErrorCode.SEQ_TOO_OLD:
            write.verdict = WriteVerdict.NOT_MOST_RECENT
        else:
            write.verdict = WriteVerdict.REFUSED

    def slowed(self, write: Write) -> None:
        """Schedule the retransmission of an unanswered write, unless it was sent ``MAX_SENDS`` times."""
        write.is_due = write.verdict is None and write.sends < MAX_SENDS

    def died(self, write: Write) -> None:
        """Record a timeout. Mark the write as unanswered if all its transmissions have timed out."""
        write.open -= 1
        if write.verdict is None and not write.open and not write.is_due:
            write.verdict = WriteVerdict.UNANSWERED

    def report(self) -> WriteReport:
        """Return the number of writes with each outcome."""
        verdicts = [write.verdict for write in self._writes]
        return WriteReport(
            stored=verdicts.count(WriteVerdict.STORED),
            conflicts=verdicts.count(WriteVerdict.CONFLICT),
            not_most_recent=verdicts.count(WriteVerdict.NOT_MOST_RECENT),
            refused=verdicts.count(WriteVerdict.REFUSED),
            unanswered=verdicts.count(WriteVerdict.UNANSWERED) + verdicts.count(None),
        )

    def keepers(self) -> tuple[NodeInfo, ...]:
        """Return the nodes that stored the item or the announcement."""
        return tuple(
            write.candidate.info
            for write in self._writes
            if write.verdict is WriteVerdict.STORED and write.candidate.info is not None
        )
