"""Limits unacknowledged bytes to one peer, which keeps queues short so that urgent messages arrive soon.

One write at a time is timed until it is acknowledged. If two in a row take much longer than the path's
minimum delay, there is a standing queue (as in CoDel), in our stack or in a router. The limit then becomes a
little more than the bandwidth-delay product.

To find out whether the path itself became slower, the window drains and then times a single write. Otherwise
a queue filled by other senders would keep shrinking our limit.
"""

from __future__ import annotations

from math import inf

# A delay that exceeds the path's minimum by more than this indicates a standing queue; otherwise the window
# grows.
STANDING_S = 0.15
# Writing stops when an acknowledgement is overdue by this much, which is more than a retransmission takes.
LATE_S = 0.3
SLACK_S = 0.1  # The window allows this much queueing delay, so that the path is never idle.
FLOOR_BYTES = 2_400  # The smallest window is two packets, like the minimum congestion window of RFC 9002.
# A window above this size becomes unlimited, as ``gossip_link.MAX_BACKLOG_BYTES`` is stricter anyway.
CEILING_BYTES = 1 << 20
GROWTH = 1.25
# While the window is unlimited, we wait this long between delay measurements, to avoid timing every write.
PAUSE_S = 0.03
LEAST_S = 0.001  # Delay samples are at least this long, however large an ACK delay the peer reports.
TRUST_S = 5.0  # The path's minimum delay is measured anew if no write has been that fast for this long.


class SendWindow:
    """Computes ``limit``, the unacknowledged bytes allowed to one peer (``inf`` without a standing queue).

    One write is timed at a time. After a write, call ``wrote`` if ``now >= watch_at``, and ``acknowledged``
    once that write is acknowledged. Before a write, call ``hold`` if ``now >= late_at``.
    """

    __slots__ = (
        "_at",
        "_before_s",
        "_is_alone",
        "_own_at",
        "_own_s",
        "_rate",
        "_size",
        "_usual",
        "late_at",
        "limit",
        "watch_at",
    )

    def __init__(self) -> None:
        self.limit: float = inf
        self.late_at = inf
        self.watch_at = -inf  # The first write after this time is timed until its acknowledgement.
        # While ``hold`` has closed the window, this keeps the previous limit so that it can be restored.
        self._usual: float | None = None
        self._own_s = inf  # The path's minimum delay: the shortest time from a write to its acknowledgement.
        self._own_at = -inf
        self._before_s = 0.0  # How long the previous timed write took to be acknowledged.
        self._rate = 0.0  # Delivery rate in bytes/s, measured when the path was last congested.
        self._at = 0.0
        self._size = 0
        self._is_alone = False

    def wrote(self, size: int, before: int, now: float) -> None:
        """Start timing a write of ``size`` bytes; ``before`` is the unacknowledged bytes ahead of it."""
        self._at, self._size, self._is_alone = now, size + before, not before
        self.late_at = now + self._own_s + LATE_S
        self.watch_at = inf

    def hold(self) -> None:
        """Close the window until the overdue write is acknowledged.

        The path may have become slow, in which case further writes would quickly fill its queue.
        """
        self._usual, self.limit, self.late_at = self.limit, 0, inf

    def forget(self) -> None:
        """Stop timing a write that will never be acknowledged; the next write is timed instead."""
        if self._usual is not None:
            self.limit, self._usual = self._usual, None
        self.late_at, self.watch_at = inf, -inf

    def acknowledged(self, now: float) -> None:
        """Handle the acknowledgement of the timed write: resize the window according to its delay."""
        self.late_at = inf
        self.watch_at = now + PAUSE_S if self.limit == inf else now
        took_s = max(now - self._at, LEAST_S)
        # Reopen the window if ``hold`` closed it: one late acknowledgement may only mean a lost packet.
        if self._usual is not None:
            self._rate = self._size / took_s
            self.limit, self._usual = min(self._usual, self._fitting()), None
        is_proof = self._is_alone and self.limit == 0
        if took_s <= self._own_s or is_proof:
            self._own_s, self._own_at = took_s, now
        least_s, self._before_s = min(took_s, self._before_s), took_s
        if least_s > self._own_s + STANDING_S:
            self._rate = self._size / took_s
            # If the path's minimum delay is outdated, drain the queue with a limit of 0, so that the next
            # write measures that delay again.
            self.limit = 0 if now >= self._own_at + TRUST_S else self._fitting()
        elif is_proof:
            self.limit = self._fitting()
        elif self.limit:
            self.limit *= GROWTH
            if self.limit > CEILING_BYTES:
                self.limit = inf

    def _fitting(self) -> float:
        return max(FLOOR_BYTES, self._rate * (self._own_s + SLACK_S))
