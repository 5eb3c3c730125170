"""TCP over a router's line: it shares the rate and the buffer with the datagrams, and a loss only delays."""

from collections import deque

import anyio

from sim.town.internet import HOP_S

HEADER_BYTES, MTU_BYTES = 52, 1_500
FIRST_WINDOW, LEAST_WINDOW = 10, 2  # in segments
LEAST_RETRY_S = 0.2


class Pipe:
    """One direction of a connection. Its window halves when the buffer overflows, as that of Reno does."""

    def __init__(self, router, *, is_up):
        self._router, self._loop = router, router.internet.loop
        self._way, self._back = (router.up, router.down) if is_up else (router.down, router.up)
        self._written = self._sent = self._delivered = self._in_flight = 0
        self._ends = deque()  # Where each write ends, and what follows its arrival.
        self._arrived = {}  # The ends of the segments behind a gap, by their starts.
        self._window, self._cut_at = FIRST_WINDOW, 0

    def write(self, size_bytes, action, *arguments):
        """Call ``action`` once these and all earlier bytes have arrived."""
        if self._router.is_unlimited and not self._ends:
            self._loop.later(HOP_S, action, *arguments)
            return
        self._written += size_bytes
        self._ends.append((self._written, action, arguments))
        self._push()

    async def carry(self, size_bytes):
        self.write(size_bytes, (arrived := anyio.Event()).set)
        await arrived.wait()

    def _push(self):
        most_bytes = min(MTU_BYTES, self._way.mtu_bytes) - HEADER_BYTES
        while self._sent < self._written and self._in_flight < self._window:
            start, self._sent = self._sent, min(self._written, self._sent + most_bytes)
            self._in_flight += 1
            self._send(start, self._sent)

    def _send(self, start, end):
        way, back, now = self._way, self._back, self._loop.now
        overflows = way.overflows
        if (arrival := way.carry(min(HEADER_BYTES + end - start, way.mtu_bytes), now)) is not None:
            self._loop.later(arrival - now + HOP_S, self._arrive, start, end)
            return
        if way.overflows > overflows and start >= self._cut_at:
            self._window, self._cut_at = max(LEAST_WINDOW, self._window / 2), self._sent
        round_trip_s = sum(one.queued_s(now) + one.delay_s + HOP_S for one in (way, back))
        self._loop.later(LEAST_RETRY_S + round_trip_s, self._send, start, end)

    def _arrive(self, start, end):
        back, now = self._back, self._loop.now
        back.carry(HEADER_BYTES // 2, now)  # Every second segment is acknowledged.
        self._loop.later(back.queued_s(now) + back.delay_s + HOP_S, self._acknowledged)
        self._arrived[start] = end
        while self._delivered in self._arrived:
            self._delivered = self._arrived.pop(self._delivered)
        while self._ends and self._ends[0][0] <= self._delivered:
            _, action, arguments = self._ends.popleft()
            action(*arguments)

    def _acknowledged(self):
        self._in_flight -= 1
        if self._sent < self._written:
            self._window += 1 / self._window if self._cut_at else 1
        self._push()


async def round_trip(router, up_bytes=1, down_bytes=1):
    await Pipe(router, is_up=True).carry(up_bytes)
    await Pipe(router, is_up=False).carry(down_bytes)
