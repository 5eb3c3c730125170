"""Which topics a peer may be in, so that its coming and going costs nothing in the others."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from kukuri_sidecar.wire.ids import EndpointId, TopicId


class Circles:
    """Anybody may be in an ordinary topic. A passive one concerns only the peers of its circle."""

    def __init__(self) -> None:
        self._ordinary: dict[TopicId, None] = {}
        self._circles: dict[TopicId, dict[EndpointId, None]] = {}
        self._by_peer: dict[EndpointId, dict[TopicId, None]] = {}

    def open(self, topic_id: TopicId, *, is_passive: bool) -> None:
        """Add a topic."""
        if is_passive:
            self._circles[topic_id] = {}
        else:
            self._ordinary[topic_id] = None

    def close(self, topic_id: TopicId) -> None:
        """Remove a topic."""
        if self.is_passive(topic_id):
            self.draw(topic_id, ())
            del self._circles[topic_id]
        else:
            del self._ordinary[topic_id]

    def draw(self, topic_id: TopicId, peers: Iterable[EndpointId]) -> list[EndpointId]:
        """Replace the circle of a passive topic, and return who is new in it."""
        before, after = self._circles[topic_id], dict.fromkeys(peers)
        self._circles[topic_id] = after
        for peer in (one for one in before if one not in after):
            del self._by_peer[peer][topic_id]
            if not self._by_peer[peer]:
                del self._by_peer[peer]
        fresh = [one for one in after if one not in before]
        for peer in fresh:
            self._by_peer.setdefault(peer, {})[topic_id] = None
        return fresh

    def is_passive(self, topic_id: TopicId) -> bool:
        """Return whether the topic waits for its members to call."""
        return topic_id in self._circles

    def peers_of(self, topic_id: TopicId) -> Collection[EndpointId]:
        """Return the circle of a passive topic."""
        return self._circles.get(topic_id, ())

    def topics_for(self, peer: EndpointId) -> list[TopicId]:
        """Return the topics that the peer may be in."""
        return [*self._ordinary, *self._by_peer.get(peer, ())]
