"""Loss-tolerant congestion control: models the path instead of halving the window on every random loss.

    window = gain * bandwidth * minimum RTT / (1 - random loss rate)

- The gain is a factor that cycles around 1 to probe for more bandwidth, as in BBR.
- The bandwidth is the highest delivery rate of the last 10 round trips ("rounds").
- The random loss rate (``random_loss``) is estimated as the lowest loss rate of the recent rounds, because
  random loss occurs in every round and congestion loss does not.

The window also gets an allowance for ACK aggregation, because on a very short path a whole window may be
acknowledged at once.

On a slow line the allowances alone are seconds of queue, and they overflow a shallow buffer. So a round in
which every packet was queued caps the window at ``delivery rate * (minimum RTT + tolerated queue)``.

With 1 % loss, a 50 ms RTT and 1,000 messages/s, the 99th percentile of delivery times is 0.1 s, against 8.7 s
with Reno. Competing with Cubic, this controller takes half of the bandwidth if the bottleneck has a 100 ms
queue, and most of the bandwidth with a 20 ms queue (tests/proto/quic/test_congestion.py). It has not been
tested with traffic policers or very large bandwidth-delay products. In a buffer of a second, it yields to
Cubic at first and takes about a minute to regain its half.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import inf, sqrt
from typing import TYPE_CHECKING

from aioquic.quic.congestion.base import QuicCongestionControl, register_congestion_control

from kukuri_sidecar.proto.quic.min_rtt import MinRtt

if TYPE_CHECKING:
    from aioquic.quic.packet_builder import QuicSentPacket

NAME = "bwmodel"

STARTUP_GAIN = 2.9  # This gain doubles the sending rate every round during start-up, like BBR's 2/ln 2.
# Start-up ends when the bandwidth estimate grows by less than 25 % over three round trips (BBR draft section
# 4.3.1).
STARTUP_GROWTH = 1.25
STARTUP_PLATEAU_ROUNDS = 3
# This loss rate ends the start-up phase; we assume that random loss is never so high.
STARTUP_EXIT_LOSS = 0.40
# Window gain in successive rounds, as in BBR: one round probes for bandwidth, one drains the queue and six
# cruise. A cruising gain of 1.1 performed better than 1.25 or 1.5.
GAIN_CYCLE = (
    1.5,
    0.8,
    1.1,
    1.1,
    1.1,
    1.1,
    1.1,
    1.1,
)
# Loss indicates congestion if it exceeds the path's random loss rate by more than this margin.
CHANCE_LOSS_TOLERANCE = 0.02
MAX_RANDOM_LOSS = 0.5
MIN_LOSS_SAMPLE_PACKETS = 4
ROUNDS = 10  # We estimate bandwidth, random loss and ACK aggregation over this many recent round trips.
# We assume that the bottleneck queue has overflowed if a round trip loses too many packets:
#
#     allowed = (OVERRUN_FACTOR * random_loss_rate + OVERRUN_LOSS) * packets
#     overflowed = lost > allowed + OVERRUN_SIGMAS * sqrt(allowed)
#
# The last term is a margin for statistical noise. Without it, false alarms delayed small flows by seconds at
# 5 % random loss.
OVERRUN_FACTOR, OVERRUN_LOSS, OVERRUN_SIGMAS = 2.0, 0.05, 3.0
# After a queue overflow we cap the window at ``OVERRUN_CUT * window``, as in BBRv2. Each round trip then
# multiplies the cap by CEILING_GROWTH and adds one packet, so the window recovers within 20 round trips.
OVERRUN_CUT, CEILING_GROWTH = 0.7, 1.02
FLOOR_PACKETS = 16  # Minimum window without a queue, so that losses cannot stall a slow sender.
LEAST_PACKETS = 2.5  # Minimum window behind a queue. It holds two packets of the largest size.
HEADROOM_PACKETS = 4
PERSISTENT_CONGESTION_PACKETS = 4
TOLERATED_QUEUE_S = 0.15  # More than an ordinary buffer holds, so that we do not yield to Cubic there.
# Above this loss rate over about so many packets, we tolerate no queue. If the buffer overflows, that ends
# the loss. If the loss is random, it costs little, because a queue means that the line is full.
HEAVY_LOSS, HEAVY_LOSS_PACKETS = 0.07, 200
QUEUE_CAP_GROWTH = 1.125  # For each round that fills the window and sees no queue.
DRAIN_GAIN = 0.5  # As in BBRv2's ProbeRTT.
DEFAULT_RTT_S = 0.1
# The ACK delay that we assume for the peer. It equals our default ``ack_delay_s``; iroh's delay is shorter.
ACK_DELAY_S = 0.005
# The sender counts as application-limited if the window exceeds the bytes in flight by this factor.
APP_LIMITED_FILL = 1.25


class BandwidthModel(QuicCongestionControl):
    """Congestion controller of one connection, called by aioquic."""

    def __init__(self, *, max_datagram_size: int) -> None:
        super().__init__(max_datagram_size=max_datagram_size)
        self._packet = max_datagram_size
        self.large_losses = 0  # Counts the lost packets that only a probed path MTU allows.
        self.late_ack_s = 0.0  # How much longer than usual the peer has held back the ACK at hand.
        self._min_rtt = MinRtt()
        self._round_rtt_s = inf  # The lowest sample of this round.
        self._queue_cap = inf
        self._mean_loss = 0.0
        self._undrained_window = 0  # The window to return to after a drain.
        self._was_full = False  # Whether the window limited us at any time in this round.
        self._round_start = -inf
        self._acked = 0
        self._lost = 0
        self._app_limited = False
        self._bandwidths: list[float] = []  # Delivery rate of each recent round, in bytes per second.
        # For each recent round, the largest number of bytes that were acknowledged at the same instant.
        self._bursts: list[int] = []
        self._burst = self._most_at_once = 0
        self._acked_at = -inf
        self._losses: list[float] = []  # Loss rate of each recent round trip that had enough packets.
        self._cycle = 0
        self._ceiling = inf  # Cap on the window. We lower the cap when the bottleneck queue overflows.
        self._is_startup = True
        self._plateau_rounds = 0
        self._plateau_bandwidth = 0.0

    def on_packet_sent(self, *, packet: QuicSentPacket) -> None:
        """Count the packet as in flight."""
        self.bytes_in_flight += packet.sent_bytes

    def on_packets_expired(self, *, packets: Iterable[QuicSentPacket]) -> None:
        """Stop counting the packets as in flight, without treating them as lost."""
        for packet in packets:
            self.bytes_in_flight -= packet.sent_bytes

    def on_packets_lost(self, *, now: float, packets: Iterable[QuicSentPacket]) -> None:
        """Remove lost packets from the bytes in flight and add them to this round's lost bytes."""
        for packet in packets:
            self.bytes_in_flight -= packet.sent_bytes
            self._lost += packet.sent_bytes
            self.large_losses += packet.sent_bytes > self._packet

    def on_persistent_congestion(self) -> None:
        """Start over with a small window (RFC 9002 section 7.6)."""
        self.congestion_window = self._undrained_window = PERSISTENT_CONGESTION_PACKETS * self._packet
        # The samples describe a path that no longer exists, and would restore its window with the next ACK.
        self._bandwidths, self._bursts, self._losses = [], [], []
        self._round_start, self._acked, self._lost, self._most_at_once = -inf, 0, 0, 0
        self._is_startup, self._plateau_rounds, self._plateau_bandwidth = True, 0, 0.0

    def path_changed(self) -> None:
        """Forget the old path's delays, or a longer path would look like a queue."""
        if self._min_rtt.is_draining:
            self.congestion_window = self._undrained_window
        self._min_rtt, self._round_rtt_s, self._queue_cap = MinRtt(), inf, inf

    def on_rtt_measurement(self, *, now: float, rtt: float) -> None:
        """Update the minimum RTT, and shrink the window while that needs a drained queue."""
        if self.late_ack_s < rtt:
            rtt -= self.late_ack_s
        if rtt < self._round_rtt_s:
            self._round_rtt_s = rtt
        minimum = self._min_rtt
        was_draining, before_s = minimum.is_draining, minimum.value_s
        minimum.sample(rtt, now, is_window_full=self._was_full)
        if minimum.is_draining:
            if not was_draining:
                self._undrained_window = self.congestion_window
                unqueued = self.congestion_window * min(1.0, (before_s or rtt) / rtt)
                self.congestion_window = int(max(LEAST_PACKETS * self._packet, DRAIN_GAIN * unqueued))
            if self.bytes_in_flight <= self.congestion_window:
                minimum.drained(now)
        elif was_draining:
            self.congestion_window = self._undrained_window
            self._start_round(now)

    def on_packet_acked(self, *, now: float, packet: QuicSentPacket) -> None:
        """Record one acknowledged packet, and recompute the window if a round trip has passed."""
        self.on_bytes_acked(packet.sent_bytes, now)

    def on_bytes_acked(self, size: int, now: float) -> None:
        """Record ``size`` acknowledged bytes, and recompute the window if a round trip has passed."""
        # When several ACKs arrive together, check only on the first whether we are application-limited. Each
        # ACK reduces the bytes in flight, so a later check would mistake a full window for an underused one.
        if now != self._acked_at:
            self._acked_at, self._burst = now, 0
            if (self.bytes_in_flight + self._packet) * APP_LIMITED_FILL < self.congestion_window:
                self._app_limited = True
            else:
                self._was_full = True
        self.bytes_in_flight -= size
        self._acked += size
        self._burst += size
        if self._burst > self._most_at_once:
            self._most_at_once = self._burst
        if self._round_start == -inf:  # The very first ACK only starts the rate measurement.
            self._round_start, self._acked = now, 0
        elif now >= self._round_start + self.rtt_s and not self._min_rtt.is_draining:
            # Behind a long queue, a part of a round trip would show the line's rate, not our share of it.
            is_queued = self.rtt_s + TOLERATED_QUEUE_S < self._round_rtt_s < inf
            if not is_queued or now >= self._round_start + self._round_rtt_s:
                self._end_round(now)

    @property
    def rtt_s(self) -> float:
        """The RTT used to size the window: the minimum RTT plus the peer's assumed ACK delay."""
        return (self._min_rtt.value_s or DEFAULT_RTT_S) + ACK_DELAY_S

    def _end_round(self, now: float) -> None:
        sample = self._lost + self._acked
        loss = self._lost / max(1, sample)
        self._bandwidths = [*self._bandwidths, self._acked / (now - self._round_start)][-ROUNDS:]
        if sample >= MIN_LOSS_SAMPLE_PACKETS * self._packet:
            self._losses = [*self._losses, loss][-ROUNDS:]
        best = max(self._bandwidths)
        random_loss = min(self._losses, default=0.0)
        # An application-limited round underestimates the bandwidth, so it must not shrink the window or end
        # start-up. The exception is a round whose loss rate exceeds the recent minimum (``random_loss``),
        # because the extra loss indicates congestion.
        is_idle = self._app_limited and loss <= random_loss + CHANCE_LOSS_TOLERANCE

        if self._is_startup and not is_idle:
            if best < self._plateau_bandwidth * STARTUP_GROWTH:
                self._plateau_rounds += 1
            else:
                self._plateau_rounds, self._plateau_bandwidth = 0, best
            if self._plateau_rounds >= STARTUP_PLATEAU_ROUNDS or loss > STARTUP_EXIT_LOSS:
                self._is_startup = False

        if self._is_startup:
            gain = STARTUP_GAIN
        else:
            gain = GAIN_CYCLE[self._cycle % len(GAIN_CYCLE)] / (1 - min(random_loss, MAX_RANDOM_LOSS))
            self._cycle += 1
        likely = (OVERRUN_FACTOR * random_loss + OVERRUN_LOSS) * sample / self._packet
        if not self._app_limited and self._lost / self._packet > likely + OVERRUN_SIGMAS * sqrt(likely):
            self._ceiling = OVERRUN_CUT * min(self._ceiling, self.congestion_window)
        else:
            self._ceiling = CEILING_GROWTH * self._ceiling + self._packet
        self._bursts = [*self._bursts, self._most_at_once][-ROUNDS:]
        at_once = max(0, max(self._bursts) - best * ACK_DELAY_S)
        target = gain * best * self.rtt_s + at_once + HEADROOM_PACKETS * self._packet
        target = max(FLOOR_PACKETS * self._packet, min(target, self._ceiling))
        if not (is_idle and target < self.congestion_window):
            self.congestion_window = int(target)
        self._mean_loss += (loss - self._mean_loss) * min(1.0, sample / self._packet / HEAVY_LOSS_PACKETS)
        if self._was_full and self._round_rtt_s < inf:
            self._cap_queue(best)
        self.congestion_window = int(min(self.congestion_window, self._queue_cap))
        self._start_round(now)

    def _cap_queue(self, best: float) -> None:
        tolerated_s = self.rtt_s + TOLERATED_QUEUE_S
        if self._round_rtt_s > tolerated_s:
            cap = self._bandwidths[-1] * tolerated_s
            self._is_startup = False
        elif self._mean_loss > HEAVY_LOSS and self._round_rtt_s > self.rtt_s:
            cap = best * self.rtt_s
        elif self._mean_loss > HEAVY_LOSS:
            cap = self._queue_cap
        else:
            cap = QUEUE_CAP_GROWTH * self._queue_cap
        # The same addition for every flow evens out their shares.
        self._queue_cap = max(LEAST_PACKETS * self._packet, cap + self._packet)

    def _start_round(self, now: float) -> None:
        self._round_start, self._round_rtt_s = now, inf
        self._acked = self._lost = self._most_at_once = 0
        self._app_limited = self._was_full = False


def register() -> None:
    """Register the controller with aioquic as ``NAME``; repeated calls are harmless."""
    register_congestion_control(NAME, BandwidthModel)
