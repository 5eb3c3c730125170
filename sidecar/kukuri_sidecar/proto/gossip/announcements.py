"""Batching of IHave announcements: ids wait a few milliseconds, then share one frame."""

from __future__ import annotations

from collections.abc import Container
from math import inf

from kukuri_sidecar.proto.gossip.events import GossipEffect, Send
from kukuri_sidecar.wire.gossip_messages import IHave
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId


class Announcements:
    """Queue of one topic's outgoing IHave announcements.

    Call ``send`` at the time ``due``, which is ``wait_s`` after the first id was queued, or
    as soon as ``most_ids`` are waiting.
    """

    __slots__ = ("_ids_per_frame", "_most_ids", "_queue", "_topic_id", "_wait_s", "due")

    def __init__(
        self, topic_id: TopicId, *, wait_s: float, ids_per_frame: int, most_ids: float = inf
    ) -> None:
        self._most_ids = most_ids
        self._topic_id = topic_id
        self._wait_s = wait_s
        self._ids_per_frame = ids_per_frame
        self._queue: list[tuple[tuple[EndpointId, ...], MessageId, int]] = []
        self.due = inf

    def add(self, to: tuple[EndpointId, ...], message_id: MessageId, hops: int, now: float) -> None:
        """Queue an IHave for ``message_id``, addressed to every peer in ``to``."""
        self._queue.append((to, message_id, hops))
        if len(self._queue) >= self._most_ids:
            self.due = min(self.due, now)
        elif self.due == inf:
            self.due = now + self._wait_s

    def send(self, neighbors: Container[EndpointId], out: list[GossipEffect]) -> None:
        """Send the queued ids as IHave messages to the recipients that are still neighbors.

        Peers that get the same ids are combined in one ``Send``.
        """
        queue, self._queue = self._queue, []
        self.due = inf
        batches: dict[tuple[EndpointId, ...], list[tuple[MessageId, int]]] = {}
        for to, message_id, hops in queue:
            batches.setdefault(to, []).append((message_id, hops))
        # Find the batches that each neighbor must receive. A batch is identified by its tuple of recipients.
        parts: dict[EndpointId, list[tuple[EndpointId, ...]]] = {}
        for to in batches:
            for peer in to:
                if peer in neighbors:
                    parts.setdefault(peer, []).append(to)
        alike: dict[tuple[tuple[EndpointId, ...], ...], list[EndpointId]] = {}
        for peer, keys in parts.items():
            alike.setdefault(tuple(keys), []).append(peer)
        for batch_keys, peers in alike.items():
            items = [item for key in batch_keys for item in batches[key]]
            for start in range(0, len(items), self._ids_per_frame):
                chunk = IHave(tuple(items[start : start + self._ids_per_frame]))
                out.append(Send(tuple(peers), self._topic_id, chunk))
