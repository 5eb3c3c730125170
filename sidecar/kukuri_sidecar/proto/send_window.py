"""Limit on unacknowledged bytes to one peer, which keeps the queue short so that urgent messages arrive soon.

One write at a time is measured until it is acknowledged. If two in a row took much longer than the minimum of
this path, there is a standing queue, in our stack or in a router (as in CoDel). The limit then becomes a
little more than the bandwidth-delay product. To find out whether the path itself became slower, the window
lets everything be acknowledged and then measures a single write. Without that, a queue filled by other
senders would shrink our limit more and more.
"""

from __future__ import annotations

from math import inf

STANDING_S = 0.15  # a longer delay above the path's minimum is a standing queue; below it the limit grows
LATE_S = 0.3  # delay above the path's minimum after which writing stops; longer than a retransmission
SLACK_S = 0.1  # queueing delay that the limit allows, so that the path is never idle
FLOOR_BYTES = 2_400  # two packets, the minimum congestion window of RFC 9002
CEILING_BYTES = 1 << 20  # above it the limit has no effect, see MAX_BACKLOG_BYTES in gossip_link
GROWTH = 1.25
PAUSE_S = 0.03  # minimum time between measurements, so that most writes are not measured
LEAST_S = 0.001  # lower bound of a measured time, whatever ACK delay the peer reports
TRUST_S = 5.0  # the path's minimum delay is measured again if no write reaches it for this long


class SendWindow:
    """The limit for one peer, in bytes: ``limit`` is ``inf`` while there is no standing queue.

    The driver measures one write at a time. It calls ``wrote`` for a write when ``now >= watch_at``, then
    ``acknowledged``; and it calls ``hold`` when it is about to write and ``now >= late_at``.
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
        self.watch_at = -inf  # when the next write should be measured
        self._usual: float | None = None  # the previous limit, while ``hold`` is in force
        self._own_s = inf  # the shortest time of a write: the path's minimum
        self._own_at = -inf
        self._before_s = 0.0  # the time of the previous measured write
        self._rate = 0.0  # bytes/s while there was a standing queue
        self._at = 0.0
        self._size = 0
        self._is_alone = False

    def wrote(self, size: int, before: int, now: float) -> None:
        """Measure a write of ``size`` bytes, which follows ``before`` unacknowledged bytes."""
        self._at, self._size, self._is_alone = now, size + before, not before
        self.late_at = now + self._own_s + LATE_S
        self.watch_at = inf

    def hold(self) -> None:
        """Stop writing until the measured write is acknowledged.

        It is late, so the link may have become slow, and then its queue would fill at once.
        """
        self._usual, self.limit, self.late_at = self.limit, 0, inf

    def forget(self) -> None:
        """Give up the measured write, which will never be acknowledged, and measure the next one."""
        if self._usual is not None:
            self.limit, self._usual = self._usual, None
        self.late_at, self.watch_at = inf, -inf

    def acknowledged(self, now: float) -> None:
        """Update the limit: the measured write was acknowledged."""
        self.late_at = inf
        self.watch_at = now + PAUSE_S if self.limit == inf else now
        took_s = max(now - self._at, LEAST_S)
        # Undo ``hold``: one late write may only mean a lost packet.
        if self._usual is not None:
            self._rate = self._size / took_s
            self.limit, self._usual = min(self._usual, self._fitting()), None
        is_proof = self._is_alone and self.limit == 0
        if took_s <= self._own_s or is_proof:
            self._own_s, self._own_at = took_s, now
        least_s, self._before_s = min(took_s, self._before_s), took_s
        if least_s > self._own_s + STANDING_S:
            self._rate = self._size / took_s
            # With a limit of 0, everything is acknowledged first; then a single write shows the path's
            # minimum.
            self.limit = 0 if now >= self._own_at + TRUST_S else self._fitting()
        elif is_proof:
            self.limit = self._fitting()
        elif self.limit:
            self.limit *= GROWTH
            if self.limit > CEILING_BYTES:
                self.limit = inf

    def _fitting(self) -> float:
        return max(FLOOR_BYTES, self._rate * (self._own_s + SLACK_S))
