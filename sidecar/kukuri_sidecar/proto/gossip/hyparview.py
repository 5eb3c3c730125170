"""HyParView membership for one topic (Leitão et al., DSN 2007), wire-compatible with iroh-gossip v0.101.0.

This module does no I/O and identifies peers only by id.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import inf
from typing import TypeAlias

from msgspec import Struct

from kukuri_sidecar.proto.buckets import BucketPerKey
from kukuri_sidecar.proto.core import Rng, pick, sample
from kukuri_sidecar.proto.gossip.asked import Asked
from kukuri_sidecar.proto.gossip.config import MembershipConfig
from kukuri_sidecar.proto.gossip.events import (
    DownReason,
    DropPeer,
    GossipEffect,
    NeighborDown,
    NeighborUp,
    PeerDataLearned,
    Send,
    TurnedAway,
)
from kukuri_sidecar.proto.gossip.limits import PeerPolicy, TopicCounters
from kukuri_sidecar.proto.gossip.passive_view import PassiveView
from kukuri_sidecar.proto.gossip.requests import Request, Requests
from kukuri_sidecar.proto.gossip.rings import Rings
from kukuri_sidecar.proto.gossip.seekers import Seekers
from kukuri_sidecar.proto.gossip.shuffle_pace import ShufflePace
from kukuri_sidecar.proto.gossip.shuffles import ShuffleBuilder
from kukuri_sidecar.proto.patience import EXCHANGE_ROUND_TRIPS, patience_s
from kukuri_sidecar.wire.gossip_messages import (
    Disconnect,
    ForwardJoin,
    Join,
    Neighbor,
    PeerWithData,
    Priority,
    Shuffle,
    ShuffleReply,
)
from kukuri_sidecar.wire.ids import EndpointId, TopicId

SwarmMessage: TypeAlias = Join | ForwardJoin | Shuffle | ShuffleReply | Neighbor | Disconnect

# Backoff factor between attempts to fill free neighbor slots. It is small because we may need many attempts:
# when many nodes join at once, only one peer in five has room for us.
REFILL_BACKOFF = 1.5


class _Hold(Struct):
    """A connection that is kept open until ``deadline`` although the peer is not a neighbor."""

    deadline: float
    # True if we asked the peer to become our neighbor; False if the connection serves another purpose.
    is_choice: bool
    since: float


class HyParView:
    """The active and passive view of one topic.

    Methods do no I/O; they append effects to their ``out`` argument. Call ``on_deadline`` when
    ``now >= self.due``.
    """

    __slots__ = (
        "_answered",
        "_asked",
        "_config",
        "_counters",
        "_high_requests",
        "_holds",
        "_is_member",
        "_joins",
        "_may_echo",
        "_me",
        "_paused_until",
        "_peer_data",
        "_pending",
        "_policy",
        "_refill_at",
        "_refill_delay_s",
        "_rings",
        "_rng",
        "_seekers",
        "_shuffle_at",
        "_shuffle_delay_s",
        "_shuffle_pace",
        "_shuffles",
        "_topic_id",
        "active",
        "chosen",
        "due",
        "own_data",
        "passive",
    )

    def __init__(
        self,
        me: EndpointId,
        topic_id: TopicId,
        config: MembershipConfig,
        rng: Rng,
        *,
        own_data: bytes | None,
        policy: PeerPolicy,
        counters: TopicCounters,
        max_message_bytes: int,
        now: float,
    ) -> None:
        self._me = me
        self._topic_id = topic_id
        self._config = config
        self._rng = rng
        self._policy = policy
        self._counters = counters
        self.own_data = own_data
        self.active: dict[EndpointId, None] = {}
        # The neighbors that we picked ourselves, as opposed to those that approached us. Oldest first.
        self.chosen: dict[EndpointId, None] = {}
        # The encoded addresses of each peer that we track.
        self._peer_data: dict[EndpointId, bytes] = {}
        self.passive = PassiveView(config, rng, self._peer_data)
        self._shuffles = ShuffleBuilder(rng, self.active, self.passive, self._peer_data, max_message_bytes)
        self._seekers = Seekers(limit=config.max_seekers, keep_s=config.seeker_s)
        self._pending = Requests(config.request_timeout_s)
        # Key: a peer. Value: when we last accepted it as a neighbor. The oldest comes first.
        self._answered: dict[EndpointId, float] = {}
        self._asked = Asked(config)
        # The neighbors whose next Neighbor may be a reply to our answer, however late it comes.
        self._may_echo: set[EndpointId] = set()
        self._holds: dict[EndpointId, _Hold] = {}
        self._joins = BucketPerKey(config.joins_per_peer_s, config.joins_burst, config.max_peer_buckets)
        self._high_requests = BucketPerKey(
            config.high_requests_per_peer_s, config.high_requests_burst, config.max_peer_buckets
        )
        self._shuffle_at = now + config.shuffle_interval_s
        self._shuffle_delay_s = config.first_shuffle_s
        self._shuffle_pace = ShufflePace(config)
        self._refill_at = inf
        self._refill_delay_s = config.first_refill_s
        self._rings = Rings(rng)
        self._paused_until = -inf  # Until then we fill no free slot, so that a ring of requests ends.
        self._is_member = False  # True if we have ever had a neighbor in this topic.
        self.due = self._shuffle_at

    # --- input from the application and the transport ----------------------------------------------------

    def resize(self, config: MembershipConfig, now: float, out: list[GossipEffect]) -> None:
        """Apply the view sizes of ``config``: evict surplus neighbors, request missing ones."""
        self._config = self.passive.config = config
        while len(self.active) > config.active_view and (victim := self._pick_victim()):
            self._remove_active(victim, DownReason.EVICTED, now, out)
        self._schedule_refill(now)

    def shed(self, peer: EndpointId, now: float, out: list[GossipEffect]) -> None:
        """Evict ``peer`` if it is a neighbor, because another topic needs its place."""
        if peer in self.active:
            out.append(TurnedAway(self._topic_id, peer))
            self._remove_active(peer, DownReason.EVICTED, now, out)

    def join(self, peers: Iterable[EndpointId], now: float, out: list[GossipEffect]) -> None:
        """Ask ``peers`` to let us into the topic. Skip current neighbors, blocked peers and our own id.

        If we have had a neighbor in this topic before, we send a ``Neighbor`` request instead of a ``Join``.
        A ``Join`` would mark us as new, so peers would not announce the messages that we missed.
        """
        newly = []
        for peer in dict.fromkeys(p for p in peers if self.is_eligible(p) and p not in self.active):
            if not self.may_ask(peer, now):
                continue
            self.hold(peer, now, out, is_choice=True)
            if not (self._is_member and self._request(peer, Priority.HIGH, now, out, is_choice=True)):
                newly.append(peer)
                self._asked.note(peer, now)
        if newly:
            out.append(Send(tuple(newly), self._topic_id, Join(self.own_data)))

    def connection_closed(self, peer: EndpointId, now: float, out: list[GossipEffect]) -> None:
        """Handle the loss of the last connection to ``peer``, or a failed dial."""
        self._holds.pop(peer, None)
        self._asked.forget(peer)
        if peer in self.active:
            self._remove_active(peer, DownReason.CONNECTION_LOST, now, out)
            self._refill(now, out)
        elif peer in self.passive.leaving:
            # We expected this connection to close after a Disconnect message, so the peer stays in the
            # passive view.
            del self.passive.leaving[peer]
        elif self._pending.pop(peer, None) is not None:
            # The peer did not answer our request, so it counts as failed (HyParView paper, p. 7).
            self.passive.remove(peer)
            self._refill(now, out)
        self._forget_data(peer)

    def connection_opened(self, peer: EndpointId) -> None:
        """Answer the next Neighbor of ``peer``, which may have restarted."""
        self._may_echo.discard(peer)

    def quit(self, out: list[GossipEffect]) -> None:
        """Send Disconnect to every peer that counts us as a neighbor or may do so soon."""
        for peer in list(self.active):
            self._drop_active(peer, DownReason.LOCAL, out)
            self._send_disconnect(peer, out, alive=False)
        waiting = tuple(dict.fromkeys((*self._pending, *self._holds)))
        if waiting:
            out.append(Send(waiting, self._topic_id, Disconnect(alive=False)))
        self._pending.clear()
        self._holds.clear()
        out.extend(DropPeer(peer, self._topic_id) for peer in waiting)

    def apply_policy(self, now: float, out: list[GossipEffect]) -> None:
        """Disconnect from all blocked peers."""
        for peer in self._policy.blocked:
            self._pending.pop(peer, None)
            self._holds.pop(peer, None)
            self._asked.forget(peer)
            self.passive.remove(peer)
            if peer in self.active:
                self._drop_active(peer, DownReason.EVICTED, out)
                self._send_disconnect(peer, out, alive=True)
                self._refill(now, out)
                self._schedule_refill(now)
            self._forget_data(peer)

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return (current usage, maximum) for each resource limit, keyed by the limit's name."""
        config = self._config
        rated = max(len(self._joins), len(self._high_requests), len(self._answered))
        return {
            "gossip.pending": (len(self._pending), config.max_pending),
            "gossip.joining": (max(len(self._holds), len(self._asked)), config.max_joining),
            "gossip.reserve": (self.passive.reserve, config.max_reserve),
            "gossip.seekers": (len(self._seekers), config.max_seekers),
            "gossip.rated_peers": (rated, config.max_peer_buckets),
        }

    def needs(self, peer: EndpointId) -> bool:
        """Return whether this topic needs the connection to ``peer``."""
        return peer in self.active or peer in self._pending or peer in self._holds

    def is_eligible(self, peer: EndpointId) -> bool:
        """Return whether ``peer`` may enter the active or passive view: it is neither us nor blocked."""
        return peer != self._me and peer not in self._policy.blocked

    def may_ask(self, peer: EndpointId, now: float) -> bool:
        """Return whether both we and ``peer`` may have a place for each other."""
        return self._policy.places.may_ask(self._topic_id, peer, now)

    def is_newcomer(self, sender: EndpointId, message: SwarmMessage) -> bool:
        """Return whether ``sender`` is new to the topic.

        A new peer reaches us through a Join or a ForwardJoin. A ForwardJoin leaves a pending Neighbor request
        with ``is_choice=False``.
        """
        if isinstance(message, Join):
            return True
        request = self._pending.get(sender)
        return request is not None and not request.is_choice

    def hold(self, peer: EndpointId, now: float, out: list[GossipEffect], *, is_choice: bool) -> None:
        """Keep the connection to a non-neighbor open for ``join_grace_s``, or longer on a slow line.

        This gives the peer time to receive and answer a message from us, such as a Join.
        """
        self._holds.pop(peer, None)
        deadline = now + self._config.join_grace_s
        self._holds[peer] = _Hold(deadline, is_choice, now)
        self.due = min(self.due, deadline)
        if len(self._holds) > self._config.max_joining:
            oldest = next(iter(self._holds))
            del self._holds[oldest]
            if not self.needs(oldest):
                out.append(DropPeer(oldest, self._topic_id))

    def data_of(self, peer: EndpointId) -> bytes | None:
        """Return the encoded addresses of ``peer`` (unverified), or None if they are unknown."""
        return self._peer_data.get(peer)

    def pending(self) -> tuple[EndpointId, ...]:
        """Return the peers that have not answered our Neighbor message yet."""
        return tuple(self._pending)

    # --- handling incoming membership messages -----------------------------------------------------------

    def received(
        self, sender: EndpointId, message: SwarmMessage, now: float, out: list[GossipEffect]
    ) -> None:
        """Handle a membership message. ``sender`` must be neither blocked nor our own id."""
        accepted = True
        match message:
            case Join():
                accepted = self._on_join(sender, message.data, now, out)
            case ForwardJoin():
                self._on_forward_join(sender, message, now, out)
            case Shuffle():
                self._on_shuffle(sender, message, now, out)
            case ShuffleReply():
                self._on_shuffle_reply(sender, message, now, out)
            case Neighbor():
                accepted = self._on_neighbor(sender, message, now, out)
            case Disconnect():
                self._on_disconnect(sender, message, now, out)
                return
        if not accepted:
            self._send_disconnect(sender, out, alive=True, first=self._introduce(sender, now))
            if isinstance(message, Join | Neighbor):
                self._seekers.note(sender, self._checked(message.data), now)
        elif not self.needs(sender):
            out.append(DropPeer(sender, self._topic_id))

    def _on_join(self, sender: EndpointId, data: bytes | None, now: float, out: list[GossipEffect]) -> bool:
        # A joining peer is accepted even if a random neighbor must be evicted (HyParView paper, p. 6). Above
        # its rate limit it gets no more than a request of low priority: a free slot, and no ForwardJoin.
        is_within_rate = self._joins.of(sender).take_up_to(now, 1)
        if not is_within_rate and sender in self.active and self._has_just_answered(sender, now):
            self._counters.joins_refused += 1
            return True
        # Joins pile up while we are slow or a group's gate is shut. One set of walks serves them all.
        is_news = is_within_rate and not (sender in self._may_echo and self._has_just_answered(sender, now))
        priority = Priority.HIGH if is_within_rate else Priority.LOW
        if not self._add_active(sender, priority, now, out):
            self._counters.joins_refused += 1
            return False
        self._counters.joins += 1
        self._learn(sender, data, out)
        self._answer(sender, priority, now, out)
        others = tuple(peer for peer in self.active if peer != sender) if is_news else ()
        if others:
            # The received ``data`` may be oversized, so forward the stored copy, which passed the size check.
            data = self._peer_data.get(sender)
            message = ForwardJoin(PeerWithData(sender, data), self._config.active_walk_hops)
            out.append(Send(others, self._topic_id, message))
        return True

    def _on_forward_join(
        self, sender: EndpointId, message: ForwardJoin, now: float, out: list[GossipEffect]
    ) -> None:
        peer, data = message.peer
        if not self.is_eligible(peer):
            return
        # Limit the TTL: the sender may have set any value.
        hops = min(message.ttl, self._config.active_walk_hops)
        if peer in self.active:
            self._learn(peer, data, out)
            # The neighbor is joining again, so it has forgotten us. Send it a new Neighbor request.
            self._request(peer, Priority.HIGH, now, out, data=data)
        elif hops == 0 or len(self.active) <= 1:
            # The HyParView paper adds the peer at once. Like iroh-gossip, we send a Neighbor request and wait
            # for the answer, which keeps unreachable peers out of the active view.
            if not self._request(peer, Priority.HIGH, now, out, data=data):
                self._add_passive(peer, data, sender, out)
        else:
            if hops == self._config.passive_walk_hops:
                self._add_passive(peer, data, sender, out)
            onward = pick(self._rng, [p for p in self.active if p != sender])
            if peer not in self._pending and onward is not None:
                forward = ForwardJoin(PeerWithData(peer, self._checked(data)), hops - 1)
                out.append(Send((onward,), self._topic_id, forward))

    def _on_neighbor(
        self, sender: EndpointId, message: Neighbor, now: float, out: list[GossipEffect]
    ) -> bool:
        request = self._pending.pop(sender, None)
        hold = self._holds.pop(sender, None)
        # We accept a peer by sending a Neighbor message, and the peer may send one back. That echo is not a
        # new request, so it gets no reply and must not evict a neighbor.
        is_echo = request is None and (sender in self._may_echo or self._has_just_answered(sender, now))
        self._may_echo.discard(sender)
        was_asked = self._asked.answered(sender, now)
        if sender in self.active:
            self._learn(sender, message.data, out)
            if request is None and not is_echo:
                self._answer(sender, Priority.LOW if was_asked else message.priority, now, out)
            return True
        priority = message.priority
        if request is None and (is_echo or not self._high_requests.of(sender).take_up_to(now, 1)):
            priority = Priority.LOW
        # A low-priority request needs a free slot; a high-priority request may evict a neighbor.
        if not self._add_active(sender, priority, now, out):
            if was_asked:
                self._rings.refused_yes(now)
            return False
        if (request is not None and request.is_choice) or (hold is not None and hold.is_choice):
            self.chosen[sender] = None
        self._learn(sender, message.data, out)
        if request is None:
            # This may be a late yes, and the peer may have dropped us since. Our reply must not evict there.
            self._answer(sender, Priority.LOW if was_asked else priority, now, out)
        return True

    def _on_disconnect(
        self, sender: EndpointId, message: Disconnect, now: float, out: list[GossipEffect]
    ) -> None:
        self._pending.pop(sender, None)
        self._holds.pop(sender, None)
        was_asked = self._asked.answered(sender, now)
        if sender in self.active:
            reason = DownReason.EVICTED_US if message.alive else DownReason.LEFT
            self._remove_active(sender, reason, now, out)
            out.append(DropPeer(sender, self._topic_id))
            if message.alive and self.active:
                self._paused_until = now + self._rings.pause_s(self._answered.get(sender, -inf), now)
            self._refill(now, out, skip=sender)
        else:
            out.append(DropPeer(sender, self._topic_id))
            if not message.alive:
                self.passive.remove(sender)
            elif sender in self.passive:
                self.passive.leaving[sender] = None
            if message.alive and was_asked:
                self.passive.note_refusal(sender)
            self._schedule_refill(now)
        self._forget_data(sender)

    def _on_shuffle(self, sender: EndpointId, message: Shuffle, now: float, out: list[GossipEffect]) -> None:
        if not self.is_eligible(message.origin):
            return  # The Shuffle was started by a blocked peer or by ourselves.
        hops = min(message.ttl, self._config.shuffle_walk_hops)
        if hops > 0 and len(self.active) > 1:
            onward = pick(self._rng, [p for p in self.active if p not in (sender, message.origin)])
            if onward is not None:
                forward = Shuffle(message.origin, message.nodes, hops - 1)
                out.append(Send((onward,), self._topic_id, forward))
                return
            # There is no neighbor to forward the Shuffle to, so we answer it (iroh-gossip drops it).
        nodes = message.nodes[: self._config.max_nodes_per_message]
        for peer, data in nodes:
            self._add_passive(peer, data, sender, out)
        if message.origin not in self.active:
            if message.origin != sender and self._policy.places.is_full():
                return  # The reply could need a dial.
            self.hold(message.origin, now, out, is_choice=False)
        out.append(Send((message.origin,), self._topic_id, self._shuffles.reply(message.origin, len(nodes))))

    def _on_shuffle_reply(
        self, sender: EndpointId, message: ShuffleReply, now: float, out: list[GossipEffect]
    ) -> None:
        nodes = message.nodes[: self._config.max_nodes_per_message]
        for peer, data in nodes:
            self._add_passive(peer, data, sender, out)
        was_asked = sender in self._pending or sender in self.active
        if was_asked and nodes and nodes[0].endpoint_id in self.passive:
            self.passive.tips[nodes[0].endpoint_id] = None
        self._refill(now, out)

    # --- timers: request timeouts and periodic Shuffles --------------------------------------------------

    def on_deadline(self, now: float, out: list[GossipEffect]) -> None:
        """Expire unanswered requests and idle connections; refill the active view and shuffle when due."""
        self._expire_requests(now, out)
        for peer in [peer for peer, hold in self._holds.items() if now >= hold.deadline]:
            hold, grace_s = self._holds[peer], self._config.join_grace_s
            until = hold.since + patience_s(grace_s, self._policy.rtt_s(peer), EXCHANGE_ROUND_TRIPS)
            if now < until:  # The round trip may not have been known when the hold began.
                self._holds[peer] = _Hold(min(until, now + grace_s), hold.is_choice, hold.since)
                continue
            del self._holds[peer]
            if not self.needs(peer):
                out.append(DropPeer(peer, self._topic_id))
            self._forget_data(peer)
        if now >= self._refill_at:
            self._refill_at = inf
            longer = REFILL_BACKOFF * self._refill_delay_s
            self._refill_delay_s = min(longer, self._config.refill_interval_s)
            if not self.active:
                # Retry the peers that refused us: without neighbors we cannot learn of new peers.
                self.passive.refused.clear()
            self._refill(now, out)
        if now >= self._shuffle_at:
            self._shuffle_at = now + self._config.shuffle_interval_s
            self._shuffle_delay_s *= 2
            self._schedule_shuffle(now)
            known = len(self.passive) + self.passive.reserve
            if self._shuffle_pace.take(tuple(self.active), self.own_data, known, now):
                self._shuffle(out)
                self.passive.refused.clear()
                self._schedule_refill(now)
        self.due = min(
            self._shuffle_at,
            self._refill_at,
            self._pending.due(),
            min((hold.deadline for hold in self._holds.values()), default=inf),
        )

    def _expire_requests(self, now: float, out: list[GossipEffect]) -> None:
        expired = self._pending.expired(now)
        for peer in expired:
            request = self._pending.pop(peer)
            self.passive.remove(peer)
            # A slow dial may have caused the timeout. Keep the connection open for a late reply.
            if peer not in self.active:
                self.hold(peer, now, out, is_choice=request.is_choice)
        if expired:
            self._refill(now, out)

    def _shuffle(self, out: list[GossipEffect]) -> None:
        target = pick(self._rng, list(self.active))
        if target is None or self._policy.places.is_full():
            return
        message = self._shuffles.shuffle(PeerWithData(self._me, self.own_data), target, self._config)
        out.append(Send((target,), self._topic_id, message))

    # --- maintaining the active and passive views --------------------------------------------------------

    def _add_active(self, peer: EndpointId, priority: Priority, now: float, out: list[GossipEffect]) -> bool:
        """Make ``peer`` a neighbor if it is not one yet; return False when there is no slot for it."""
        if peer in self.active:
            return True
        if not self._policy.places.takes(self._topic_id, peer):
            out.append(TurnedAway(self._topic_id, peer))
            return False
        if len(self.active) >= self._config.active_view:
            victim = None if priority is Priority.LOW else self._pick_victim()
            if victim is None:
                return False
            self._remove_active(victim, DownReason.EVICTED, now, out)
        self.passive.promote(peer)
        self._seekers.take(peer)
        self.active[peer] = None
        self._is_member = True
        self._schedule_shuffle(now)
        out.append(NeighborUp(self._topic_id, peer))
        return True

    def _pick_victim(self) -> EndpointId | None:
        """Pick a random neighbor to evict.

        To resist eclipse attacks, we protect the pinned peers plus ``config.protected`` other neighbors.
        Protection goes first to neighbors that we chose ourselves, then to the oldest. In a full view, at
        least one neighbor stays unprotected.
        """
        pinned = [p for p in self.active if p in self._policy.pinned]
        others = [p for p in (*self.chosen, *self.active) if p not in self._policy.pinned]
        protected = pinned + list(dict.fromkeys(others))[: self._config.protected]
        protected = protected[: self._config.active_view - 1]
        return pick(self._rng, [p for p in self.active if p not in protected])

    def _remove_active(
        self, peer: EndpointId, reason: DownReason, now: float, out: list[GossipEffect]
    ) -> None:
        self._drop_active(peer, reason, out)
        if reason is DownReason.EVICTED:
            self._send_disconnect(peer, out, alive=True, first=self._introduce(peer, now))
        if reason in (DownReason.EVICTED, DownReason.EVICTED_US):
            self._add_passive(peer, None, None, out)
            self.passive.leaving[peer] = None
        self._paused_until = -inf
        self._refill_delay_s = self._config.first_refill_s
        self._shuffle_delay_s = self._config.first_shuffle_s
        self._schedule_refill(now)
        self._schedule_shuffle(now)

    def _drop_active(self, peer: EndpointId, reason: DownReason, out: list[GossipEffect]) -> None:
        del self.active[peer]
        self.chosen.pop(peer, None)
        self._may_echo.discard(peer)
        # Cancel our Neighbor request, so that a late answer is not matched to it.
        self._pending.pop(peer, None)
        out.append(NeighborDown(self._topic_id, peer, reason))

    def _add_passive(
        self,
        peer: EndpointId,
        data: bytes | None,
        source: EndpointId | None,
        out: list[GossipEffect],
    ) -> None:
        if not self.is_eligible(peer):
            return
        if peer not in self.active and peer not in self.passive:
            for evicted in self.passive.add(peer, data, source):
                self._forget_data(evicted)
        self._learn(peer, data, out)

    def _refill(self, now: float, out: list[GossipEffect], skip: EndpointId | None = None) -> None:
        """Send Neighbor requests to passive peers to fill the active view (HyParView paper, p. 7)."""
        waiting = sum(1 for peer in self._pending if peer not in self.active)
        free = self._config.active_view - len(self.active) - waiting
        if free <= 0:
            return
        if now < self._paused_until:
            self._refill_at = self._paused_until
            self.due = min(self.due, self._refill_at)
            return
        if all(peer in self._pending for peer in self.passive):
            self.passive.take_reserve(lambda peer: self.is_eligible(peer) and peer not in self.active)
        chosen = self._ask_first(now, skip)[:free]
        candidates = [
            p
            for p in self.passive
            if p not in self._pending and p not in self.passive.refused and p != skip and p not in chosen
        ]
        candidates = [peer for peer in candidates if self.may_ask(peer, now)]
        chosen += sample(self._rng, candidates, free - len(chosen))
        for i, peer in enumerate(chosen):
            priority = Priority.LOW if self.active or i else Priority.HIGH
            self.passive.tips.pop(peer, None)
            self._request(peer, priority, now, out, data=self._seekers.take(peer), is_choice=True)

    def _schedule_refill(self, now: float) -> None:
        if self._refill_at == inf and len(self.active) < self._config.active_view:
            self._refill_at = now + self._refill_delay_s
            self.due = min(self.due, self._refill_at)

    def _schedule_shuffle(self, now: float) -> None:
        """Bring the next Shuffle forward if the active view is not full, to learn of more peers."""
        if len(self.active) < self._config.active_view:
            self._shuffle_at = min(self._shuffle_at, now + self._shuffle_delay_s)
            self.due = min(self.due, self._shuffle_at)

    def _seeking(self, now: float) -> list[EndpointId]:
        """Return the peers that we recently refused as neighbors and could still accept, newest first."""
        return [p for p in self._seekers.fresh(now) if p not in self.active and self.is_eligible(p)]

    def _ask_first(self, now: float, skip: EndpointId | None) -> list[EndpointId]:
        """Return the peers that are probably looking for a neighbor, best candidates first.

        The best candidates recently asked to be our neighbor when we had no room. Next come the peers that
        were recommended to us, unless they have already refused us.
        """
        named = [peer for peer in reversed(self.passive.tips) if peer not in self.passive.refused]
        likely = dict.fromkeys(self._seeking(now) + named)
        return [
            peer for peer in likely if peer not in self._pending and peer != skip and self.may_ask(peer, now)
        ]

    def _introduce(self, peer: EndpointId, now: float) -> PeerWithData | None:
        """Pick another peer that needs a neighbor, to recommend it to ``peer``.

        The candidates are the peers that we recently refused. Each is recommended only once.
        """
        other = next((seeker for seeker in self._seeking(now) if seeker != peer), None)
        return None if other is None else PeerWithData(other, self._seekers.take(other))

    # --- sending Neighbor and Disconnect messages --------------------------------------------------------

    def _request(
        self,
        peer: EndpointId,
        priority: Priority,
        now: float,
        out: list[GossipEffect],
        *,
        data: bytes | None = None,
        is_choice: bool = False,
    ) -> bool:
        """Ask ``peer`` to be our neighbor; return False if there is no room for it or its request."""
        if peer in self._pending:
            return True
        if len(self._pending) >= self._config.max_pending or not self.may_ask(peer, now):
            return False
        deadline = now + self._asked.patience_s(now)
        self._pending[peer] = Request(deadline, is_choice)
        self._asked.note(peer, now)
        self.due = min(self.due, deadline)
        self._learn(peer, data, out)
        out.append(Send((peer,), self._topic_id, Neighbor(priority, self.own_data)))
        return True

    def _answer(self, peer: EndpointId, priority: Priority, now: float, out: list[GossipEffect]) -> None:
        """Send a Neighbor message to tell ``peer`` that we accepted it."""
        self._may_echo.add(peer)
        self._answered.pop(peer, None)
        self._answered[peer] = now
        if len(self._answered) > self._config.max_peer_buckets:
            del self._answered[next(iter(self._answered))]
        out.append(Send((peer,), self._topic_id, Neighbor(priority, self.own_data)))

    def _has_just_answered(self, peer: EndpointId, now: float) -> bool:
        return now < self._answered.get(peer, -inf) + self._config.answer_interval_s

    def _send_disconnect(
        self, peer: EndpointId, out: list[GossipEffect], *, alive: bool, first: PeerWithData | None = None
    ) -> None:
        # Before disconnecting, send the peer a list of other topic members so that it can replace us.
        # iroh-gossip does the same (hyparview.rs:363).
        count = self._config.shuffle_active + self._config.shuffle_passive
        out.append(Send((peer,), self._topic_id, self._shuffles.reply(peer, count, first=first)))
        out.append(Send((peer,), self._topic_id, Disconnect(alive)))
        out.append(DropPeer(peer, self._topic_id))

    # --- storing the encoded addresses of peers ----------------------------------------------------------

    def _checked(self, data: bytes | None) -> bytes | None:
        return None if data is None or len(data) > self._config.max_peer_data_bytes else data

    def _learn(self, peer: EndpointId, data: bytes | None, out: list[GossipEffect]) -> None:
        """Store the encoded addresses of a peer that we track; emit ``PeerDataLearned`` if they changed."""
        data = self._checked(data)
        if data is None or self._peer_data.get(peer) == data:
            return
        if peer in self.passive or self.needs(peer):
            self._peer_data[peer] = data
            if data:
                out.append(PeerDataLearned(peer, data))

    def _forget_data(self, peer: EndpointId) -> None:
        if peer not in self.passive and not self.needs(peer):
            self._peer_data.pop(peer, None)
