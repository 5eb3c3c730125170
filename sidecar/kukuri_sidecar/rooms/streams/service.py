"""The service for streams. To save memory, it imports the implementation on first use."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

import anyio
from anyio.abc import TaskGroup, TaskStatus

from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import Fill, NodeContext, Service
from kukuri_sidecar.node.topics.topic import Part, Place, Topic
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.rooms.streams.ends import End
from kukuri_sidecar.rooms.streams.limits import MAX_ENDS, MAX_PUBLIC_STREAMS, MAX_STREAMS, MAX_UNREAD_BYTES

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.streams.exchange import Exchange

STREAMS_SHOW = (
    "a peer with whom the application has a stream sees our addresses; outside rooms, anybody can find out "
    "which protocols we listen for, and the network sees which we dial"
)


class Streams(Service):
    """Holds the host's listeners and forwards, which end with the process."""

    def __init__(self, context: NodeContext, peers: PeerPool, topics: Topics) -> None:
        self._context, self._peers, self._topics = context, peers, topics
        self._tasks: TaskGroup
        self.used: Exchange | None = None
        self.stopped: list[End] = []  # What there was when the node stopped.
        self._inherited: Sequence[End] = ()
        topics.parts[Place.STREAMS] = partial(StreamsPart, service=self)

    @property
    def exchange(self) -> Exchange:
        """The listeners, the forwards and their streams."""
        if self.used is None:
            from kukuri_sidecar.rooms.streams.exchange import Exchange

            self.used = Exchange(self._context, self._peers, self._topics, self._tasks)
        return self.used

    def adopt(self, predecessor: Streams) -> None:
        """Take over from the node that had our former identity."""
        self._inherited = predecessor.stopped

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Run the dials."""
        try:
            async with anyio.create_task_group() as self._tasks:
                for end in self._inherited:
                    self.exchange.reopen(end)
                task_status.started()
                await anyio.sleep_forever()
        finally:
            self._close_all()

    async def stop(self, deadline: float) -> None:
        """Cut all streams."""
        self._close_all()

    async def fall_silent(self) -> None:
        """Cut all streams, also those that are still being opened."""
        if self.used:
            self.used.cut(lambda _: True)

    def fill(self) -> Fill:
        """Return the usage of each limit."""
        used = self.used
        return {
            "stream_ends": (len(used.ends) if used else 0, MAX_ENDS),
            "streams": (len(used.pipes) if used else 0, MAX_STREAMS),
            "public_streams": (len(used.public_pipes()) if used else 0, MAX_PUBLIC_STREAMS),
            "stream_unread_bytes": (used.budget.aside_bytes if used else 0, MAX_UNREAD_BYTES),
        }

    def observable(self) -> Sequence[str]:
        """Say what streams reveal, if there are any."""
        return [STREAMS_SHOW] if self.used and self.used.ends else []

    def _close_all(self) -> None:
        for end in list(self.used.ends.values()) if self.used else ():
            self.stopped.append(end)
            self.exchange.close(end.number)


class StreamsPart(Part):
    """Cuts the streams of whoever is no longer a member."""

    def __init__(self, topic: Topic, service: Streams) -> None:
        super().__init__(topic)
        self._service = service

    def access_changed(self) -> None:
        """Follow the group's log."""
        if exchange := self._service.used:
            topic_id = self.topic.topic_id
            exchange.cut(
                lambda pipe: pipe.end.topic_id == topic_id and not exchange.keys_for(topic_id, pipe.peer)
            )

    def close(self) -> None:
        """Cut the topic's streams. Its listeners and forwards outlast a pause."""
        self.access_changed()

    async def erase(self) -> None:
        """Close the topic's listeners and forwards."""
        if exchange := self._service.used:
            for end in [one for one in exchange.ends.values() if one.topic_id == self.topic.topic_id]:
                exchange.close(end.number)
