"""Detects and heals partitions of a topic's swarm.

In iroh-gossip a partition never heals, because the nodes on each side fill their views from that side. So we
periodically send a non-neighbor a probe: an IHave for a message that every topic member should have by now. A
peer that requests the message must be in another partition, and we send it the payload and a Join. This works
with iroh-gossip nodes too, as they answer IHaves from non-neighbors.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from math import ceil, inf

from msgspec import Struct

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.core import Rng, pick
from kukuri_sidecar.proto.gossip.config import ProbeConfig
from kukuri_sidecar.proto.gossip.events import GossipEffect, PeerDataLearned, Send
from kukuri_sidecar.proto.gossip.hyparview import HyParView
from kukuri_sidecar.proto.gossip.limits import TopicCounters
from kukuri_sidecar.wire.gossip_messages import IHave
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId

PROBE_ROUND = 1  # The hop count in the IHaves that this module sends. Any plausible value will do.
# On average, every fourth partition check targets a peer in the passive view. The others target former
# neighbors or discovered peers.
PASSIVE_EVERY = 4
# A probe is an IHave that tests whether a peer missed a message. We track this many unanswered probes. That
# is ample, because we send one every 20 s and any answer arrives within a second.
MAX_PROBED = 16
# Each probe interval is jittered by ``SPREAD / 2`` (25 %) up or down, so that nodes do not all probe at once.
SPREAD = 0.5
# Ours: probes fall on multiples of this, so that many topics share a wake-up. The shortest jitter is 2.5 s.
GRID_S = 0.25


class _Member(Struct):
    """A present or former member of the topic, and its encoded addresses."""

    heard_at: float
    data: bytes | None


class Probe:
    """Detects network partitions.

    A broadcast reaches every connected member, so a peer that missed one is probably in another partition. We
    periodically test one non-neighbor for a missed broadcast.
    """

    __slots__ = (
        "_config",
        "_counters",
        "_discovered",
        "_has_network_changed",
        "_joins",
        "_members",
        "_messages",
        "_probed",
        "_quiet_at",
        "_rng",
        "_topic_id",
        "due",
        "note_at",
    )

    def __init__(
        self, topic_id: TopicId, config: ProbeConfig, rng: Rng, counters: TopicCounters, now: float
    ) -> None:
        self._topic_id = topic_id
        self._config = config
        self._rng = rng
        self._counters = counters
        # Current and former neighbors, kept so that we can reach them again after a network partition. The
        # least recently updated peer comes first.
        self._members: BoundedMap[EndpointId, _Member] = BoundedMap(config.max_remembered)
        # Ordered set of the topic members that peer discovery has found, oldest first.
        self._discovered: BoundedMap[EndpointId, None] = BoundedMap(config.max_discovered)
        # A sample of recent broadcasts, as (time seen, id), oldest first. We later check whether these
        # broadcasts also reached other peers.
        self._messages: deque[tuple[float, MessageId]] = deque()
        # Our unanswered probes, oldest first. Key: the probed peer. Value: the id in the IHave that we sent.
        self._probed: BoundedMap[EndpointId, MessageId] = BoundedMap(MAX_PROBED)
        self._joins = TokenBucket(1 / config.join_interval_s, 1)
        self._quiet_at = now
        self._has_network_changed = False
        # The earliest time for the next call to ``note_message``. Calls are limited to one per second.
        self.note_at = 0.0
        self.due = self._after(now, config.interval_s)

    # --- remembering messages and peers, to detect network partitions later ------------------------------

    def note_message(self, message_id: MessageId, now: float) -> None:
        """Remember a message id. If a peer later turns out to lack this message, we suspect a partition.

        We sample one id per second, so call this only if ``now >= note_at``.
        """
        self.note_at = now + 1.0
        self._messages.append((now, message_id))
        while self._messages[0][0] < now - self._config.max_age_s:
            self._messages.popleft()

    def remember(self, peer: EndpointId, data: bytes | None, now: float) -> None:
        """Remember a current or former neighbor and its addresses, to reach it again after a partition."""
        old = self._members.get(peer)
        self._members.renew(peer, _Member(now, data or (old.data if old else None)))

    def learn_data(self, peer: EndpointId, data: bytes) -> None:
        """Update the stored addresses of a current or former neighbor. Any other peer is ignored."""
        if (member := self._members.get(peer)) is not None:
            member.data = data

    def forget(self, peer: EndpointId) -> None:
        """Stop probing ``peer``, because it has left the topic or is blocked."""
        self._members.pop(peer, None)
        self._discovered.pop(peer, None)

    def discovered(self, peers: Iterable[EndpointId]) -> None:
        """Remember newly discovered topic members, to test later whether they are in another partition."""
        for peer in peers:
            self._discovered.renew(peer, None)

    def lonely(self, now: float) -> None:
        """Try to rejoin the topic within one second, because we have lost our last neighbor."""
        self.due = min(self.due, now + 1.0)

    def network_changed(self, now: float) -> None:
        """Check within one second whether the network change has cut us off from other topic members."""
        self._has_network_changed = True
        self.due = min(self.due, now + 1.0)

    def grafted(
        self, sender: EndpointId, message_id: MessageId | None, membership: HyParView, now: float
    ) -> bool:
        """Handle a Graft; return whether we should send ``sender`` a Join to heal a partition.

        Our probes are IHaves for messages that every topic member should already have. A peer that answers a
        probe with a Graft has missed the message, so it is probably in another partition.
        """
        if message_id is None or self._probed.get(sender) != message_id:
            return False
        del self._probed[sender]
        self._counters.probes_answered += 1
        return sender not in membership.active and self._joins.take(now)

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return (current usage, maximum) for each resource limit, keyed by the limit's name."""
        return {
            "gossip.remembered": (len(self._members), self._config.max_remembered),
            "gossip.discovered": (len(self._discovered), self._config.max_discovered),
            "gossip.probed": (len(self._probed), MAX_PROBED),
        }

    # --- periodically checking for a network partition ---------------------------------------------------

    def on_deadline(self, now: float, membership: HyParView, out: list[GossipEffect]) -> None:
        """Probe for a partition by sending one non-neighbor an IHave for a recent message.

        If the peer requests the message, it missed the broadcast and is probably in another partition. If we
        have no neighbors or no recent message, we may send a rate-limited Join instead.
        """
        config = self._config
        is_lonely = not membership.active
        self.due = self._after(now, config.join_interval_s if is_lonely else config.interval_s)
        has_network_changed, self._has_network_changed = self._has_network_changed, False
        target = self._pick(membership)
        if target is None or not membership.may_ask(target, now):
            return
        message_id = self._message(now)
        if message_id is not None and not is_lonely:
            self._announce(target, message_id, now, membership, out)
            return
        is_quiet = len(membership.active) < config.quiet_neighbors and now >= self._quiet_at
        if (is_lonely or has_network_changed or is_quiet) and self._joins.take(now):
            self._quiet_at = now + config.quiet_interval_s
            self._emit_address(target, out)
            membership.join((target,), now, out)

    def _announce(
        self,
        target: EndpointId,
        message_id: MessageId,
        now: float,
        membership: HyParView,
        out: list[GossipEffect],
    ) -> None:
        self._counters.probes += 1
        self._probed.renew(target, message_id)
        membership.hold(target, now, out, is_choice=False)
        self._emit_address(target, out)
        out.append(Send((target,), self._topic_id, IHave(((message_id, PROBE_ROUND),))))

    def _emit_address(self, target: EndpointId, out: list[GossipEffect]) -> None:
        """Emit the stored addresses of ``target``, so that the I/O layer can dial it."""
        member = self._members.get(target)
        if member is not None and member.data:
            out.append(PeerDataLearned(target, member.data))

    def _message(self, now: float) -> MessageId | None:
        """Return the id of the newest message that every topic member should have by now, if any."""
        config = self._config
        for at, message_id in reversed(self._messages):
            if now >= at + config.min_age_s:
                return message_id if now < at + config.max_age_s else None
        return None

    def _pick(self, membership: HyParView) -> EndpointId | None:
        """Pick a non-neighbor to test for a network partition; return None if there is no candidate.

        We prefer former neighbors and discovered peers that are not in the passive view, because HyParView
        does not normally contact them.
        """

        def is_candidate(peer: EndpointId) -> bool:
            return not membership.needs(peer) and membership.is_eligible(peer)

        strangers = [p for p in (*self._members, *self._discovered) if p not in membership.passive]
        lost = [p for p in dict.fromkeys(strangers) if is_candidate(p)]
        known = [p for p in membership.passive if is_candidate(p)]
        if not lost or (known and self._rng.randrange(PASSIVE_EVERY) == 0):
            return pick(self._rng, known)
        return pick(self._rng, lost)

    def _after(self, now: float, interval_s: float) -> float:
        due = now + interval_s * (1 - SPREAD / 2 + SPREAD * self._rng.random())
        return ceil(due / GRID_S) * GRID_S if due < inf else inf
