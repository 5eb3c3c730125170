"""Loss detection that adapts to a path that reorders packets, like RACK (RFC 8985 section 6.2).

The thresholds of RFC 9002 apply until a packet that we declared lost is acknowledged. For a while, a packet
is then lost only if it is later than that one was, however many have overtaken it.
"""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING

from aioquic.quic.recovery import K_PACKET_THRESHOLD, K_TIME_THRESHOLD, QuicPacketRecovery, QuicPacketSpace

if TYPE_CHECKING:
    from aioquic.quic.rangeset import RangeSet

REMEMBERED_LOSSES = 8
LIFETIME_S = 10.0  # Waiting delays the repair of real losses, so it ends this long after the last mistake.
MARGIN = 1.25
SHORT_PATH_WAIT_S = 0.025  # The extra wait is at most one RTT, or this long if the RTT is shorter.


class ReorderingRecovery(QuicPacketRecovery):
    """aioquic's loss recovery, with thresholds that follow the path."""

    _given_up: tuple[tuple[int, float], ...] = ()  # Number and send time of the latest lost packets.
    _late_s = 0.0
    _reorders_until = -inf

    def _find_spurious_losses(self, acked: RangeSet, now: float) -> None:
        kept = []
        for number, sent_at in self._given_up:
            late_s = now - sent_at - self._rtt_smoothed
            if number in acked:
                self._late_s = max(MARGIN * late_s, self._late_s if now < self._reorders_until else 0.0)
                self._reorders_until = now + LIFETIME_S
            elif late_s < max(self._rtt_smoothed, SHORT_PATH_WAIT_S):
                kept.append((number, sent_at))
        self._given_up = tuple(kept)

    def _detect_loss(self, *, now: float, space: QuicPacketSpace) -> None:
        rtt_s = max(self._rtt_latest, self._rtt_smoothed) if self._rtt_initialized else self._rtt_initial
        largest = space.largest_acked_packet
        wait_s, overtaken = K_TIME_THRESHOLD * rtt_s, largest - K_PACKET_THRESHOLD
        if now < self._reorders_until:
            wait_s, overtaken = wait_s + min(self._late_s, max(rtt_s, SHORT_PATH_WAIT_S)), -1
        lost = []
        space.loss_time = None
        for number, packet in space.sent_packets.items():
            if number > largest:
                break
            sent_at = packet.sent_time or 0.0
            if number > overtaken and now < sent_at + wait_s:
                space.loss_time = sent_at + wait_s
                break
            lost.append(packet)
            if packet.in_flight and space.is_application_data:
                self._given_up = (*self._given_up, (number, sent_at))[-REMEMBERED_LOSSES:]
        if lost:
            is_persistent = self._in_persistent_congestion(packets=lost)
            self._on_packets_lost(now=now, packets=lost, persistent_congestion=is_persistent, space=space)
