"""Round-robin scheduling of connections while the upload cap is reached."""

from __future__ import annotations

import anyio

from kukuri_sidecar.node.peers.bandwidth import Bandwidth
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.timer_queue import TimerQueue

# We wait at least this long for upload bandwidth, so that we can then send several packets instead of one.
LEAST_TURN_S = 0.01


class SendTurns:
    """Round-robin queue of links that wait for upload bandwidth. Each link sends one payload per turn."""

    def __init__(self, bandwidth: Bandwidth, timer_queue: TimerQueue) -> None:
        self._bandwidth = bandwidth
        self._timer_queue = timer_queue
        self._links: dict[Link, None] = {}

    def __len__(self) -> int:
        return len(self._links)

    def wait(self, link: Link) -> None:
        """Add ``link`` to the queue of links that wait for upload bandwidth."""
        if not self._links:
            now = anyio.current_time()
            wait_s = max(LEAST_TURN_S, self._bandwidth.up_wait_s(now))
            self._timer_queue.set("turns", now + wait_s, self.take)
        self._links[link] = None

    def leave(self, link: Link) -> None:
        """Remove a closed link."""
        self._links.pop(link, None)

    def take(self, now: float) -> None:
        """Send one payload per connection, round-robin, until the upload cap is reached."""
        links, self._links = self._links, {}
        while links and not self._bandwidth.up_wait_s(now):
            link = next(iter(links))
            del links[link]
            # Requeue the link only if it sent a payload and has more waiting.
            if link.release(now, most=1) and link.held.size:
                links[link] = None
        for link in links:
            self.wait(link)
