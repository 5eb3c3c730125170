"""Pacing: spreads a congestion window over a round trip, with bursts large enough for our timers.

aioquic spreads a window over exactly one round trip and allows bursts of a quarter of it, 16 packets at most.
Our timers fire once per millisecond at best (``MIN_TIMER_S`` in connection.py), and batched sends every 5 ms
(send_batcher.py). So on a fast path the bursts were the limit: 6,000 packets/s on a half idle CPU. Also, the
smoothed round-trip time stays too high for long after the handshake, which may take ten times as long as any
later round trip.
"""

from __future__ import annotations

from math import ceil

from aioquic.quic.congestion.base import QuicCongestionControl

from kukuri_sidecar.proto.quic.congestion import BandwidthModel

RATE_GAIN = 1.25  # RFC 9002 section 7.7: slightly faster than the window, so that the window stays the limit
BURST_S = 0.010  # two intervals of batched sends; one burst may lengthen a bottleneck's queue by this much
UNPACED = 1 << 20  # A packet allowance so large that only the congestion window limits sending.
MIN_PACKET_S, MAX_PACKET_S = 1e-6, 1.0  # aioquic's own limits


class Pacer:
    """Token bucket of sending time. Has aioquic's interface, and also answers for a whole flight at once."""

    def __init__(self, control: QuicCongestionControl, *, max_datagram_size: int) -> None:
        self.max_datagram_size = max_datagram_size
        self.packet_time: float | None = None  # sending time that one packet costs
        self.bucket_time = self.bucket_max = self._filled_at = 0.0
        self._model = control if isinstance(control, BandwidthModel) else None

    def update_rate(self, congestion_window: int, smoothed_rtt: float) -> None:
        """Adapt the rate to the window; called for every acknowledgement and loss."""
        if self._model is not None:
            smoothed_rtt = min(smoothed_rtt, self._model.rtt_s)
        rate = RATE_GAIN * congestion_window / max(smoothed_rtt, MIN_PACKET_S)
        size = self.max_datagram_size
        self.packet_time = min(max(size / rate, MIN_PACKET_S), MAX_PACKET_S)
        # This is aioquic's formula for the burst size.
        burst = max(2 * size, min(congestion_window // 4, 16 * size))
        self.bucket_max = max(burst / rate, BURST_S)
        self.bucket_time = min(self.bucket_time, self.bucket_max)

    def packets_now(self, now: float) -> int:
        """Return how many packets may be sent at once."""
        if self.packet_time is None:  # before the first RTT sample
            return UNPACED
        if now > self._filled_at:
            self.bucket_time = min(self.bucket_max, self.bucket_time + (now - self._filled_at))
            self._filled_at = now
        return ceil(self.bucket_time / self.packet_time)

    def spend(self, packets: int) -> None:
        """Account for packets that were sent."""
        if self.packet_time is not None:
            self.bucket_time = max(0.0, self.bucket_time - packets * self.packet_time)

    def next_send_time(self, now: float) -> float | None:
        """Return when the next packet may be sent; None means at once."""
        return None if self.packet_time is None or self.packets_now(now) else now + self.packet_time

    def update_after_send(self, now: float) -> None:
        """Account for one packet that aioquic sent."""
        if self.packets_now(now):
            self.spend(1)
