"""Limits unacknowledged bytes to one peer, which keeps queues short so that urgent messages arrive soon.

We sample the RTT by measuring how long written data takes to be acknowledged. Two consecutive samples far
above the minimum RTT indicate a standing queue (as in CoDel), locally or in a router. The limit then drops to
slightly more than the bandwidth-delay product.

A write is also late if it needs a repair, or if other senders fill the queue. Sending less helps with
neither, so the caller lets through whatever QUIC's congestion control could send at once.
"""

from __future__ import annotations

from math import inf

# Queueing delay above this threshold indicates a standing queue. Below the threshold, the send window grows.
STANDING_S = 0.15
# Writing pauses when an acknowledgement is overdue by this much. The margin allows for one retransmission.
LATE_S = 0.3
# Under congestion, the send window is delivery rate * (minimum RTT + SLACK_S). The slack keeps the path busy.
SLACK_S = 0.1
FLOOR_BYTES = 2_400  # The smallest window is two packets, like the minimum congestion window of RFC 9002.
# Above this size, the send window becomes unlimited. That is safe, because the gossip layer has its own,
# stricter cap on unacknowledged bytes.
CEILING_BYTES = 1 << 20
GROWTH = 1.25
# On an uncongested path, we wait this long between RTT samples, to avoid timing every write.
PAUSE_S = 0.03
# RTT samples are clamped to this minimum, because subtracting the peer's reported ACK delay can make them
# negative.
LEAST_S = 0.001


class SendWindow:
    """A delay-based limit on the unacknowledged bytes sent to one peer.

    ``limit`` is ``inf`` until the path shows congestion. The class measures the RTT of one write at a time,
    with the caller's help:

    1. On the first write after the time ``watch_at``, call ``wrote()`` to start the measurement.
    2. If no ACK has arrived by the time ``late_at``, call ``hold()`` to pause sending.
    3. When the ACK arrives, call ``acknowledged()`` to update ``limit``.
    """

    __slots__ = (
        "_at",
        "_before_s",
        "_min_rtt_s",
        "_rate",
        "_saved_limit",
        "_size",
        "late_at",
        "limit",
        "watch_at",
    )

    def __init__(self) -> None:
        self.limit: float = inf
        self.late_at = inf
        self.watch_at = -inf  # The next round-trip measurement starts with the first write after this time.
        # When an ACK is overdue, we pause sending by setting ``limit`` to 0, and save the old limit here.
        # None at all other times.
        self._saved_limit: float | None = None
        self._min_rtt_s = inf  # The smallest RTT sample, including the time that data waits in local buffers.
        self._before_s = 0.0  # The previous round-trip sample, from a write to its acknowledgement.
        self._rate = 0.0  # Delivery rate in bytes/s, measured when the path was last congested.
        self._at = 0.0
        self._size = 0

    def wrote(self, size: int, before: int, now: float) -> None:
        """Start measuring the round-trip time of a write of ``size`` bytes.

        ``before`` is the number of bytes that were already unacknowledged.
        """
        self._at, self._size = now, size + before
        self.late_at = now + self._min_rtt_s + LATE_S
        self.watch_at = inf

    def hold(self) -> None:
        """Pause writing until the overdue acknowledgement arrives.

        The path may have become slow, in which case further writes would quickly fill its queue.
        """
        self._saved_limit, self.limit, self.late_at = self.limit, 0, inf

    def forget(self) -> None:
        """Cancel the current RTT measurement. Call this if the awaited ACK can no longer arrive."""
        if self._saved_limit is not None:
            self.limit, self._saved_limit = self._saved_limit, None
        self.late_at, self.watch_at = inf, -inf

    def acknowledged(self, now: float) -> None:
        """Finish the current round-trip measurement and resize the send window accordingly."""
        self.late_at = inf
        self.watch_at = now + PAUSE_S if self.limit == inf else now
        took_s = max(now - self._at, LEAST_S)
        # If we paused sending because this ACK was overdue, resume now: the cause may have been just one lost
        # packet. Cap the limit according to the measured delivery rate.
        if self._saved_limit is not None:
            self._rate = self._size / took_s
            self.limit, self._saved_limit = min(self._saved_limit, self._fitting()), None
        self._min_rtt_s = min(self._min_rtt_s, took_s)
        least_s, self._before_s = min(took_s, self._before_s), took_s
        if least_s > self._min_rtt_s + STANDING_S:
            self._rate = self._size / took_s
            self.limit = self._fitting()
        else:
            self.limit *= GROWTH
            if self.limit > CEILING_BYTES:
                self.limit = inf

    def _fitting(self) -> float:
        return max(FLOOR_BYTES, self._rate * (self._min_rtt_s + SLACK_S))
