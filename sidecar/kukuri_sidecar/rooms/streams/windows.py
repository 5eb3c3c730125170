"""Shares out the memory by which the windows of busy streams are wider than usual."""

from __future__ import annotations

import anyio

WINDOW_BYTES = 256 << 10
WIDER_BYTES = 2816 << 10  # Both together are the limit of a stream's backlog.
NEAR_BYTES = 704 << 10  # More gains nothing on a short line.
FASTEST_BYTES_PER_S = 40e6  # On a long line, a window holds a round trip at this rate.
MOVING_BYTES = 2 * WIDER_BYTES  # The streams that move data share this evenly.
# A stream counts as moving for so long after each step, so that keystrokes take no share.
MOVING_S, STEP_BYTES = 0.5, 64 << 10


class Pool:
    """The memory of one direction. What idle and stalled streams cannot give back stays counted."""

    def __init__(self, most_bytes: int) -> None:
        self.most_bytes, self.held_bytes = most_bytes, 0
        self.moving: dict[Window, float] = {}  # Until when, the earliest first.


class Window:
    """One stream's part of a pool."""

    def __init__(self, pool: Pool) -> None:
        self._pool = pool
        self.held_bytes = self._moved_bytes = 0

    def moved(self, size: int) -> None:
        """Count bytes that have passed."""
        if self._moved_bytes % STEP_BYTES + size >= STEP_BYTES:
            moving, now = self._pool.moving, anyio.current_time()
            moving.pop(self, None)
            moving[self] = now + MOVING_S
            while moving[first := next(iter(moving))] < now:
                del moving[first]
        self._moved_bytes += size

    def share_bytes(self, rtt_s: float | None) -> int:
        """Return what it should hold now. That leaves half of what is free to the next stream."""
        pool = self._pool
        if self._moved_bytes < STEP_BYTES:
            return 0
        return min(
            WIDER_BYTES,
            self._moved_bytes,
            max(NEAR_BYTES, int(FASTEST_BYTES_PER_S * (rtt_s or 0))),
            MOVING_BYTES // (len(pool.moving) or 1),
            (pool.most_bytes - pool.held_bytes + self.held_bytes) // 2,
        )

    def hold(self, size: int) -> None:
        """Set what it takes of the pool."""
        self._pool.held_bytes += size - self.held_bytes
        self.held_bytes = size

    def close(self) -> None:
        """Give all back."""
        self.hold(0)
        self._pool.moving.pop(self, None)
