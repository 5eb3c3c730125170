"""Source trees: one tree of shortest paths per publisher, built by flood and prune as in DVMRP (RFC 1075).

A publisher's first small message is flooded. If a neighbor sends us a duplicate, it got the message from
another peer, so we skip it for the tree's later messages. A neighbor that depends on us sends no duplicate
and stays in the tree. The remaining links reach every peer without any control messages.
"""

from __future__ import annotations

from math import inf

from kukuri_sidecar.wire.gossip_messages import TREE_BYTES, Gossip
from kukuri_sidecar.wire.ids import EndpointId, MessageId

MAX_TREES = 1_024  # Limit on per-publisher trees over all topics; messages of an evicted tree are flooded.
MESSAGES = 16  # A publisher starts a new tree after this many messages, because neighbors change.
# A publisher that was idle for this long floods its next message, because its old tree may have broken.
SILENCE_S = 30.0
# After a neighbor requests a missing payload, we forward every payload to it for this long. Its usual
# upstream peer may be dropping payloads.
DOUBT_S = 60.0


class SourceTrees:
    """Tracks which neighbors we can skip because they get a publisher's messages from another peer.

    All topics share one instance, as tree ids are unique.
    """

    __slots__ = ("_doubted", "_served")

    def __init__(self) -> None:
        # Key: the id of a publisher's tree. Value: the neighbors that get its messages from another peer.
        self._served: dict[bytes, set[EndpointId]] = {}
        # Key: a neighbor that recently missed a payload. Value: the time until which we forward every payload
        # to it.
        self._doubted: dict[EndpointId, float] = {}

    def __len__(self) -> int:
        return len(self._served)

    def came_again(self, message: Gossip, sender: EndpointId, now: float) -> None:
        """Record that ``sender`` sent us a duplicate, which shows that another peer also forwards to it.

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
        """Resume forwarding every publisher's messages to ``peer``."""
        self._doubted.pop(peer, None)
        for served in self._served.values():
            served.discard(peer)

    def doubt(self, peer: EndpointId, now: float) -> None:
        """Forward every payload to ``peer`` for ``DOUBT_S`` seconds, because it has missed a payload."""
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
