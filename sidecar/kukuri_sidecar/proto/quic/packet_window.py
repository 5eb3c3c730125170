"""Detects duplicate packets with a 16-byte bitmap. aioquic's equivalent needs up to 16 KiB."""

from __future__ import annotations

from aioquic.quic.recovery import MAX_ACK_RANGES

# How many recent packet numbers are tracked. Older packets are treated as duplicates, as in aioquic.
WINDOW = 2 * MAX_ACK_RANGES
_ALL = (1 << WINDOW) - 1


class PacketWindow:
    """The set of recently received packet numbers; a drop-in for aioquic's QuicPacketNumberWindow."""

    __slots__ = ("_bits", "_newest")

    def __init__(self) -> None:
        self._newest = -1
        self._bits = 0  # Bit n is set if packet number ``_newest - n`` was received.

    def add(self, packet_number: int) -> None:
        """Mark one packet number as received."""
        self.add_run(packet_number, packet_number + 1)

    def add_run(self, begin: int, end: int) -> None:
        """Mark the packet numbers ``begin`` to ``end - 1`` as received. The range must not be empty."""
        ahead = end - 1 - self._newest
        if ahead > 0:
            self._newest = end - 1
            self._bits = self._bits << ahead & _ALL if ahead < WINDOW else 0
            ahead = 0
        if ahead > -WINDOW:
            self._bits |= (1 << min(end - begin, WINDOW)) - 1 << -ahead & _ALL

    def __contains__(self, packet_number: int) -> bool:
        age = self._newest - packet_number
        return age >= WINDOW or (age >= 0 and bool(self._bits >> age & 1))
