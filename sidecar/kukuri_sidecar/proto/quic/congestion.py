"""Loss-tolerant congestion control: models the path instead of halving the window on every random loss.

    window = gain / (1 - chance loss) * (largest delivery rate of the last 10 rounds) * (smallest RTT)

A round lasts one smallest RTT. *Chance loss* is the path's random loss, estimated as the lowest loss of the
last rounds: random loss occurs in every round, while a queue that we overfill empties in the drain round of
each cycle. Bytes that one wake-up acknowledges beyond our ACK delay are added: on a path shorter than the
resolution of timers, whole windows are acknowledged at once. With 1 % loss at 50 ms and 1,000 messages/s the
99th percentile of delivery times falls from 8.7 s (Reno) to 0.1 s. Only our sending is affected. Against
Cubic it takes half of a bottleneck with a 100 ms queue and most of one with 20 ms
(tests/proto/quic/test_congestion.py). Not tested: policers, very large bandwidth-delay products.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import inf, sqrt
from typing import TYPE_CHECKING

from aioquic.quic.congestion.base import QuicCongestionControl, register_congestion_control

if TYPE_CHECKING:
    from aioquic.quic.packet_builder import QuicSentPacket

NAME = "bwmodel"

STARTUP_GAIN = 2.9  # as BBR's 2/ln 2: doubles the rate per round
STARTUP_GROWTH = 1.25  # a round with less growth is a plateau; three end the start-up (BBR draft 4.3.1)
STARTUP_PLATEAU_ROUNDS = 3
# This loss rate ends the start-up phase; we assume that random loss is never so high.
STARTUP_EXIT_LOSS = 0.40
GAIN_CYCLE = (
    1.5,
    0.8,
    1.1,
    1.1,
    1.1,
    1.1,
    1.1,
    1.1,
)  # probe, drain, cruise; 1.1 did better than 1.25 and 1.5 for cruising
CHANCE_LOSS_TOLERANCE = 0.02  # a round that loses this much more than the chance loss has congested the path
MAX_CHANCE_LOSS = 0.5
MIN_LOSS_SAMPLE_PACKETS = 4
ROUNDS = 10  # how many rounds the maxima and minima cover
# A round has overflowed a shallow queue if its loss exceeds the random loss by these margins and is
# statistically significant. Without the significance test, small flows on a path with 5 % loss were delayed
# by seconds. The window is then cut as in BBRv2, and recovers in about thirty rounds.
OVERRUN_FACTOR, OVERRUN_LOSS, OVERRUN_SIGMAS = 2.0, 0.05, 3.0
OVERRUN_CUT, CEILING_GROWTH = 0.7, 1.02
FLOOR_PACKETS = 16  # a burst of losses must never silence a low-rate sender
HEADROOM_PACKETS = 4
PERSISTENT_CONGESTION_PACKETS = 4
MIN_RTT_LIFETIME_S = 10.0
DEFAULT_RTT_S = 0.1
RTT_FLOOR_S = 0.001  # aioquic's own granularity
ACK_DELAY_S = (
    0.005  # our own ACK delay (limits.py), longer than iroh's: packets stay in flight this much longer
)
APP_LIMITED_FILL = 1.25  # less than 80 % of the window in flight: the application limits the rate


class BandwidthModel(QuicCongestionControl):
    """Congestion controller of one connection, called by aioquic."""

    def __init__(self, *, max_datagram_size: int) -> None:
        super().__init__(max_datagram_size=max_datagram_size)
        self._packet = max_datagram_size
        self._min_rtt: float | None = None
        self._min_rtt_at = 0.0
        self._round_start = -inf
        self._acked = 0
        self._lost = 0
        self._app_limited = False
        self._bandwidths: list[float] = []  # bytes/s of the last rounds
        self._bursts: list[int] = []  # most bytes that one wake-up acknowledged, in each of the last rounds
        self._burst = self._most_at_once = 0
        self._acked_at = -inf
        self._losses: list[float] = []  # loss rates of the last rounds with enough packets
        self._cycle = 0
        self._ceiling = inf  # limit of the window after an overrun; grows again with every round
        self._is_startup = True
        self._plateau_rounds = 0
        self._plateau_bandwidth = 0.0

    def on_packet_sent(self, *, packet: QuicSentPacket) -> None:
        """Count the packet as in flight."""
        self.bytes_in_flight += packet.sent_bytes

    def on_packets_expired(self, *, packets: Iterable[QuicSentPacket]) -> None:
        """Remove packets that will never be acknowledged from the bytes in flight, but count no loss."""
        for packet in packets:
            self.bytes_in_flight -= packet.sent_bytes

    def on_packets_lost(self, *, now: float, packets: Iterable[QuicSentPacket]) -> None:
        """Count the losses of this round."""
        for packet in packets:
            self.bytes_in_flight -= packet.sent_bytes
            self._lost += packet.sent_bytes

    def on_persistent_congestion(self) -> None:
        """Start over with a small window (RFC 9002 section 7.6)."""
        self.congestion_window = PERSISTENT_CONGESTION_PACKETS * self._packet

    def on_rtt_measurement(self, *, now: float, rtt: float) -> None:
        """Update the smallest RTT, which is valid for ten seconds."""
        if self._min_rtt is None or rtt < self._min_rtt or now >= self._min_rtt_at + MIN_RTT_LIFETIME_S:
            self._min_rtt = max(rtt, RTT_FLOOR_S)
            self._min_rtt_at = now

    def on_packet_acked(self, *, now: float, packet: QuicSentPacket) -> None:
        """Count the delivery; at the end of a round update the window."""
        self.on_bytes_acked(packet.sent_bytes, now)

    def on_bytes_acked(self, size: int, now: float) -> None:
        """Count the delivery of several packets that one acknowledgement covers."""
        # Check for an application-limited sender only on the first ACK of a batch, because that ACK already
        # reduces the bytes in flight.
        if now != self._acked_at:
            self._acked_at, self._burst = now, 0
            if self.bytes_in_flight * APP_LIMITED_FILL < self.congestion_window:
                self._app_limited = True
        self.bytes_in_flight -= size
        self._acked += size
        self._burst += size
        if self._burst > self._most_at_once:
            self._most_at_once = self._burst
        if self._round_start == -inf:  # the first acknowledgement yields no rate
            self._round_start, self._acked = now, 0
        elif now >= self._round_start + self.rtt_s:
            self._end_round(now)

    @property
    def rtt_s(self) -> float:
        """The round trip that the window is computed for: without queues, but with the peer's ACK delay."""
        return (self._min_rtt or DEFAULT_RTT_S) + ACK_DELAY_S

    def _end_round(self, now: float) -> None:
        sample = self._lost + self._acked
        loss = self._lost / max(1, sample)
        self._bandwidths = [*self._bandwidths, self._acked / (now - self._round_start)][-ROUNDS:]
        if sample >= MIN_LOSS_SAMPLE_PACKETS * self._packet:
            self._losses = [*self._losses, loss][-ROUNDS:]
        best = max(self._bandwidths)
        chance_loss = min(self._losses, default=0.0)
        # A round limited by the application does not show the path's rate. But if it lost more than the
        # chance loss, the path is full.
        is_idle = self._app_limited and loss <= chance_loss + CHANCE_LOSS_TOLERANCE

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
            gain = GAIN_CYCLE[self._cycle % len(GAIN_CYCLE)] / (1 - min(chance_loss, MAX_CHANCE_LOSS))
            self._cycle += 1
        likely = (OVERRUN_FACTOR * chance_loss + OVERRUN_LOSS) * sample / self._packet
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
        self._round_start, self._acked, self._lost, self._app_limited = now, 0, 0, False
        self._most_at_once = 0


def register() -> None:
    """Register the controller with aioquic as ``NAME``; repeated calls are harmless."""
    register_congestion_control(NAME, BandwidthModel)
