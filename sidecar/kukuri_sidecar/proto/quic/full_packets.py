"""Finds out whether a path carries the 1,200 bytes that QUIC needs (RFC 9000 section 14).

Pings and ACKs also cross a narrower path, so only a padded packet proves one. If the path in use narrows,
as when a VPN comes up, small packets keep the data flowing until there is a better path.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping
from math import inf
from typing import TYPE_CHECKING

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.proto.quic.paths import MAX_TRIALS, Address

if TYPE_CHECKING:
    from aioquic.quic.packet_builder import QuicSentPacket

SMALL_BYTES = 548  # Every IPv4 host takes 576 bytes with the headers (RFC 791).
# The rest is ours. A wrong guess costs one round trip of small packets.
LOSSES = 3
QUICK_TRIALS = 4
LEAST_PAUSE_S, LONGEST_PAUSE_S = 0.2, 300.0
MAX_AWAITED = 2 * MAX_TRIALS


class FullPackets:
    """The fate of one connection's large packets."""

    def __init__(self, full_bytes: int) -> None:
        self.is_watching = False  # Whether ``acknowledged`` needs to see the next ACK.
        self.is_shrunk = False
        self.wants_trial = False  # of the path in use
        self.proven: Address | None = None  # Another address of the peer, whose trial has arrived.
        self._full_bytes = full_bytes
        # By packet number, with a deadline.
        self._awaited: BoundedMap[int, tuple[Address | None, float]] = BoundedMap(MAX_AWAITED)
        self._losses = self._lost_bytes = self._trials = 0
        self._lost_at = self._trial_at = -inf
        self._pause_s = 0.0

    @property
    def is_narrow(self) -> bool:
        """Whether the peer answers, but gets none of our trials."""
        return self._trials > QUICK_TRIALS

    def restart(self) -> None:
        """Trust the path again."""
        self.is_shrunk = self.wants_trial = False
        self._losses = self._trials = 0
        self._trial_at = -inf

    def tried(self, number: int, address: Address | None, now: float, answer_s: float) -> None:
        """Await the ACK of a trial. ``address`` is None for the path in use."""
        self.is_watching = True
        self._awaited.add(number, (address, now + QUICK_TRIALS * answer_s + 1))
        if address is None:
            self._trials += 1
            self._pause_s = 2 * self._pause_s if self.is_narrow else max(LEAST_PAUSE_S, answer_s)
            self._trial_at, self.wants_trial = now + min(self._pause_s, LONGEST_PAUSE_S), False

    def lost(self, packets: Iterable[QuicSentPacket], now: float) -> None:
        """Count one loss for each flight, as a full buffer drops many packets at once."""
        for packet in packets:
            if (
                SMALL_BYTES < packet.sent_bytes <= self._full_bytes
                and (packet.sent_time or 0) >= self._lost_at
            ):
                self._losses += now > self._lost_at
                self._lost_at, self._lost_bytes = now, packet.sent_bytes
                self.is_watching, self.is_shrunk = True, self._losses >= LOSSES

    def acknowledged(self, numbers: Container[int], sent: Mapping[int, QuicSentPacket], now: float) -> None:
        """Read an ACK before its packets leave ``sent``."""
        for number, (address, until) in list(self._awaited.items()):
            if number in numbers and address is None:
                self.restart()
            elif number in numbers:
                self.proven = self.proven or address
            elif now < until:
                continue
            del self._awaited[number]
        large = (number for number, one in sent.items() if one.sent_bytes >= self._lost_bytes)
        if self._losses and any(number in numbers for number in large):
            self.restart()
        self.wants_trial = self.is_shrunk and now >= self._trial_at
        self.is_watching = bool(self._losses or self._awaited)
