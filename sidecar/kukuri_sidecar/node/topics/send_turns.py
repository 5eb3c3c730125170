"""Round-robin scheduling of connections while the upload cap is reached."""

from __future__ import annotations

import anyio

from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.node.topics.bandwidth import Bandwidth
from kukuri_sidecar.node.topics.gossip_link import GossipLink

LEAST_TURN_S = 0.01  # Minimum timer delay, so that each wake-up sends several packets instead of one.


class SendTurns:
    """Round-robin queue of the links that the upload cap blocks; each link sends one payload per turn."""

    def __init__(self, bandwidth: Bandwidth, timer_queue: TimerQueue) -> None:
        self._bandwidth = bandwidth
        self._timer_queue = timer_queue
        self._links: dict[GossipLink, None] = {}

    def wait(self, link: GossipLink) -> None:
        """Queue the link to send in round-robin order once the upload cap allows."""
        if not self._links:
            now = anyio.current_time()
            wait_s = max(LEAST_TURN_S, self._bandwidth.up_wait_s(now))
            self._timer_queue.set("turns", now + wait_s, self.take)
        self._links[link] = None

    def leave(self, link: GossipLink) -> None:
        """Remove a closed link."""
        self._links.pop(link, None)

    def take(self, now: float) -> None:
        """Send one payload per connection, round-robin, until the upload cap is reached."""
        links, self._links = self._links, {}
        while links and not self._bandwidth.up_wait_s(now):
            link = next(iter(links))
            del links[link]
            # Requeue the link only if it could send a payload and has more waiting.
            if link.release(now, most=1) and link.held.size:
                links[link] = None
        for link in links:
            self.wait(link)
