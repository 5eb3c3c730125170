"""Source trees: one tree of shortest paths per publisher, built by flood and prune as in DVMRP (RFC 1075).

The first small message of a publisher is flooded. A neighbor that sends it to us although we have it got it
from another peer, so later messages of the same tree are not sent there. A neighbor that first got it from us
never sends it back: that link stays in the tree, and such links reach every peer. This needs no control
messages.
"""

from __future__ import annotations

from math import inf

from kukuri_sidecar.wire.gossip_messages import TREE_BYTES, Gossip
from kukuri_sidecar.wire.ids import EndpointId, MessageId

MAX_TREES = 1_024  # for all topics; messages of a forgotten tree are flooded
MESSAGES = 16  # messages per tree; then a new one is built, because neighbors change
# After a pause this long the next message is flooded again, in case a link of the old tree has failed.
SILENCE_S = 30.0
# A neighbor that had to request a payload gets every payload for this long: its source may be dropping them.
DOUBT_S = 60.0


class SourceTrees:
    """For each tree, the neighbors that other peers serve. Shared by all topics, as tree ids are unique."""

    __slots__ = ("_doubted", "_served")

    def __init__(self) -> None:
        self._served: dict[bytes, set[EndpointId]] = {}  # tree -> neighbors that need nothing from us
        self._doubted: dict[EndpointId, float] = {}  # neighbors that need everything -> until when

    def __len__(self) -> int:
        return len(self._served)

    def came_again(self, message: Gossip, sender: EndpointId, now: float) -> None:
        """Record that ``sender`` got a message from another peer, if it is the first message of its tree."""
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
        """Send everything to ``peer`` until the next trees are built."""
        self._doubted.pop(peer, None)
        for served in self._served.values():
            served.discard(peer)

    def doubt(self, peer: EndpointId, now: float) -> None:
        """Send everything to a neighbor for a while, because other peers failed to serve it."""
        self.forget(peer)
        self._doubted[peer] = now + DOUBT_S


class OwnTree:
    """The tree that our own messages in one topic follow."""

    __slots__ = ("_last_at", "_left", "_tree")

    def __init__(self) -> None:
        self._tree = b""
        self._left = 0
        self._last_at = -inf

    def next(self, message_id: MessageId, now: float) -> bytes:
        """Return the tree id for a new message. The first message of a tree gives it its id."""
        if not self._left or now >= self._last_at + SILENCE_S:
            self._tree, self._left = bytes(message_id[:TREE_BYTES]), MESSAGES
        self._left -= 1
        self._last_at = now
        return self._tree
