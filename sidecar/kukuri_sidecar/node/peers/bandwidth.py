"""Caps on the bytes per second that the node sends and receives over all connections."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

import anyio

from kukuri_sidecar.node.config.fields import BandwidthConfig
from kukuri_sidecar.node.peers.held_payloads import HeldCounters
from kukuri_sidecar.proto.allowance import BURST_S, Allowance

SLICE_S = 0.05  # A turn of a stream or a download moves what the cap allows in this time.
# Ours: a whole window can arrive at once, so streams and files keep this share of the download cap while the
# rest pays off the burst.
LEAST_READ_SHARE = 0.6


class Bandwidth:
    """Enforces the node's upload and download caps. Traffic is counted only while a cap is set."""

    def __init__(self, config: BandwidthConfig, carried: Callable[[], tuple[int, int]]) -> None:
        """``carried`` returns the node's total (bytes sent, bytes received), including non-gossip traffic."""
        self.is_adaptive = config.adaptive
        self.is_up_capped = False  # True if an upload cap is set; without a cap ``up_wait_s`` returns 0.
        self.up_bytes_per_s = self.down_bytes_per_s = 0
        self.is_down_capped = False
        self.counters = HeldCounters()
        self._carried = carried
        self._caps = (0, 0)
        self._read_at = -inf
        self._up: Allowance | None = None
        self._down: Allowance | None = None
        self.configure(config)

    def configure(self, config: BandwidthConfig) -> None:
        """Apply the new upload and download caps."""
        self.is_adaptive = config.adaptive
        caps = (config.up_bytes_per_s, config.down_bytes_per_s)
        if caps != self._caps:
            self._caps, self._read_at = caps, -inf
            self._up, self._down = (
                Allowance(cap, total, anyio.current_time()) if cap else None
                for cap, total in zip(caps, self._carried(), strict=True)
            )
            self.is_up_capped, self.is_down_capped = self._up is not None, self._down is not None
            self.up_bytes_per_s, self.down_bytes_per_s = caps

    def up_wait_s(self, now: float) -> float:
        """Return the seconds until the next payload may be sent, 0.0 if it may be sent now."""
        return 0.0 if self._up is None else self._up.wait_s(self._carried()[0], now)

    def down_wait_s(self, now: float) -> float:
        """Return the seconds until the download cap allows receiving more data."""
        return 0.0 if self._down is None else self._down.wait_s(self._carried()[1], now)

    def read_wait_s(self, now: float) -> float:
        """Return the seconds until a stream or a file may take more of what has arrived."""
        return max(0.0, self._read_at - now)

    def note_read(self, size: int, credit: int, now: float) -> None:
        """Count ``size`` bytes that a stream or a file has taken, for which its peer may send ``credit``."""
        if self._down is not None:
            self.down_wait_s(now)  # What has arrived already must not use up the new promise.
            self._down.promise(credit, now)
            slowest_s = size / (LEAST_READ_SHARE * self.down_bytes_per_s)
            self._read_at = min(max(self._read_at, now - BURST_S) + slowest_s, now + self.down_wait_s(now))

    def promise(self, size: int, now: float) -> None:
        """Charge ``size`` bytes to the upload cap now, before QUIC actually sends them."""
        if self._up is not None:
            self._up.promise(size, now)
