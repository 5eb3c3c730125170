"""Decides whether the node answers queries: always, never, or once it has proved to be reachable.

A server behind a NAT slows the DHT down for everybody. So in ``auto`` mode the node starts read-only (BEP
43). It becomes a server after ten minutes if it has received unsolicited queries from three different
networks.
"""

from __future__ import annotations

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.proto.dht.config import Mode
from kukuri_sidecar.proto.dht.subnets import network_of

UP_S = 600.0
MIN_STRANGERS = 3
# Capacity of the LRU cache of remote subnets (/24 or /64) that we have sent datagrams to.
MAX_CONTACTED = 2_048


class ModeKeeper:
    """Decides whether our DHT node answers queries, and stores the decision in ``is_serving``."""

    __slots__ = ("_contacted", "_mode", "_strangers", "_up_at", "is_serving")

    def __init__(self, mode: Mode) -> None:
        self._mode = mode
        self._up_at: float | None = None
        self._contacted: BoundedMap[str, None] = BoundedMap(MAX_CONTACTED)
        self._strangers: dict[str, None] = {}
        self.is_serving = mode == "server"

    def configure(self, mode: Mode, now: float) -> bool:
        """Switch to ``mode``; return whether that changed ``is_serving``."""
        if mode == self._mode:
            return False
        self._mode = mode
        return self.restart(now)

    def restart(self, now: float) -> bool:
        """Discard the evidence that other nodes can reach us; return whether ``is_serving`` changed."""
        before, self.is_serving = self.is_serving, self._mode == "server"
        self._up_at = now
        self._contacted.clear()
        self._strangers.clear()
        return before != self.is_serving

    def contacted(self, host: str) -> None:
        """Remember that we sent a datagram to ``host``.

        Sending opens our NAT for that host, so its later queries do not prove that we are reachable. We treat
        all addresses in a /24 or /64 subnet as one host.
        """
        if self._mode == "auto" and not self.is_serving:
            network = network_of(host)
            self._contacted.renew(network, None)

    def __len__(self) -> int:
        return len(self._contacted)

    def asked_by(self, host: str, now: float) -> bool:
        """Record an inbound query from ``host``; return True if this switches us to server mode."""
        if self._up_at is None:
            self._up_at = now
        if self._mode != "auto" or self.is_serving:
            return False
        network = network_of(host)
        if network not in self._contacted and len(self._strangers) < MIN_STRANGERS:
            self._strangers[network] = None
        if now >= self._up_at + UP_S and len(self._strangers) >= MIN_STRANGERS:
            self.is_serving = True
            self._contacted.clear()
        return self.is_serving
