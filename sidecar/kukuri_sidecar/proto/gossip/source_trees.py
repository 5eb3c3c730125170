"""Source trees: one tree of shortest paths per publisher, built by flood and prune as in DVMRP (RFC 1075).

A publisher's first small message is flooded. A neighbor that sends us a duplicate has another upstream peer,
so we stop forwarding the publisher's messages to that neighbor. A neighbor that depends on us sends no
duplicate, so we keep forwarding to it. This builds a spanning tree without any control messages.
"""

from __future__ import annotations

from math import inf

from kukuri_sidecar.wire.gossip_messages import TREE_BYTES, Gossip
from kukuri_sidecar.wire.ids import EndpointId, MessageId

# Each publisher has its own broadcast tree. We track at most this many trees across all topics. Beyond that,
# we forget the oldest tree and flood its messages.
MAX_TREES = 1_024
# A publisher floods one message to find the shortest paths, and its next messages follow those paths. It
# floods again after this many messages, because neighbors change.
MESSAGES = 16
# After being idle for this long, a publisher floods its next message, because the old paths may have broken.
SILENCE_S = 30.0
# If a neighbor misses a payload, we forward all payloads to it for this long, instead of relying on other
# peers to deliver them.
DOUBT_S = 60.0


class SourceTrees:
    """Tracks which neighbors get a publisher's messages from another peer.

    We skip those neighbors when we forward that publisher's messages. One instance serves all topics, because
    each publisher's broadcast tree has an id that is unique across topics.
    """

    __slots__ = ("_doubted", "_served")

    def __init__(self) -> None:
        # Key: the id of one publisher's broadcast tree. Value: the neighbors that we can skip, because
        # another peer forwards that publisher's messages to them.
        self._served: dict[bytes, set[EndpointId]] = {}
        # Key: a neighbor that recently missed a payload. Value: the time until which we forward all payloads
        # to that neighbor, even those that it should get from another peer.
        self._doubted: dict[EndpointId, float] = {}

    def __len__(self) -> int:
        return len(self._served)

    def came_again(self, message: Gossip, sender: EndpointId, now: float) -> None:
        """Record a duplicate from ``sender``, which shows that ``sender`` has another upstream peer.

        Each publisher builds its own broadcast tree by flooding one message. A duplicate of that message
        removes our link to ``sender`` from the tree. Other duplicates have no effect.
        """
        tree = message.tree
        if not tree or not message.id.startswith(tree) or now < self._doubted.get(sender, now):
            return
        served = self._served.get(tree)
        if served is None:
            if len(self._served) >= MAX_TREES:
                del self._served[next(iter(self._served))]
            served = self._served[tree] = set()
        served.add(sender)

    def served(self, message: Gossip) -> set[EndpointId] | None:
        """Return the neighbors that get ``message`` from another peer and need no copy from us.

        Returns None if we know nothing about the publisher's broadcast tree.
        """
        return self._served.get(message.tree)

    def forget(self, peer: EndpointId) -> None:
        """Resume forwarding every publisher's messages to ``peer``."""
        self._doubted.pop(peer, None)
        for served in self._served.values():
            served.discard(peer)

    def doubt(self, peer: EndpointId, now: float) -> None:
        """Forward all payloads to ``peer`` for ``DOUBT_S`` seconds, even those that others should send it.

        Call this when ``peer`` has missed a payload.
        """
        self.forget(peer)
        self._doubted[peer] = now + DOUBT_S


class OwnTree:
    """Assigns a tree id to each message that we publish in a topic.

    Messages with the same tree id follow the same broadcast tree. We change the id regularly, so that peers
    build a fresh tree from their current links.
    """

    __slots__ = ("_last_at", "_left", "_tree")

    def __init__(self) -> None:
        self._tree = b""
        self._left = 0
        self._last_at = -inf

    def next(self, message_id: MessageId, now: float) -> bytes:
        """Return the id of the broadcast tree that our next message should follow.

        A new tree takes its id from the leading bytes of its first message's id.
        """
        if not self._left or now >= self._last_at + SILENCE_S:
            self._tree, self._left = bytes(message_id[:TREE_BYTES]), MESSAGES
        self._left -= 1
        self._last_at = now
        return self._tree
