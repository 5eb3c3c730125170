"""The signals that wait for one connection's congestion window.

A signal is a DATAGRAM frame (RFC 9221) that a newer one may replace, and that is dropped when it is too old.
"""

from __future__ import annotations

from collections.abc import Hashable

# Ours: 200 ms of one topic's signals without a key, and all of its keys, with room to spare.
MAX_WAITING = 128
# Ours: to a silent peer, a packet passes the full window this often. After an outage, the next probe timeout
# may be seconds away, and only an ACK frees the window.
PROBE_S = 0.25
OVERHEAD_BYTES = 32  # A short header, the AEAD tag, and the frame's type and length.


class SignalQueue:
    """Signals leave in order and ahead of stream data, but let that pass after half a window."""

    __slots__ = ("_passed_bytes", "_stream_bytes", "waiting")

    def __init__(self) -> None:
        self.waiting: dict[Hashable, tuple[bytes, float]] = {}  # By slot, with the time of expiry.
        self._passed_bytes = 0  # What we have sent since the waiting stream data last moved.
        self._stream_bytes: int | None = None

    def put(self, slot: Hashable, data: bytes, until: float) -> None:
        """Add a signal, in the place of the one that waits for ``slot``. A full queue drops its first."""
        self.waiting[slot] = data, until
        if len(self.waiting) > MAX_WAITING:
            del self.waiting[next(iter(self.waiting))]

    def room(self, window_bytes: int, free_bytes: int, packet_bytes: int, stream_bytes: int | None) -> int:
        """Return how much signals may send. Streams fill the window, so signals get one packet beyond it.

        ``stream_bytes`` counts all that the streams have sent, and is None if none of them waits.
        """
        if stream_bytes is None or stream_bytes != self._stream_bytes:
            self._passed_bytes, self._stream_bytes = 0, stream_bytes
        if self._passed_bytes < window_bytes // 2:
            return free_bytes + packet_bytes
        if (
            free_bytes >= packet_bytes
        ):  # One turn is enough, as streams may wait for their pace or for credit.
            self._passed_bytes = 0
        return free_bytes - packet_bytes

    def take(self, now: float, room_bytes: float, largest_bytes: int) -> list[bytes]:
        """Remove and return the first signals that fit. Drop those that are too old or too large."""
        ready = []
        for slot, (data, until) in list(self.waiting.items()):
            if now < until and len(data) <= largest_bytes:
                size = len(data) + OVERHEAD_BYTES
                if size > room_bytes:
                    break
                room_bytes -= size
                self._passed_bytes += size
                ready.append(data)
            del self.waiting[slot]
        return ready
