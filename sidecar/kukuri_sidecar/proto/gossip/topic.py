"""Combines the membership, broadcast and partition detection of one topic."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.gossip.config import GossipCoreConfig, MembershipConfig
from kukuri_sidecar.proto.gossip.copies import Copies
from kukuri_sidecar.proto.gossip.events import (
    DownReason,
    GossipEffect,
    NeighborDown,
    NeighborUp,
    PeerDataLearned,
)
from kukuri_sidecar.proto.gossip.hyparview import HyParView
from kukuri_sidecar.proto.gossip.limits import PeerPolicy, TopicCounters, Total
from kukuri_sidecar.proto.gossip.payload_cache import PayloadCache
from kukuri_sidecar.proto.gossip.plumtree import PlumTree
from kukuri_sidecar.proto.gossip.probe import Probe
from kukuri_sidecar.proto.gossip.source_trees import SourceTrees
from kukuri_sidecar.wire.gossip_messages import (
    Disconnect,
    Gossip,
    GossipMessage,
    Graft,
    IHave,
    Prune,
    max_content_bytes,
)
from kukuri_sidecar.wire.ids import EndpointId, TopicId

Accept = Callable[[TopicId, EndpointId, Gossip, float], bool]
"""Callback ``(topic_id, sender, message, now)`` that decides if a new message is delivered and forwarded."""


class Topic:
    """Gossip state of one topic.

    Routes each message to HyParView (``membership``) or PlumTree (``tree``), and tells PlumTree when the
    neighbors change.
    """

    __slots__ = ("counters", "max_content_bytes", "membership", "probe", "tree")

    def __init__(
        self,
        me: EndpointId,
        topic_id: TopicId,
        config: GossipCoreConfig,
        rng: Rng,
        *,
        own_data: bytes | None,
        policy: PeerPolicy,
        payloads: PayloadCache,
        missing_total: Total,
        digest: Callable[[bytes], bytes],
        accept: Accept,
        copies: Copies,
        trees: SourceTrees,
        max_message_bytes: int,
        now: float,
    ) -> None:
        self.max_content_bytes = max_content_bytes(max_message_bytes)
        self.counters = TopicCounters()
        self.membership = HyParView(
            me,
            topic_id,
            config.membership,
            rng,
            own_data=own_data,
            policy=policy,
            counters=self.counters,
            max_message_bytes=max_message_bytes,
            now=now,
        )
        self.tree = PlumTree(
            topic_id,
            config.broadcast,
            payloads=payloads,
            missing_total=missing_total,
            digest=digest,
            accept=lambda sender, message, now: accept(topic_id, sender, message, now),
            copies=copies,
            trees=trees,
            counters=self.counters,
            max_message_bytes=max_message_bytes,
        )

        self.probe = Probe(topic_id, config.probe, rng, self.counters, now)

    @property
    def due(self) -> float:
        """When to call ``on_deadline`` next. The time may be earlier than needed, but never later."""
        return min(self.membership.due, self.tree.due, self.probe.due)

    def received(
        self, sender: EndpointId, message: GossipMessage, now: float, out: list[GossipEffect]
    ) -> bool:
        """Handle a message; return True if it was a membership message.

        After a membership message, the caller must close the connections that no topic needs any more.
        """
        # Gossip is the most frequent type, so it bypasses the match statement, which costs 0.3 µs more.
        if isinstance(message, Gossip):
            self.tree.gossip(sender, message, now, out)
            if now >= self.probe.note_at and message.id in self.tree.seen:
                self.probe.note_message(message.id, now)
            return False
        match message:
            case IHave():
                self.tree.ihave(sender, message, now)
            case Graft():
                self.tree.graft(sender, message, now, out)
                if self.probe.grafted(sender, message.id, self.membership, now):
                    self.membership.join((sender,), now, out)
            case Prune():
                self.tree.prune(sender)
            case _:
                start = len(out)
                is_newcomer = self.membership.is_newcomer(sender, message)
                self.membership.received(sender, message, now, out)
                self._settle(out, start, now)
                if isinstance(message, Disconnect) and not message.alive:
                    self._forget(sender)
                if not is_newcomer and any(isinstance(effect, NeighborUp) for effect in out[start:]):
                    self.tree.offer_recent(sender, now)
                return True
        return False

    def connection_closed(self, peer: EndpointId, now: float, out: list[GossipEffect]) -> None:
        """Handle the loss of the last connection to ``peer``."""
        start = len(out)
        self.membership.connection_closed(peer, now, out)
        self._settle(out, start, now)
        self.tree.forget_promises(peer)

    def apply_policy(self, blocked: Iterable[EndpointId], now: float, out: list[GossipEffect]) -> None:
        """Disconnect from the blocked peers and forget them."""
        start = len(out)
        self.membership.apply_policy(now, out)
        self._settle(out, start, now)
        for peer in blocked:
            self._forget(peer)

    def shed(self, peer: EndpointId, now: float, out: list[GossipEffect]) -> None:
        """Evict ``peer`` if it is a neighbor."""
        start = len(out)
        self.membership.shed(peer, now, out)
        self._settle(out, start, now)

    def resize(self, config: MembershipConfig, now: float, out: list[GossipEffect]) -> None:
        """Apply the view sizes of ``config``, evicting or requesting neighbors as needed."""
        start = len(out)
        self.membership.resize(config, now, out)
        self._settle(out, start, now)

    def quit(self, out: list[GossipEffect]) -> None:
        """Leave the topic; the object cannot be used afterwards."""
        self.membership.quit(out)
        self.tree.close()

    def on_deadline(self, now: float, out: list[GossipEffect]) -> None:
        """Run the membership, broadcast and partition detection timers that have expired by ``now``."""
        if now >= self.membership.due:
            start = len(out)
            self.membership.on_deadline(now, out)
            self._settle(out, start, now)
        if now >= self.tree.due:
            self.tree.on_deadline(now, out)
        if now >= self.probe.due:
            self.probe.on_deadline(now, self.membership, out)

    def _forget(self, peer: EndpointId) -> None:
        """Drop our reasons to dial a peer that has left or is blocked, even if it was no neighbor."""
        self.tree.forget_promises(peer)
        self.probe.forget(peer)

    def _settle(self, out: list[GossipEffect], start: int, now: float) -> None:
        """Tell PlumTree and the partition detector about the neighbor changes in ``out[start:]``."""
        for effect in out[start:]:
            if isinstance(effect, NeighborUp):
                self.tree.neighbor_up(effect.peer, now)
                self.probe.remember(effect.peer, self.membership.data_of(effect.peer), now)
            elif isinstance(effect, NeighborDown):
                self.tree.neighbor_down(effect.peer, now, out)
                if effect.reason is DownReason.CONNECTION_LOST:
                    self.tree.cut_off()
                if effect.reason is not DownReason.LEFT:
                    self.probe.remember(effect.peer, None, now)
                if not self.membership.active:
                    self.probe.lonely(now)
            elif isinstance(effect, PeerDataLearned):
                self.probe.learn_data(effect.peer, effect.data)
