"""Receive rate limit of one peer: above it, flow control credit returns later, which slows the peer down."""

from __future__ import annotations

import math

from kukuri_sidecar.proto.buckets import TokenBucket

SLACK = 1.25  # tolerance: a peer that publishes at the default limit is never slowed down
PORTION = 0.1  # share of a second's messages that is processed at once
PORTION_S = 1.0  # credit that is held back for longer returns in portions, at this interval


class ReceiveRateLimit:
    """Limits messages and bytes of one connection. It drops nothing, it only delays flow control credit."""

    def __init__(self, messages_per_s: float, bytes_per_s: float) -> None:
        self.limit(messages_per_s, bytes_per_s)
        self._held: dict[int, int] = {}  # stream -> bytes whose credit is held back

    def limit(self, messages_per_s: float, bytes_per_s: float) -> None:
        """Apply changed rates."""
        self.portion = math.ceil(PORTION * messages_per_s)
        self._messages = TokenBucket(SLACK * messages_per_s, 2 * messages_per_s)
        self._bytes = TokenBucket(bytes_per_s, bytes_per_s)

    def take(self, now: float, stream_id: int, messages: int, size: int, least_s: float = 0.0) -> float:
        """Count received data; return for how many seconds to hold its credit back, usually 0.

        ``least_s`` is the wait that the download cap for all peers requires.
        """
        wait_s = max(self._messages.charge(now, messages), self._bytes.charge(now, size), least_s)
        if wait_s:
            self._held[stream_id] = self._held.get(stream_id, 0) + size
        return wait_s

    def debt_s(self, now: float) -> float:
        """Return the seconds until the peer is within its rate again."""
        return max(self._messages.charge(now, 0), self._bytes.charge(now, 0))

    def release(self, now: float, least_s: float = 0.0) -> tuple[dict[int, int], float]:
        """Return the credit per stream to give back now, and the seconds until the next call (0: none left).

        After a long wait the credit returns in portions: a peer that goes on sending is slowed to a steady
        rate, and one that has stopped gets all of it back.
        """
        left_s = max(self.debt_s(now), least_s)
        share = 1 / (1 + left_s / PORTION_S)
        back = {stream_id: math.ceil(share * size) for stream_id, size in self._held.items()}
        rest = {stream_id: size - back[stream_id] for stream_id, size in self._held.items()}
        self._held = {stream_id: size for stream_id, size in rest.items() if size}
        return back, min(left_s, PORTION_S) if self._held else 0.0
