"""Does the I/O for the gossip state machine: receives and sends frames, and leases connections.

Payload formats and join policy are left to the ``SwarmOwner``, which is notified of neighbour changes and
received messages.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from math import inf
from weakref import WeakKeyDictionary

import anyio
from msgspec import Struct, field

from kukuri_sidecar.errors import DecodeError, SidecarError
from kukuri_sidecar.net.movable_timer import SLACK_S
from kukuri_sidecar.net.quic import ConnectionLost
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.peers.held_payloads import HeldPayload
from kukuri_sidecar.node.peers.link import MAX_BACKLOG_BYTES, Frame, Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.peers.protocols import StreamHandler
from kukuri_sidecar.node.peers.reputation import Reputation
from kukuri_sidecar.node.service import Signal
from kukuri_sidecar.node.topics.gate import Gate
from kukuri_sidecar.node.topics.link_watch import LinkWatch
from kukuri_sidecar.node.topics.swarm_owner import SwarmOwner
from kukuri_sidecar.node.topics.waiting_frames import WaitingFrames
from kukuri_sidecar.proto.buckets import TokenBucket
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
    PeerDataLearned,
    PeerDisconnected,
    PromisesBroken,
    Received,
    Send,
    SetActiveView,
    SetBlocked,
    SetPinned,
    Withheld,
)
from kukuri_sidecar.proto.gossip.limits import TopicCounters
from kukuri_sidecar.proto.gossip.state import GossipCore
from kukuri_sidecar.proto.score import Fault
from kukuri_sidecar.wire.addr import HostPort, PeerHint
from kukuri_sidecar.wire.capabilities import OURS, Capability, control_body, decode_capabilities
from kukuri_sidecar.wire.delivery import PREFIX, DeliveryMessage, decode_delivery, encode_delivery
from kukuri_sidecar.wire.envelope import MAGIC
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
    decode_with_trailer,
    encode,
    frame,
)
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId
from kukuri_sidecar.wire.keys import is_valid_endpoint_id
from kukuri_sidecar.wire.peer_data import decode_peer_data
from kukuri_sidecar.wire.private_topic import TopicKeys

# A released sidecar gets at most this many of our signed messages a second. It would drop more anyway, and it
# bans a peer that stays above 1,100 frames.
RELEASED_PUSH_PER_S = 200.0
# A peer is flooding if its rate exceeds ``messages_per_s_per_peer`` by this factor. Keep the factor below
# 1.25, because throttling holds every peer to 1.25 times the limit.
FLOOD = 1.1
# Minimum interval between flood checks, which run when frames arrive. A throttled peer gets flow control
# credit once a second and then sends a burst. A value just under 1 s lets us check every burst.
FLOOD_CHECK_S = 0.9
# We use at most this many entries of a HyParView message's peer list. iroh-gossip sends 8 in a Shuffle.
MAX_NODES_PER_MESSAGE = 16


class SwarmCounters(Struct):
    """Counters for ``metrics.get``; they only grow."""

    frames_in: int = 0
    frames_out: int = 0
    undecodable: int = 0  # Counts the frames and peer address records that could not be decoded.
    invalid_ids: int = 0  # Counts the invalid endpoint ids (Ed25519 keys) in received HyParView messages.
    oversize: int = 0  # Counts the outgoing messages dropped for exceeding the frame size limit.
    undelivered: int = 0  # Counts frames dropped because the peer was unreachable or too slow.


class _LinkState(Struct):
    """What gossip knows about the peer on one connection."""

    has_said_hello: bool = False  # True once we have sent our capabilities.
    has_heard_hello: bool = False  # True once the peer has sent its capabilities; Rust iroh never does.
    speaks: bool = False  # True if the peer understands the messages of ``wire.delivery``.
    signed_rate: TokenBucket = field(
        default_factory=lambda: TokenBucket(RELEASED_PUSH_PER_S, RELEASED_PUSH_PER_S)
    )
    # The frames that the peer has sent while over its rate limit, and when we began to count them.
    flood_frames: int = 0
    flood_since: float = -inf


class Swarm(StreamHandler):
    """Runs the gossip state machine over QUIC. Events are queued, so the machine is never re-entered."""

    def __init__(self, core: GossipCore, peers: PeerPool, owner: SwarmOwner, config: Config) -> None:
        self.counters = SwarmCounters()
        # Fires with the capabilities that a peer advertises on a topic's stream.
        self.on_hello: Signal[EndpointId, TopicId, Capability] = Signal()
        self._core = core
        self._peers = peers
        self._links = peers.links
        self._timer_queue = peers.links.timer_queue
        self._owner = owner
        self._default_max_bytes = config.gossip.max_message_bytes
        self._limits = config.limits
        self.announces = config.gossip.announce_capabilities
        self._watch = LinkWatch(self._links, self)
        # The keys are weak because a link's last frames may be read after it has closed.
        self._states: WeakKeyDictionary[Link, _LinkState] = WeakKeyDictionary()
        self._copy_takers: set[EndpointId] = set()  # These peers accept small payloads in place of IHaves.
        self._dirty: dict[Link, None] = {}
        self._waiting = WaitingFrames()
        self._gates: dict[TopicId, Gate] = {}
        self._inbox: deque[GossipInput] = deque()
        self._is_pumping = False
        self._armed = inf
        peers.links.serve(None, self)

    # --- methods called by the topic service -----------------------------------------------------------

    def configure(self, config: Config) -> None:
        """Apply a changed configuration."""
        self._default_max_bytes = config.gossip.max_message_bytes
        self._limits = config.limits
        self.announces = config.gossip.announce_capabilities
        self.handle(SetActiveView(config.gossip.active_view))

    def guard(self, topic_id: TopicId, keys: TopicKeys | None) -> None:
        """Exchange a topic's frames only with peers that have its ``keys``; None ends that."""
        if keys:
            self._gates[topic_id] = Gate(keys, self._peers.own_id, self._links)
        else:
            self._gates.pop(topic_id, None)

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

    def tell(self, peer: EndpointId, topic_id: TopicId, message: DeliveryMessage) -> None:
        """Send a connected peer a message about delivery, unless our extensions are turned off."""
        link, limit = self._links.get(peer), self.max_frame_bytes(topic_id)
        if link and self.announces:
            for body in encode_delivery(message, limit):
                self._queue(link, Frame(topic_id, frame(body, limit)))
            self._flush(anyio.current_time())

    def speaks(self, peer: EndpointId) -> bool:
        """Return whether a connected peer understands messages about delivery."""
        link = self._links.get(peer)
        if link is None or not self.announces:
            return False
        state = self._states[link]
        return (
            state.speaks if state.has_heard_hello else Capability.DELIVERY in self._peers.capabilities(peer)
        )

    def is_released(self, peer: EndpointId) -> bool:
        """Return whether the peer is a sidecar from before the delivery contract."""
        link = self._links.get(peer)
        return link is not None and self._states[link].has_heard_hello and not self._states[link].speaks

    def has_greeted(self, peer: EndpointId) -> bool:
        """Return whether the peer has sent its capabilities, which Rust iroh never does."""
        return any(self._states[link].has_heard_hello for link in self._links.of(peer))

    def may_answer(self, peer: EndpointId, *, overtakes: bool, is_overdue: bool) -> bool:
        """Return whether the connection has room for requested messages.

        They go before waiting live ones if ``overtakes``, and even borrow from the upload cap if overdue.
        """
        link = self._links.get(peer)
        if link is None or link.connection.backlog() > MAX_BACKLOG_BYTES:
            return False
        is_capped = self._links.bandwidth.up_wait_s(anyio.current_time())
        return is_overdue or ((overtakes or not link.held.size) and not is_capped)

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
        return self._waiting.fill() | self._core.fill()

    def tree_links(self) -> tuple[int, int]:
        """Return the numbers of Plumtree (eager, lazy) neighbours, summed over all topics."""
        return self._core.links()

    def passive_view(self, topic_id: TopicId) -> tuple[EndpointId, ...]:
        """Return the topic's HyParView passive view: known members that are not our neighbours."""
        view = self._core.view(topic_id)
        return view.passive if view else ()

    def is_duplicate(self, topic_id: TopicId, message_id: MessageId, now: float) -> bool:
        """Return whether we saw this message id recently. If so, other peers would drop it as a repeat."""
        return self._core.is_duplicate(topic_id, message_id, now)

    def takes_copies(self, peer: EndpointId) -> bool:
        """Return whether small payloads may be sent to the peer in place of IHave announcements."""
        return self.announces and peer in self._copy_takers

    def is_behind(self, peer: EndpointId) -> bool:
        """Return whether the peer cannot keep up with the payloads that we send."""
        link = self._links.get(peer)
        return link is not None and link.is_behind

    # --- callbacks for connection events and received frames -------------------------------------------

    def max_frame_bytes(self, header: TopicId) -> int:
        """Return the topic's frame size limit."""
        return self._owner.max_message_bytes(header) or self._default_max_bytes

    def linked(self, link: Link) -> None:
        """Send the frames that waited for the connection."""
        now, peer = anyio.current_time(), link.peer
        self._states[link] = _LinkState()
        for topic_id, gate in self._gates.items():
            if peer in gate.waiting or peer in self._core.neighbors(topic_id):
                gate.prove(link)
        for item in self._waiting.take(peer):
            self._queue(link, item)
        for topic_id in self.topics_with(peer):  # A neighbour that has restarted needs our capabilities.
            self._say_hello(topic_id, peer)
        self._flush(now)
        self._watch.probe_when_silent(peer, now)
        self._owner.linked(peer)

    def unlinked(self, link: Link, reason: ConnectionLost, *, was_written: bool) -> None:
        """Tell gossip that the peer has disconnected, even if it has another link: frames may be lost."""
        self.counters.undelivered += link.dropped + len(link.held)
        self._dirty.pop(link, None)
        if not self._links.get(link.peer):
            self._copy_takers.discard(link.peer)
        if was_written:
            self.handle(self._disconnected(link.peer))

    def mute(self, link: Link) -> None:
        """Reconnect to a neighbour whose send loop has died, as an oversize message does to iroh-gossip."""
        self._watch.start_over(link.peer, "send half lost")

    def unreachable(self, peer: EndpointId, error: SidecarError) -> None:
        """Handle a failed dial: drop the frames queued for the peer, and tell gossip that it is gone.

        We differ from iroh-gossip here, which keeps the frames and then never dials the peer again.
        """
        self.counters.undelivered += len(self._waiting.take(peer))
        self.handle(self._disconnected(peer))
        self._owner.unreachable(peer, error)

    def frames(self, link: Link, header: TopicId, bodies: list[bytes]) -> None:
        """Decode the frames that a link received and feed them to the gossip state machine."""
        if self._owner.max_message_bytes(header) is None:
            # Like iroh-gossip, ignore frames of topics that we have not joined, but keep the stream open in
            # case we join later.
            return
        if gate := self._gates.get(header):
            bodies = gate.admit(link, bodies)
            if link not in gate.proven:
                return
            if written := self._links.get(link.peer):
                for item in gate.waiting.take(link.peer):
                    self._queue(written, item)
        self.counters.frames_in += len(bodies)
        peer, forwarded, signed_before = link.peer, 0, self._owner.signed_messages()
        is_neighborly = False
        for body in bodies:
            try:
                message = self._without_invalid_ids(decode(body))
            except DecodeError as exc:
                self.counters.undecodable += 1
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
                if body.startswith(PREFIX):
                    self._hear_delivery(peer, header, body)
                else:
                    self._hear_hello(link, header, body)
                continue
            self._inbox.append(Received(peer, header, message))
        self.pump()
        if link.is_too_fast:
            excused = max(forwarded, self._owner.signed_messages() - signed_before)
            self._penalize_flood(link, max(0, len(bodies) - excused))
        if is_neighborly:  # If the peer wrongly counts us as a neighbour, a closed connection tells it so.
            self._peers.leases.close_unused(peer)

    def skipped(self, link: Link, header: TopicId, frames: Sequence[SkippedFrame]) -> None:
        """Report oversize frames. Do not penalize the peer, whose size limit may be higher than ours."""
        if (gate := self._gates.get(header)) and link not in gate.proven:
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
        now, state = anyio.current_time(), self._states[link]
        if now >= state.flood_since + 2 * FLOOD_CHECK_S:  # The last burst is over, so start a new count.
            state.flood_frames, state.flood_since = 0, now
        state.flood_frames += frames
        if now >= state.flood_since + FLOOD_CHECK_S:
            per_s = state.flood_frames / (now - state.flood_since)
            state.flood_frames, state.flood_since = 0, now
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
        return [topic_id for topic_id in self._core.topics() if peer in self._core.neighbors(topic_id)]

    def send_probe(self, peer: EndpointId, topic_id: TopicId) -> None:
        """Probe the peer with a Shuffle of TTL 0, which every implementation answers rather than forwards."""
        self._send(Send((peer,), topic_id, Shuffle(self._peers.own_id, (), 0)))
        self._flush(anyio.current_time())

    def join_again(self, peer: EndpointId, topics: list[TopicId]) -> None:
        """Send the peer a Join for each of ``topics`` that we have not left."""
        for topic_id in topics:
            if self._owner.max_message_bytes(topic_id) is not None:
                self.handle(JoinTopic(topic_id, (peer,)))

    # --- running the gossip state machine and applying its output --------------------------------------

    def pump(self) -> None:
        """Run the gossip state machine on all queued events, apply its output, then send pending frames."""
        if self._is_pumping:
            return
        self._is_pumping = True
        now = anyio.current_time()  # All events and timers in this run see the same time.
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
            self._is_pumping = False
        self._flush(now)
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
                self._say_hello(topic_id, peer)
                self._owner.neighbor_up(topic_id, peer)
            case NeighborDown(topic_id, peer, reason):
                self._owner.neighbor_down(topic_id, peer, reason.value)
            case DropPeer(peer, topic_id):
                if gate := self._gates.get(topic_id):
                    gate.waiting.take(peer)
                if link := self._links.get(peer):
                    link.flush(now)
                    link.finish_topic(topic_id)
            case ClosePeer(peer):
                self.counters.undelivered += len(self._waiting.take(peer))
                self._peers.leases.release(peer, self, lingers=False)
            case PeerDataLearned(peer, data):
                self._learn(peer, data)
            case PromisesBroken(peer, count):
                self._peers.reputation.report(peer, Fault.FALSE_PROMISES, count)

    def _send(self, effect: Send) -> None:
        message: GossipMessage = effect.message
        try:  # The frame is encoded once and shared by all receivers.
            data = frame(encode(message), self.max_frame_bytes(effect.topic_id))
        except DecodeError:
            self.counters.oversize += 1
            return
        if isinstance(message, Gossip):
            receipts = tuple(self._owner.receipts(effect.topic_id, message.id))
            passed_on = (message.id, message.round) if message.round else None
            item = Frame(effect.topic_id, data, is_payload=True, passed_on=passed_on, receipts=receipts)
        else:
            item = Frame(effect.topic_id, data, is_last=isinstance(message, Disconnect))
        if isinstance(message, Join | Neighbor | Shuffle | ShuffleReply):
            for peer in filter(self._core.needs, effect.to):
                self._peers.leases.hold(peer, self)
        is_own_signed = (
            isinstance(message, Gossip) and not message.round and message.content.startswith(MAGIC)
        )
        self.counters.frames_out += len(effect.to)
        gate = self._gates.get(effect.topic_id)
        for peer in effect.to:
            link = self._links.get(peer)
            if link is None:
                self._wait_for(peer, item)
                continue
            # The peer may have joined only now, or have left and forgotten our proof.
            if (
                gate
                and isinstance(message, Join | Neighbor)
                and (link in gate.proven or peer in gate.waiting)
            ):
                gate.prove(link)
            if not is_own_signed or self._may_push(self._states[link]):
                self._queue(link, item)

    def _may_push(self, state: _LinkState) -> bool:
        """Limit the rate of our own signed messages to a released sidecar."""
        is_allowed = state.speaks or not state.has_heard_hello or state.signed_rate.take(anyio.current_time())
        self.counters.undelivered += not is_allowed
        return is_allowed

    def _queue(self, link: Link, item: Frame) -> None:
        if (gate := self._gates.get(item.topic_id)) and link not in gate.proven:
            self.counters.undelivered += not gate.hold(link, item)
            return
        link.queue(item)
        self._dirty[link] = None

    def _wait_for(self, peer: EndpointId, item: Frame) -> None:
        """Dial the peer and queue the frame until the connection is ready.

        A peer that is blocked, banned or in backoff cannot be dialled. We then drop the frame and tell gossip
        that the peer has disconnected.
        """
        # ``is_last`` marks a Disconnect frame. We do not dial a peer just to disconnect from it.
        if item.is_last or not self._peers.want(peer):
            self._inbox.append(self._disconnected(peer))
            self.counters.undelivered += 1
            return
        gate = self._gates.get(item.topic_id)
        if not (gate.waiting if gate else self._waiting).add(peer, item):
            self.counters.undelivered += 1

    def _flush(self, now: float) -> None:
        if not self._dirty or self._is_pumping:
            return
        dirty, self._dirty = self._dirty, {}
        for link in dirty:
            link.flush(now)

    def _disconnected(self, peer: EndpointId) -> PeerDisconnected:
        """End our lease, and return the event that makes gossip forget the peer."""
        self._peers.leases.forget(peer, self)
        for gate in self._gates.values():
            gate.waiting.take(peer)
        return PeerDisconnected(peer)

    def _learn(self, peer: EndpointId, data: bytes) -> None:
        try:
            learned = decode_peer_data(data)
        except DecodeError:
            self.counters.undecodable += 1
            return
        hosts = tuple(HostPort(*address) for address in learned.addresses)
        relays = (learned.relay_url,) if learned.relay_url else ()
        self._recognise(peer, learned.extension)
        self._peers.learn(PeerHint(peer, hosts, relays), "gossip")

    def _say_hello(self, topic_id: TopicId, peer: EndpointId) -> None:
        """Send our capabilities to a new neighbour, in a message that plain iroh nodes ignore."""
        link = self._links.get(peer)
        if self.announces and link and not self._states[link].has_said_hello:
            self._states[link].has_said_hello = True
            hello = frame(control_body(OURS), self.max_frame_bytes(topic_id))
            self._queue(link, Frame(topic_id, hello))

    def _hear_delivery(self, peer: EndpointId, topic_id: TopicId, body: bytes) -> None:
        self.pump()  # The frames before this one may make the peer a neighbour, or be what it asks about.
        try:
            if self.announces and (message := decode_delivery(body)) is not None:
                self._owner.told(peer, topic_id, message)
        except DecodeError:
            self.counters.undecodable += 1
            self._peers.reputation.report(peer, Fault.MALFORMED)

    def _hear_hello(self, link: Link, topic_id: TopicId, body: bytes) -> None:
        """Store the peer's capabilities, which arrive as the trailer of an empty IHave message."""
        capabilities = self._recognise(link.peer, decode_with_trailer(body)[1])
        if capabilities is None:
            return
        state = self._states[link]
        state.has_heard_hello, state.speaks = True, Capability.DELIVERY in capabilities
        if Capability.COPIES in capabilities and not link.connection.is_closed:
            self._copy_takers.add(link.peer)
            link.connection.acknowledge_late()
        if self.announces:
            self.pump()  # The frames before this one may make the peer a neighbour.
            self.on_hello(link.peer, topic_id, capabilities)

    def _recognise(self, peer: EndpointId, trailer: bytes) -> Capability | None:
        capabilities = decode_capabilities(trailer)
        if capabilities is not None:
            self._peers.recognise(peer, capabilities)
        return capabilities

    def _without_invalid_ids(self, message: GossipMessage) -> GossipMessage | None:
        """Remove invalid endpoint ids: a Rust node cannot decode them and stops reading the stream."""
        match message:
            case ForwardJoin(peer, _):
                return message if self._valid((peer,)) else None
            case Shuffle(origin, nodes, ttl):
                if not is_valid_endpoint_id(origin):
                    self.counters.invalid_ids += 1
                    return None
                return Shuffle(origin, self._valid(nodes), ttl)
            case ShuffleReply(nodes):
                return ShuffleReply(self._valid(nodes))
        return message

    def _valid(self, nodes: tuple[PeerWithData, ...]) -> tuple[PeerWithData, ...]:
        # Limit the number of ids, because validating each takes 45 us.
        looked_at = nodes[:MAX_NODES_PER_MESSAGE]
        valid = tuple(node for node in looked_at if is_valid_endpoint_id(node.endpoint_id))
        self.counters.invalid_ids += len(looked_at) - len(valid)
        return valid
