"""Queues the frames in which peers request and send a topic's past messages.

We process one frame per event loop iteration, so that a burst of signature checks cannot block the loop.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

import anyio
from msgspec import Struct, field

from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.proto.history.limits import ANSWER_BYTES
from kukuri_sidecar.rooms.replication.stream import is_page, is_pushed_page
from kukuri_sidecar.rooms.replication.window import SHARED_GETS
from kukuri_sidecar.wire.ids import EndpointId, TopicId

# Capacity of each peer's queue, in frames. This is enough for ten seconds of traffic from an honest peer.
MAX_INBOX_FRAMES = 1_024
MAX_INBOX_BYTES = 512 * 1024  # Size limit of each peer's queue, enough for 1,000 messages of 400 bytes.
SPARE_BYTES = SHARED_GETS * ANSWER_BYTES  # All queues together may exceed their limits by this much.
PAUSE_S = 0.001  # The pause after each history frame leaves the event loop free for other work.
# Ours: while more peers wait, one iteration handles frames for this long. A busy loop has few iterations, so
# the answers would come too late, and everybody would ask again.
CROWD, CROWD_S = 8, 0.05
HOST_POLL_S = 0.05  # While pages wait for a slow host, we check at this interval whether it has room.


class _PeerFrames(Struct):
    bodies: deque[bytes] = field(default_factory=deque)
    size_bytes: int = 0
    has_overflowed: bool = False


class HistoryInbox:
    """Passes one frame per event loop iteration to ``handle``, or more of a ``CROWD``. Peers take turns.

    A page waits at the head of its queue while the host has no room for the messages of its topic.

    After a peer's queue overflows, its new frames are dropped until the queue is empty. The history exchange
    with that peer then restarts, which fetches the dropped messages again.
    """

    def __init__(
        self,
        timer_queue: TimerQueue,
        topics: Topics,
        handle: Callable[[EndpointId, bytes], None],
        restart: Callable[[EndpointId], None],
        takes_pages: Callable[[TopicId], bool] | None = None,
    ) -> None:
        """``takes_pages`` replaces the question whether the host has room for a topic's messages."""
        self._takes_pages = takes_pages or topics.host_has_room
        self._timer_queue = timer_queue
        self._topics = topics
        self._handle = handle
        self._restart = restart
        self._queues: dict[EndpointId, _PeerFrames] = {}
        self._next_at = 0.0
        self._is_waiting = False  # for the host or the disk

    def add(self, peer: EndpointId, body: bytes) -> None:
        """Queue a frame. After an overflow, drop the peer's frames until its queue has drained."""
        if not self._queues:
            self._timer_queue.set(self, self._next_at, self._handle_next)
        queue = self._queues.setdefault(peer, _PeerFrames())
        if len(queue.bodies) == MAX_INBOX_FRAMES or not self._fits(queue, len(body)):
            queue.has_overflowed = True
        if not queue.has_overflowed:
            queue.bodies.append(body)
            queue.size_bytes += len(body)

    def wake(self) -> None:
        """Look at once whether the pages that wait can be handled."""
        if self._queues and self._is_waiting:
            self._next_at, self._is_waiting = 0.0, False
            self._timer_queue.set(self, self._next_at, self._handle_next)

    def hurry(self, peer: EndpointId, topic_id: TopicId) -> None:
        """Handle a peer's pushes for a topic now, as far as the host and the disk have room."""
        if (queue := self._queues.pop(peer, None)) is None:
            return
        bodies, queue.bodies = queue.bodies, deque()
        for body in bodies:
            if is_pushed_page(body) and body[1:33] == topic_id and self._takes_pages(topic_id):
                queue.size_bytes -= len(body)
                self._handle(peer, body)
            else:
                queue.bodies.append(body)
        if queue.bodies:
            self._queues[peer] = queue
        elif queue.has_overflowed:
            self._restart(peer)
        if not self._queues:
            self._timer_queue.cancel(self)

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return (used, maximum) for each limit, measured on the fullest queue."""
        queues = self._queues.values()
        return {
            "history_inbox_frames": (max((len(one.bodies) for one in queues), default=0), MAX_INBOX_FRAMES),
            "history_inbox_bytes": (
                max((one.size_bytes for one in queues), default=0),
                MAX_INBOX_BYTES + SPARE_BYTES,
            ),
        }

    def _fits(self, queue: _PeerFrames, size_bytes: int) -> bool:
        excess = queue.size_bytes + size_bytes - MAX_INBOX_BYTES
        others = (
            max(0, one.size_bytes - MAX_INBOX_BYTES) for one in self._queues.values() if one is not queue
        )
        return excess <= 0 or excess + sum(others) <= SPARE_BYTES

    def _is_ready(self, body: bytes) -> bool:
        return not is_page(body) or self._takes_pages(TopicId(body[1:33]))

    def _handle_next(self, _: float) -> None:
        until = anyio.current_time() + CROWD_S
        self._handle_one()
        while len(self._queues) > CROWD and not self._is_waiting and anyio.current_time() < until:
            self._handle_one()
        self._next_at = anyio.current_time() + (HOST_POLL_S if self._is_waiting else PAUSE_S)
        if self._queues:
            self._timer_queue.set(self, self._next_at, self._handle_next)

    def _handle_one(self) -> None:
        peer = next((peer for peer, queue in self._queues.items() if self._is_ready(queue.bodies[0])), None)
        self._is_waiting = peer is None
        if peer is None:
            self._queues = {one: queue for one, queue in self._queues.items() if self._topics.topics_of(one)}
            return
        queue = self._queues.pop(peer)
        body = queue.bodies.popleft()
        queue.size_bytes -= len(body)
        self._handle(peer, body)
        # The remaining frames are discarded if the peer is no longer a neighbour in any topic.
        if queue.bodies and self._topics.topics_of(peer):
            self._queues[peer] = queue
        elif queue.has_overflowed:
            self._restart(peer)
