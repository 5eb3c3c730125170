"""Source trees: one tree of shortest paths per publisher, built by flood and prune as in DVMRP (RFC 1075).

A publisher's first message is flooded. A neighbor that sends us a duplicate got the message from someone
else, so we stop forwarding the publisher's messages to that neighbor. A neighbor that depends on us sends no
duplicate, so we keep forwarding to it. This builds a spanning tree without any control messages.

Only messages that fit into one packet are cheap enough to flood. Larger messages use plain PlumTree.
"""

from __future__ import annotations

from math import inf

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.wire.gossip_messages import TREE_BYTES, Gossip
from kukuri_sidecar.wire.ids import EndpointId, MessageId

# Each publisher has its own broadcast tree. We track at most this many trees across all topics. Beyond that,
# we evict the oldest tree and fall back to flooding for that publisher.
MAX_TREES = 1_024
# A publisher rebuilds its broadcast tree after this many messages, because neighbors change over time.
MESSAGES = 16
# A publisher rebuilds its broadcast tree after being idle for this long, because links may have broken.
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
        self._served: BoundedMap[bytes, set[EndpointId]] = BoundedMap(MAX_TREES)
        # Key: a neighbor that recently missed a payload. Value: the time until which we forward all payloads
        # to that neighbor, even those that it should get from another peer.
        self._doubted: dict[EndpointId, float] = {}

    def __len__(self) -> int:
        return len(self._served)

    def came_again(self, message: Gossip, sender: EndpointId, now: float) -> None:
        """Use a duplicate from ``sender`` to prune the publisher's broadcast tree.

        The duplicate shows that ``sender`` got the message without our help, so later messages can skip
        ``sender``. We consider only a tree's first message, which is flooded over every link.
        """
        tree = message.tree
        if not tree or not message.id.startswith(tree) or now < self._doubted.get(sender, now):
            return
        served = self._served.get(tree)
        if served is None:
            served = self._served.add(tree, set())
        served.add(sender)

    def served(self, message: Gossip) -> set[EndpointId] | None:
        """Return the neighbors that get ``message`` from another peer and need no copy from us.

        Returns None if we know nothing about the publisher's broadcast tree.
        """
        return self._served.get(message.tree)

    def forget(self, peer: EndpointId) -> None:
        """Forget which publishers' messages ``peer`` gets from other neighbors."""
        self._doubted.pop(peer, None)
        for served in self._served.values():
            served.discard(peer)

    def doubt(self, peer: EndpointId, now: float) -> None:
        """Forward every payload to ``peer`` for ``DOUBT_S`` seconds, even if our link to it seems redundant.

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

        If this message starts a new tree, the tree id is a prefix of ``message_id``.
        """
        if not self._left or now >= self._last_at + SILENCE_S:
            self._tree, self._left = bytes(message_id[:TREE_BYTES]), MESSAGES
        self._left -= 1
        self._last_at = now
        return self._tree
