"""Source trees: one tree of shortest paths per publisher, built by flood and prune as in DVMRP (RFC 1075).

A publisher's first small message is flooded. A neighbor that sends us a duplicate evidently has another
source, so we skip that neighbor for later messages of the same tree. A neighbor that got the message from us
first sends no duplicate, so its link stays in the tree. The remaining links reach every peer, and no control
messages are needed.
"""

from __future__ import annotations

from math import inf

from kukuri_sidecar.wire.gossip_messages import TREE_BYTES, Gossip
from kukuri_sidecar.wire.ids import EndpointId, MessageId

MAX_TREES = 1_024  # Limit on per-publisher trees over all topics; messages of an evicted tree are flooded.
MESSAGES = 16  # A publisher starts a new tree after this many messages, because neighbors change.
# After a pause this long the next message is flooded again, in case a link of the old tree has failed.
SILENCE_S = 30.0
# A neighbor that had to request a payload is sent every payload for this long, because its usual source may
# be dropping payloads.
DOUBT_S = 60.0


class SourceTrees:
    """Tracks, per publisher tree, the neighbors that get its messages from other peers and can be skipped.

    All topics share one instance, as tree ids are unique.
    """

    __slots__ = ("_doubted", "_served")

    def __init__(self) -> None:
        # Maps each tree id to the neighbors that get the tree's messages from other peers.
        self._served: dict[bytes, set[EndpointId]] = {}
        # Maps each neighbor that missed a payload to a deadline. Until then we forward to it even if it seems
        # to have another source.
        self._doubted: dict[EndpointId, float] = {}

    def __len__(self) -> int:
        return len(self._served)

    def came_again(self, message: Gossip, sender: EndpointId, now: float) -> None:
        """Record that ``sender`` sent us a duplicate, which shows that it has another source.

        If the duplicate is the first message of a publisher's tree, we stop forwarding that tree's later
        messages to ``sender``.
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
        """Return the neighbors that get this payload from other peers; None when none are known."""
        return self._served.get(message.tree)

    def forget(self, peer: EndpointId) -> None:
        """Forget that ``peer`` has other sources, so that every publisher's messages are forwarded to it."""
        self._doubted.pop(peer, None)
        for served in self._served.values():
            served.discard(peer)

    def doubt(self, peer: EndpointId, now: float) -> None:
        """Forward every payload to ``peer`` for ``DOUBT_S``, because its other sources failed to deliver."""
        self.forget(peer)
        self._doubted[peer] = now + DOUBT_S


class OwnTree:
    """Assigns a broadcast tree id to each message that we publish in one topic."""

    __slots__ = ("_last_at", "_left", "_tree")

    def __init__(self) -> None:
        self._tree = b""
        self._left = 0
        self._last_at = -inf

    def next(self, message_id: MessageId, now: float) -> bytes:
        """Return the tree id for a new message. A tree id is a prefix of the id of its first message."""
        if not self._left or now >= self._last_at + SILENCE_S:
            self._tree, self._left = bytes(message_id[:TREE_BYTES]), MESSAGES
        self._left -= 1
        self._last_at = now
        return self._tree
