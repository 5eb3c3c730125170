"""The round trip of our own line, for waits that have no connection whose round trip they could follow."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import anyio
from anyio.lowlevel import RunVar

from kukuri_sidecar.proto.patience import ANSWER_ROUND_TRIPS, patience_s

SAMPLES = 3  # Their median ignores one far server or one lost packet.
REQUEST_ROUND_TRIPS = 10.0  # DNS, TCP, TLS and the request take one each, and any of them may be repeated.
LOOKUP_ROUND_TRIPS = 12.0  # A walk through the DHT has about six steps, and waits for dead nodes.


class OwnLine:
    """Measured by connecting to servers over TCP, and by the pings of relays."""

    def __init__(self) -> None:
        self.rtt_s = 0.0
        self._samples: deque[float] = deque(maxlen=SAMPLES)
        self._waits: dict[anyio.CancelScope, Callable[[], float]] = {}

    def observe(self, rtt_s: float) -> None:
        """Add the time that a server took to answer."""
        self._samples.append(rtt_s)
        self.rtt_s = sorted(self._samples)[(len(self._samples) - 1) // 2]
        for scope, deadline in self._waits.items():
            scope.deadline = max(scope.deadline, deadline())

    @property
    def longest_rtt_s(self) -> float:
        """The slowest recent answer, which is the first sign that the line has become worse."""
        return max(self._samples, default=0.0)

    def patience_s(self, least_s: float, round_trips: float = ANSWER_ROUND_TRIPS) -> float:
        """Return how long to wait on this line."""
        return patience_s(least_s, self.rtt_s, round_trips)

    @contextmanager
    def move_on_after(
        self, least_s: float, round_trips: float = ANSWER_ROUND_TRIPS
    ) -> Iterator[anyio.CancelScope]:
        """Like anyio's, but the deadline also follows what is measured during the wait."""
        began_at = anyio.current_time()

        def deadline() -> float:
            return began_at + self.patience_s(least_s, round_trips)

        with anyio.CancelScope(deadline=deadline()) as scope:
            self._waits[scope] = deadline
            try:
                yield scope
            finally:
                del self._waits[scope]

    @contextmanager
    def fail_after(self, least_s: float, round_trips: float = ANSWER_ROUND_TRIPS) -> Iterator[None]:
        """Like ``move_on_after``, but raises TimeoutError."""
        with self.move_on_after(least_s, round_trips) as scope:
            yield
        if scope.cancelled_caught:
            raise TimeoutError


_LINE = RunVar[OwnLine]("own line")


def own_line() -> OwnLine:
    """Return the line of this event loop."""
    if (line := _LINE.get(None)) is None:
        _LINE.set(line := OwnLine())
    return line
