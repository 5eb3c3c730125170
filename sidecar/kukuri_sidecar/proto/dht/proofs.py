"""Tracks validated addresses: those that answered our query or returned one of our write tokens.

Any other source address may be forged. To prevent amplification attacks, our answer to such an address is at
most three times the size of the query.
"""

from __future__ import annotations

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.wire.addr import SocketAddr

MAX_PROVEN = 512
PROVEN_S = 600.0  # an address stays validated for the lifetime of a write token


class ValidatedAddresses:
    """Source addresses that we recently validated as not spoofed.

    The caller also trusts the addresses in the routing table, whether or not they are in this set.
    """

    __slots__ = ("_proven",)

    def __init__(self) -> None:
        self._proven: BoundedMap[SocketAddr, float] = BoundedMap(MAX_PROVEN)

    def __len__(self) -> int:
        return len(self._proven)

    def add(self, addr: SocketAddr, now: float) -> None:
        """Treat ``addr`` as validated (not spoofed) for the next ``PROVEN_S`` seconds."""
        self._proven.renew(addr, now + PROVEN_S)

    def holds(self, addr: SocketAddr, now: float) -> bool:
        """Return whether ``addr`` was validated in the last ten minutes."""
        expires_at = self._proven.get(addr)
        return expires_at is not None and now < expires_at
