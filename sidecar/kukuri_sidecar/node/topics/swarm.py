"""Drives the gossip state machine: decodes and encodes its frames, and leases connections.

Payload formats and join policy are left to the ``SwarmOwner``, and the frames travel on ``TopicStreams``.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from math import inf
from weakref import WeakKeyDictionary

import anyio
from msgspec import Struct

from kukuri_sidecar.errors import DecodeError, SidecarError
from kukuri_sidecar.net.movable_timer import SLACK_S
from kukuri_sidecar.net.quic import ConnectionLost
from kukuri_sidecar.net.soon import loop_time
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.peers.held_payloads import HeldPayload
from kukuri_sidecar.node.peers.link import Frame, Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.peers.protocols import StreamHandler
from kukuri_sidecar.node.peers.reputation import Reputation
from kukuri_sidecar.node.topics.link_watch import LinkWatch
from kukuri_sidecar.node.topics.streams import TopicStreams
from kukuri_sidecar.node.topics.swarm_owner import SwarmOwner
from kukuri_sidecar.proto.buckets import BucketPerKey
from kukuri_sidecar.proto.gossip.config import BroadcastConfig
from kukuri_sidecar.proto.gossip.events import (
    ClosePeer,
    Delivered,
    DropPeer,
    GossipEffect,
    GossipInput,
    JoinTopic,
    NeighborDown,
    NeighborUp,
    PayloadSkipped,
    PeerConnected,
    PeerDataLearned,
    PeerDisconnected,
    PromisesBroken,
    Received,
    Send,
    SetActiveView,
    SetBlocked,
    SetPinned,
    ShedPeer,
    TurnedAway,
    Withheld,
)
from kukuri_sidecar.proto.gossip.limits import TopicCounters
from kukuri_sidecar.proto.gossip.state import GossipCore
from kukuri_sidecar.proto.patience import EXCHANGE_ROUND_TRIPS
from kukuri_sidecar.proto.score import MAX_RATED, Fault
from kukuri_sidecar.wire.addr import HostPort, PeerHint
from kukuri_sidecar.wire.gossip_messages import (
    Disconnect,
    ForwardJoin,
    Gossip,
    GossipMessage,
    IHave,
    Join,
    Neighbor,
    PeerWithData,
    Shuffle,
    ShuffleReply,
    SkippedFrame,
    decode,
    encode,
    frame,
)
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId
from kukuri_sidecar.wire.keys import is_valid_endpoint_id
from kukuri_sidecar.wire.peer_data import decode_peer_data

# A peer is flooding if its rate exceeds ``messages_per_s_per_peer`` by this factor. Keep the factor below
# 1.25, because throttling holds every peer to 1.25 times the limit.
FLOOD = 1.1
# Minimum interval between flood checks, which run when frames arrive. A throttled peer gets flow control
# credit once a second and then sends a burst. A value just under 1 s lets us check every burst.
FLOOD_CHECK_S = 0.9
# We use at most this many entries of a HyParView message's peer list. iroh-gossip sends 8 in a Shuffle.
MAX_NODES_PER_MESSAGE = 16
# With a longer round trip, an honest peer's payload can arrive after gossip has stopped waiting for it.
PROMISE_RTT_S = BroadcastConfig().missing_s / EXCHANGE_ROUND_TRIPS
# A path that stalls or narrows holds up an honest peer's payloads too, and a few cost us next to nothing.
EXCUSED_PER_S, EXCUSED_BURST = 1.0, 32


class _Flood(Struct):
    """The frames that a peer has sent while over its rate limit, and when we began to count them."""

    frames: int = 0
    since: float = -inf


class Swarm(StreamHandler):
    """Runs the gossip state machine over QUIC. Events are queued, so the machine is never re-entered."""

    def __init__(
        self, core: GossipCore, peers: PeerPool, streams: TopicStreams, owner: SwarmOwner, config: Config
    ) -> None:
        self.streams = streams
        self.counters = streams.counters
        self._core = core
        self._peers = peers
        self._timer_queue = peers.links.timer_queue
        self._owner = owner
        self._limits = config.limits
        self._watch = LinkWatch(peers.links, self)
        self._floods: WeakKeyDictionary[Link, _Flood] = WeakKeyDictionary()
        self._excuses = BucketPerKey(EXCUSED_PER_S, EXCUSED_BURST, MAX_RATED)
        self._inbox: deque[GossipInput] = deque()
        self._armed = inf
        peers.links.serve(None, self)

    # --- methods called by the topic service -----------------------------------------------------------

    def configure(self, config: Config) -> None:
        """Apply a changed configuration."""
        self._limits = config.limits
        self.streams.configure(config)
        self._shed()
        self.handle(SetActiveView(config.gossip.active_view))

    def handle(self, event: GossipInput) -> None:
        """Feed one event to the gossip state machine, or queue it if other events are being processed."""
        self._inbox.append(event)
        self.pump()

    def handle_by(self, event: GossipInput, deadline: float) -> None:
        """Queue an event for the next ``pump``, and see to it that one runs by ``deadline``."""
        if not self._inbox:
            self._timer_queue.set("gossip batch", deadline, lambda _: self.pump())
        self._inbox.append(event)

    def post(self, event: GossipInput) -> None:
        """Queue an event for the next ``pump``, which the caller must see to."""
        self._inbox.append(event)

    def has_greeted(self, peer: EndpointId) -> bool:
        """Return whether the peer has sent its capabilities, which Rust iroh never does."""
        return self.streams.has_greeted(peer)

    def neighbors(self, topic_id: TopicId) -> tuple[EndpointId, ...]:
        """Return our neighbours in a topic."""
        return self._core.neighbors(topic_id)

    def apply_reputation(self, reputation: Reputation) -> None:
        """Tell gossip which peers to prefer as neighbours and which peers to reject."""
        refused, until = reputation.refused()
        self.handle(SetPinned(reputation.opinions.pinned))
        self.handle(SetBlocked(refused))
        self._timer_queue.cancel("ban")
        if until < inf:
            self._timer_queue.set("ban", until, lambda _: self.apply_reputation(reputation))

    def totals(self) -> TopicCounters:
        """Return the counters of all topics, including those we left."""
        return self._core.totals()

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the highest usage of each limit, as limit name -> (used, maximum)."""
        return self.streams.fill() | self._core.fill()

    def tree_links(self) -> tuple[int, int]:
        """Return the numbers of Plumtree (eager, lazy) neighbours, summed over all topics."""
        return self._core.links()

    def knows(self, topic_id: TopicId, peer: EndpointId) -> bool:
        """Return whether gossip has a peer in one of a topic's views, or is asking it in."""
        return self._core.knows(topic_id, peer)

    def passive_view(self, topic_id: TopicId) -> tuple[EndpointId, ...]:
        """Return the topic's HyParView passive view: known members that are not our neighbours."""
        view = self._core.view(topic_id)
        return view.passive if view else ()

    def is_duplicate(self, topic_id: TopicId, message_id: MessageId, now: float) -> bool:
        """Return whether we saw this message id recently. If so, other peers would drop it as a repeat."""
        return self._core.is_duplicate(topic_id, message_id, now)

    # --- callbacks for connection events and received frames -------------------------------------------

    def max_frame_bytes(self, header: TopicId) -> int:
        """Return the topic's frame size limit."""
        return self.streams.max_frame_bytes(header)

    def linked(self, link: Link) -> None:
        """Send the frames that waited for the connection."""
        shared = self.topics_with(link.peer)
        self.streams.linked(link, shared)
        for topic_id in shared:
            self.handle(PeerConnected(link.peer, topic_id))
        self._watch.probe_when_silent(link.peer, anyio.current_time())
        self._owner.linked(link.peer)
        if self._shed():  # The host has taken a place.
            self.pump()

    def unlinked(self, link: Link, reason: ConnectionLost, *, was_written: bool) -> None:
        """Tell gossip that the peer has disconnected, even if it has another link: frames may be lost."""
        self.streams.unlinked(link)
        if was_written:
            self.handle(self._disconnected(link.peer))

    def mute(self, link: Link) -> None:
        """Reconnect to a neighbour whose send loop has died, as an oversize message does to iroh-gossip."""
        self._watch.start_over(link.peer, "send half lost")

    def unreachable(self, peer: EndpointId, error: SidecarError) -> None:
        """Handle a failed dial: drop the frames queued for the peer, and tell gossip that it is gone.

        We differ from iroh-gossip here, which keeps the frames and then never dials the peer again.
        """
        self.streams.give_up_dial(peer)
        self.handle(self._disconnected(peer))
        self._owner.unreachable(peer, error)

    def frames(self, link: Link, header: TopicId, bodies: list[bytes]) -> None:
        """Decode the frames that a link received and feed them to the gossip state machine."""
        admitted = self.streams.admit(link, header, bodies)
        if admitted is None:
            return
        peer, forwarded, signed_before = link.peer, 0, self._owner.signed_messages()
        is_neighborly = False
        for body in admitted:
            try:
                message = self._without_invalid_ids(decode(body))
            except DecodeError as exc:
                # An error at offset 0 is not penalized: it means an unknown message type, perhaps from a
                # newer version.
                if exc.offset:
                    self._peers.reputation.report(peer, Fault.MALFORMED)
                continue
            if message is None:
                continue
            if isinstance(message, Gossip):
                forwarded += bool(message.round)
            elif isinstance(message, Shuffle | ForwardJoin):
                is_neighborly = True
            elif isinstance(message, IHave) and not message.items:
                self._hear(link, header, body)
                continue
            self._inbox.append(Received(peer, header, message))
        self.pump()
        if link.is_too_fast:
            excused = max(forwarded, self._owner.signed_messages() - signed_before)
            self._penalize_flood(link, max(0, len(admitted) - excused))
        if is_neighborly:  # If the peer wrongly counts us as a neighbour, a closed connection tells it so.
            self._peers.leases.close_unused(peer)

    def skipped(self, link: Link, header: TopicId, frames: Sequence[SkippedFrame]) -> None:
        """Report oversize frames. Do not penalize the peer, whose size limit may be higher than ours."""
        if not self.streams.is_admitted(link, header):
            return
        for size, message_id in frames:
            self._owner.too_large(header, link.peer, size, message_id)
            if message_id is not None:
                self._inbox.append(PayloadSkipped(link.peer, header, message_id))
        self.pump()

    def _penalize_flood(self, link: Link, frames: int) -> None:
        """Penalize the peer about once a second while it floods us.

        Forwarded payloads and valid signed ones do not count: their sender is only slowed down.
        """
        now, state = anyio.current_time(), self._floods.setdefault(link, _Flood())
        if now >= state.since + 2 * FLOOD_CHECK_S:  # The last burst is over, so start a new count.
            state.frames, state.since = 0, now
        state.frames += frames
        if now >= state.since + FLOOD_CHECK_S:
            per_s = state.frames / (now - state.since)
            state.frames, state.since = 0, now
            if per_s > FLOOD * self._limits.messages_per_s_per_peer:
                self._peers.reputation.report(link.peer, Fault.FLOOD)

    def withheld(self, link: Link, payloads: Sequence[HeldPayload]) -> None:
        """Send IHaves for payloads that we lacked the bandwidth to forward, so the peer can request them."""
        for payload in payloads:
            if payload.passed_on is not None:
                self._inbox.append(Withheld(link.peer, payload.topic_id, *payload.passed_on))
        self.pump()

    def topics_with(self, peer: EndpointId) -> list[TopicId]:
        """Return the topics in which the peer is our neighbour."""
        return [one for one in self.streams.circles.topics_for(peer) if peer in self._core.neighbors(one)]

    def send_probe(self, peer: EndpointId, topic_id: TopicId) -> None:
        """Probe the peer with a Shuffle of TTL 0, which every implementation answers rather than forwards."""
        self._send(Send((peer,), topic_id, Shuffle(self._peers.own_id, (), 0)))
        self.streams.flush(anyio.current_time())

    def join_again(self, peer: EndpointId, topics: list[TopicId]) -> None:
        """Send the peer a Join for each of ``topics`` that we have not left."""
        for topic_id in topics:
            if self.streams.is_open(topic_id):
                self.handle(JoinTopic(topic_id, (peer,)))

    # --- running the gossip state machine and applying its output --------------------------------------

    def pump(self) -> None:
        """Run the gossip state machine on all queued events, apply its output, then send pending frames."""
        if self.streams.is_corked:
            return
        self.streams.is_corked = True
        now = loop_time()  # All events and timers in this run see the same time.
        core, inbox = self._core, self._inbox
        try:
            while True:
                while inbox:
                    for effect in core.handle(inbox.popleft(), now):
                        self._perform(effect, now)
                if now < core.deadline():
                    break
                for effect in core.on_deadline(now):
                    self._perform(effect, now)
        finally:
            self.streams.is_corked = False
        self.streams.flush(now)
        self._arm(core.deadline())

    def _arm(self, deadline: float) -> None:
        """Move the timer to ``deadline``. Postponements of up to ``SLACK_S`` are skipped to save work."""
        if not self._armed <= deadline <= self._armed + SLACK_S:
            self._armed = deadline
            self._timer_queue.set("gossip core", deadline, self._on_core_deadline)

    def _on_core_deadline(self, _: float) -> None:
        self._armed = inf
        self.pump()

    def _perform(self, effect: GossipEffect, now: float) -> None:
        match effect:
            case Send():
                self._send(effect)
            case Delivered():
                self._peers.reputation.conduct.brought(effect.delivered_from, now)
            case NeighborUp(topic_id, peer):
                self._peers.leases.hold(peer, self)
                self._peers.shares.neighbor_up(topic_id, peer)
                self._shed()
                self.streams.say_hello(topic_id, peer)
                self._owner.neighbor_up(topic_id, peer)
            case NeighborDown(topic_id, peer, reason):
                self._peers.shares.neighbor_down(topic_id, peer)
                self._owner.neighbor_down(topic_id, peer, reason.value)
            case TurnedAway(topic_id, peer):
                self.streams.say_full(topic_id, peer)
                self._peers.turned_away(peer)
            case DropPeer(peer, topic_id):
                self.streams.finish(peer, topic_id, now)
            case ClosePeer(peer):
                self.streams.give_up_dial(peer)
                self._peers.leases.release(peer, self, lingers=False)
            case PeerDataLearned(peer, data):
                self._learn(peer, data)
            case PromisesBroken(peer, count) if self._peers.links.rtt_s(peer) <= PROMISE_RTT_S:
                if unexcused := count - self._excuses.of(peer).take_up_to(now, count):
                    self._peers.reputation.report(peer, Fault.FALSE_PROMISES, unexcused)

    def _shed(self) -> bool:
        """Have gossip drop the neighbours that the pool has no room for; return whether there are any."""
        surplus = self._peers.shares.take_surplus()
        self._inbox.extendleft(map(ShedPeer, surplus))
        return bool(surplus)

    def _send(self, effect: Send) -> None:
        message: GossipMessage = effect.message
        try:  # The frame is encoded once and shared by all receivers.
            data = frame(encode(message), self.streams.max_frame_bytes(effect.topic_id))
        except DecodeError:
            return
        if isinstance(message, Gossip):
            receipts = tuple(self._owner.receipts(effect.topic_id, message.id))
            passed_on = (message.id, message.round) if message.round else None
            item = Frame(effect.topic_id, data, is_payload=True, passed_on=passed_on, receipts=receipts)
        else:
            item = Frame(effect.topic_id, data, is_last=isinstance(message, Disconnect))
        may_need_peer = isinstance(message, Join | Neighbor | Shuffle | ShuffleReply)
        self.counters.frames_out += len(effect.to)
        is_greeting = isinstance(message, Join | Neighbor)
        for peer in effect.to:
            if self.streams.send(peer, item, is_greeting=is_greeting):
                if may_need_peer and self._core.needs(peer):
                    self._peers.leases.hold(peer, self)
            elif is_greeting or self.streams.circles.is_passive(effect.topic_id):
                # Each topic keeps greeting an absent peer, so telling all of them would take quadratic time.
                self._inbox.append(PeerDisconnected(peer, effect.topic_id))
            else:
                self._inbox.append(self._disconnected(peer))

    def _disconnected(self, peer: EndpointId) -> PeerDisconnected:
        """End our lease, and return the event that makes gossip forget the peer."""
        self._peers.leases.forget(peer, self)
        self.streams.give_up_proofs(peer)
        return PeerDisconnected(peer)

    def _learn(self, peer: EndpointId, data: bytes) -> None:
        try:
            learned = decode_peer_data(data)
        except DecodeError:
            return
        hosts = tuple(HostPort(*address) for address in learned.addresses)
        relays = (learned.relay_url,) if learned.relay_url else ()
        self.streams.recognise(peer, learned.extension)
        self._peers.learn(PeerHint(peer, hosts, relays), "gossip")

    def _hear(self, link: Link, topic_id: TopicId, body: bytes) -> None:
        """Pass on a frame that only looks like gossip."""
        try:
            if (message := self.streams.hear(link, body)) is not None:
                self.pump()  # The frames before it may make the peer a neighbour, or be what it asks about.
                self._owner.told(link.peer, topic_id, message)
        except DecodeError:
            self._peers.reputation.report(link.peer, Fault.MALFORMED)

    def _without_invalid_ids(self, message: GossipMessage) -> GossipMessage | None:
        """Remove invalid endpoint ids: a Rust node cannot decode them and stops reading the stream."""
        match message:
            case ForwardJoin(peer, _):
                return message if self._valid((peer,)) else None
            case Shuffle(origin, nodes, ttl):
                if not is_valid_endpoint_id(origin):
                    return None
                return Shuffle(origin, self._valid(nodes), ttl)
            case ShuffleReply(nodes):
                return ShuffleReply(self._valid(nodes))
        return message

    def _valid(self, nodes: tuple[PeerWithData, ...]) -> tuple[PeerWithData, ...]:
        # Limit the number of ids, because validating each takes 45 us.
        looked_at = nodes[:MAX_NODES_PER_MESSAGE]
        return tuple(node for node in looked_at if is_valid_endpoint_id(node.endpoint_id))
