"""A packet pacer that fixes two problems of aioquic's pacer.

1. aioquic limits a burst to 16 packets. Our send loop runs once every 1 to 5 ms, so that limit caps
   throughput at 6,000 packets/s with the CPU half idle. Our pacer allows larger bursts.
2. aioquic paces by the smoothed RTT, which stays inflated long after a slow handshake. Our pacer uses the
   minimum RTT plus the peer's ACK delay, if that sum is smaller. It never exceeds the model's pace.
"""

from __future__ import annotations

from math import ceil

from aioquic.quic.congestion.base import QuicCongestionControl

from kukuri_sidecar.proto.quic.congestion import BandwidthModel

# Pace slightly faster than one window per RTT, so that the window can be fully used (RFC 9002 section 7.7).
RATE_GAIN = 1.25
# A burst may contain this many seconds' worth of packets. Under load we send packets in batches, 5 ms apart,
# so this value covers two batches.
BURST_S = 0.010
# A sender that wakes late may catch up on this much. Otherwise a busy CPU would look like a slower line.
LATE_S = 0.05
TIMER_S = 0.001  # The event loop's timers are no finer.
UNPACED = 1 << 20  # A packet allowance so large that only the congestion window limits sending.
MIN_PACKET_S, MAX_PACKET_S = 1e-6, 1.0  # Bounds on the interval between packets, the same as in aioquic.


class Pacer:
    """Token bucket that replaces aioquic's pacer and can grant many packets at once.

    Tokens are measured in seconds: the bucket fills as time passes, and each packet costs ``packet_time``.
    """

    def __init__(self, control: QuicCongestionControl, *, max_datagram_size: int) -> None:
        self.max_datagram_size = max_datagram_size
        # Seconds between packets at the current pacing rate; None until the first RTT sample.
        self.packet_time: float | None = None
        self.bucket_time = self.bucket_max = self._filled_at = 0.0
        self._is_awaited = False
        self._model = control if isinstance(control, BandwidthModel) else None

    def update_rate(self, congestion_window: int, smoothed_rtt: float) -> None:
        """Recompute the pacing rate from the congestion window; called after every ACK and loss."""
        if self._model is not None:
            smoothed_rtt = min(smoothed_rtt, self._model.rtt_s)
        rate = RATE_GAIN * congestion_window / max(smoothed_rtt, MIN_PACKET_S)
        if self._model is not None:
            rate = min(rate, self._model.pace_bytes_per_s, self._model.live_pace_bytes_per_s)
        size = self.max_datagram_size
        self.packet_time = min(max(size / rate, MIN_PACKET_S), MAX_PACKET_S)
        # This is aioquic's formula for the burst size.
        burst = max(2 * size, min(congestion_window // 4, 16 * size))
        self.bucket_max = max(burst / rate, BURST_S)
        self.bucket_time = min(self.bucket_time, self.bucket_max)

    def packets_now(self, now: float) -> int:
        """Return how many packets may be sent at once."""
        if self.packet_time is None:  # There is no pacing until the first RTT sample.
            return UNPACED
        if now > self._filled_at:
            most_s = self.bucket_max + LATE_S * self._is_awaited
            self.bucket_time = min(most_s, self.bucket_time + (now - self._filled_at))
            self._filled_at, self._is_awaited = now, False
        return max(0, ceil(self.bucket_time / self.packet_time))

    def spend(self, packets: float) -> None:
        """Account for what was sent, in full packets. The last of them may leave a debt."""
        if self.packet_time is not None:
            self.bucket_time -= packets * self.packet_time

    def next_send_time(self, now: float) -> float | None:
        """Return when the next packet may be sent; None means at once."""
        self._is_awaited = not self.packets_now(now)
        return now - self.bucket_time + TIMER_S if self._is_awaited else None

    def update_after_send(self, now: float) -> None:
        """Account for one packet that aioquic sent. It leaves no debt, as most of those are small."""
        if self.packets_now(now):
            self.spend(1)
            self.bucket_time = max(0.0, self.bucket_time)
