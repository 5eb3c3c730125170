"""Does the I/O for the gossip state machine: receives and sends frames, and opens and closes connections.

Payload formats and join policy are left to the ``SwarmOwner``, which is notified of neighbour changes and
received messages.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from math import inf

import anyio
from msgspec import Struct

from kukuri_sidecar.errors import DecodeError, SidecarError
from kukuri_sidecar.net.movable_timer import SLACK_S
from kukuri_sidecar.net.quic import Connection, ConnectionLost
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.peers.reputation import Reputation
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.node.topics.bandwidth import Bandwidth
from kukuri_sidecar.node.topics.direct_stream import DIRECT_STREAM, DirectListener
from kukuri_sidecar.node.topics.gossip_link import (
    CLOSE_GOODBYE,
    MAX_BACKLOG_BYTES,
    MAX_EARLY_FRAMES,
    FloodCounter,
    GossipLink,
    Traffic,
)
from kukuri_sidecar.node.topics.held_payloads import HeldCounters, HeldPayload
from kukuri_sidecar.node.topics.history_streams import HISTORY_FRAME_BYTES, HISTORY_STREAM, HistoryStreams
from kukuri_sidecar.node.topics.link_watch import LinkWatch
from kukuri_sidecar.node.topics.links import Links
from kukuri_sidecar.node.topics.receipts import Receipt
from kukuri_sidecar.node.topics.receive_rate_limit import CREDIT_INTERVAL_S, ReceiveRateLimit
from kukuri_sidecar.node.topics.send_turns import SendTurns
from kukuri_sidecar.node.topics.swarm_owner import SwarmOwner
from kukuri_sidecar.node.topics.waiting_frames import Frame, WaitingFrames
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

# Before closing, we wait this long for our ended streams to be acknowledged, as iroh-gossip does.
FINISH_TIMEOUT_S = 5.0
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
    slowed: int = 0  # Counts how often we delayed a peer's flow control credit.
    oversize: int = 0  # Counts the outgoing messages dropped for exceeding the frame size limit.
    undelivered: int = 0  # Counts frames dropped because the peer was unreachable or too slow.


class Swarm:
    """Runs the gossip state machine over QUIC. Events are queued, so the machine is never re-entered."""

    def __init__(
        self,
        core: GossipCore,
        peers: PeerPool,
        timer_queue: TimerQueue,
        owner: SwarmOwner,
        config: Config,
        bandwidth: Bandwidth,
    ) -> None:
        self.counters = SwarmCounters()
        self.traffic = Traffic()
        self._core = core
        self._peers = peers
        self._timer_queue = timer_queue
        self._owner = owner
        self._default_max_bytes = config.gossip.max_message_bytes
        self._limits = config.limits
        self.announces = config.gossip.announce_capabilities
        self._bandwidth = bandwidth
        self._turns = SendTurns(bandwidth, timer_queue)
        self._links = Links(peers.own_id)
        self.link_of = self._links.get
        self.direct: DirectListener | None = None
        self.history = HistoryStreams(
            self._links, bandwidth, lambda peer: self.announces and peers.is_sidecar(peer)
        )
        self._watch = LinkWatch(self._links, timer_queue, self)
        self._dirty: dict[GossipLink, None] = {}
        self._waiting = WaitingFrames()
        self._inbox: deque[GossipInput] = deque()
        self._is_pumping = False
        self._armed = inf
        self._progress = anyio.Event()  # This is set when a peer acknowledges data or a link closes.

    # --- methods called by the topic service -----------------------------------------------------------

    def configure(self, config: Config) -> None:
        """Apply a changed configuration, also to live connections."""
        self._default_max_bytes = config.gossip.max_message_bytes
        self._limits = config.limits
        self.announces = config.gossip.announce_capabilities
        self._bandwidth.configure(config.bandwidth)
        self._turns.take(anyio.current_time())
        for peer in self._links.peers:
            for link in self._links.of(peer):
                link.intake.limit(config.limits.messages_per_s_per_peer, config.limits.bytes_per_s_per_peer)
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

    def tell(self, peer: EndpointId, topic_id: TopicId, message: DeliveryMessage) -> None:
        """Send a connected peer a message about delivery, unless our extensions are turned off."""
        link, limit = self._links.get(peer), self._max_message_bytes(topic_id)
        if link and self.announces:
            for body in encode_delivery(message, limit):
                self._queue(link, Frame(topic_id, frame(body, limit), is_payload=False, is_last=False))
            self._flush(anyio.current_time())

    def speaks(self, peer: EndpointId) -> bool:
        """Return whether a connected peer understands messages about delivery."""
        link = self._links.get(peer)
        if link is None or not self.announces:
            return False
        return link.speaks if link.has_heard_hello else Capability.DELIVERY in self._peers.capabilities(peer)

    def is_released(self, peer: EndpointId) -> bool:
        """Return whether the peer is a sidecar from before the delivery contract."""
        link = self._links.get(peer)
        return link is not None and link.has_heard_hello and not link.speaks

    def may_answer(self, peer: EndpointId, *, overtakes: bool, is_overdue: bool) -> bool:
        """Return whether the connection has room for requested messages.

        They go before waiting live ones if ``overtakes``, and even borrow from the upload cap if overdue.
        """
        link = self._links.get(peer)
        if link is None or link.connection.backlog() > MAX_BACKLOG_BYTES:
            return False
        is_free = (overtakes or not link.held.size) and not self._bandwidth.up_wait_s(anyio.current_time())
        return is_free or is_overdue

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

    @property
    def held_counters(self) -> HeldCounters:
        """Counters of payloads that were delayed or dropped for lack of bandwidth."""
        return self._bandwidth.counters

    def totals(self) -> TopicCounters:
        """Return the counters of all topics, including those we left."""
        return self._core.totals()

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the highest usage of each per-peer limit, as limit name -> (used, maximum)."""
        backlogs = [link.connection.backlog() + link.held.size for link in self._links.written]
        early = [link.early_frames for link in self._links.written]
        return {
            **self._waiting.fill(),
            "peer_backlog_bytes": (max(backlogs, default=0), MAX_BACKLOG_BYTES),
            "early_frames": (max(early, default=0), MAX_EARLY_FRAMES),
            **self._core.fill(),
        }

    def tree_links(self) -> tuple[int, int]:
        """Return the numbers of Plumtree (eager, lazy) neighbours, summed over all topics."""
        return self._core.links()

    @property
    def linked_peers(self) -> tuple[EndpointId, ...]:
        """Peers with a usable connection."""
        return self._links.peers

    def passive_view(self, topic_id: TopicId) -> tuple[EndpointId, ...]:
        """Return the topic's HyParView passive view: known members that are not our neighbours."""
        view = self._core.view(topic_id)
        return view.passive if view else ()

    def is_duplicate(self, topic_id: TopicId, message_id: MessageId, now: float) -> bool:
        """Return whether we saw this message id recently. If so, other peers would drop it as a repeat."""
        return self._core.is_duplicate(topic_id, message_id, now)

    def needs(self, peer: EndpointId) -> bool:
        """Return whether some topic needs the connection to the peer."""
        return self._core.needs(peer)

    def let_go(self, peer: EndpointId) -> None:
        """Cancel any dial to the peer, and close its connection once all sent data is acknowledged."""
        self._peers.give_up(peer)
        self._let_go(peer, anyio.current_time())

    def takes_copies(self, peer: EndpointId) -> bool:
        """Return whether small payloads may be sent to the peer in place of IHave announcements."""
        link = self._links.get(peer)
        if link is None or not self.announces:
            return False
        return link.takes_copies or any(spare.takes_copies for spare in self._links.spares(peer))

    def is_behind(self, peer: EndpointId) -> bool:
        """Return whether the peer cannot keep up with the payloads that we send."""
        link = self._links.get(peer)
        return link is not None and link.is_behind

    @property
    def backlog_bytes(self) -> int:
        """The total of queued and unacknowledged bytes over all peers."""
        return sum(link.connection.backlog() + link.held.size for link in self._links.written)

    async def wait_acknowledged(self) -> None:
        """Wait until all connected peers have acknowledged all our data. There is no timeout."""
        while self.backlog_bytes:
            self._progress = anyio.Event()
            await self._progress.wait()

    # --- callbacks for connection events and received frames -------------------------------------------

    def user_for(self, connection: Connection) -> GossipLink:
        """Create and return the gossip link for a new connection."""
        now = anyio.current_time()
        intake = ReceiveRateLimit(self._limits.messages_per_s_per_peer, self._limits.bytes_per_s_per_peer)
        link = GossipLink(connection, self, self._max_message_bytes, intake, self._bandwidth)
        spare = self._links.add(link)
        if spare:
            spare.flush(now)
            spare.finish()
            self._watch.quiet(spare)
        for item in self._waiting.take(connection.peer):
            # Send the frames that we queued while we had no connection to the peer.
            self._queue(link, item)
        for topic_id in self.topics_with(link.peer):  # A neighbour that has restarted needs our capabilities.
            self._say_hello(topic_id, link.peer)
        self._flush(now)
        self._watch.probe_when_silent(link.peer, now)
        self._owner.linked(connection.peer)
        self._owner.restart_history(connection.peer)
        if self.direct:
            self.direct.link_changed(link)
        return link

    def unreachable(self, peer: EndpointId, error: SidecarError) -> None:
        """Handle a failed dial: drop the frames queued for the peer, and tell gossip that it is gone.

        We differ from iroh-gossip here, which keeps the frames and then never dials the peer again.
        """
        self.counters.undelivered += len(self._waiting.take(peer))
        self.handle(PeerDisconnected(peer))
        self._owner.unreachable(peer, error)

    def frames(self, link: GossipLink, topic_id: TopicId, bodies: list[bytes]) -> None:
        """Decode the frames that a link received and feed them to the gossip state machine."""
        if self._owner.max_message_bytes(topic_id) is None:
            if topic_id == HISTORY_STREAM:
                self.history.receive(link.peer, bodies)
            elif self.direct and topic_id == DIRECT_STREAM:
                self.direct.received(link, bodies)
            # Like iroh-gossip, ignore frames of topics that we have not joined, but keep the stream open in
            # case we join later.
            return
        self.counters.frames_in += len(bodies)
        offers_history, forwarded, signed_before = False, 0, self._owner.signed_messages()
        for body in bodies:
            try:
                message = self._without_invalid_ids(decode(body))
            except DecodeError as exc:
                self.counters.undecodable += 1
                # An error at offset 0 is not penalized: it means an unknown message type, perhaps from a
                # newer version.
                if exc.offset:
                    self._peers.reputation.report(link.peer, Fault.MALFORMED)
                continue
            if message is None:
                continue
            if isinstance(message, Gossip):
                forwarded += bool(message.round)
            elif isinstance(message, Disconnect):
                link.note_goodbye()
            elif isinstance(message, IHave) and not message.items:
                if body.startswith(PREFIX):
                    self._hear_delivery(link.peer, topic_id, body)
                else:
                    offers_history |= Capability.HISTORY in self._hear_hello(link, body)
                continue
            self._inbox.append(Received(link.peer, topic_id, message))
        self.pump()
        if link.is_too_fast:
            excused = max(forwarded, self._owner.signed_messages() - signed_before)
            self._penalize_flood(link, max(0, len(bodies) - excused))
        # Handle the peer's offer of message history last. We accept offers only from neighbours, and a Join
        # in these frames may have just made the peer a neighbour.
        if offers_history and self.history.listener and self.announces:
            self.history.listener.offered(link.peer, topic_id)

    def skipped(self, link: GossipLink, topic_id: TopicId, frames: Sequence[SkippedFrame]) -> None:
        """Report oversize frames. Do not penalize the peer, whose size limit may be higher than ours."""
        if self.direct and topic_id == DIRECT_STREAM:
            self.direct.received(link, frames)
            return
        for size, message_id in frames:
            self._owner.too_large(topic_id, link.peer, size, message_id)
            if message_id is not None:
                self._inbox.append(PayloadSkipped(link.peer, topic_id, message_id))
        self.pump()

    def _penalize_flood(self, link: GossipLink, frames: int) -> None:
        """Penalize the peer about once a second while it floods us.

        Forwarded payloads and valid signed ones do not count: their sender is only slowed down.
        """
        now, flood_counter = anyio.current_time(), link.flood_counter
        if now >= flood_counter.since + 2 * FLOOD_CHECK_S:  # The last burst is over, so start a new count.
            flood_counter = link.flood_counter = FloodCounter(now)
        flood_counter.frames += frames
        if now >= flood_counter.since + FLOOD_CHECK_S:
            link.flood_counter = FloodCounter(now)
            if flood_counter.frames > FLOOD * self._limits.messages_per_s_per_peer * (
                now - flood_counter.since
            ):
                self._peers.reputation.report(link.peer, Fault.FLOOD)

    def hold_credit(self, link: GossipLink, wait_s: float) -> None:
        """Throttle the peer: set a timer, and grant no more flow control credit until it fires."""
        self.counters.slowed += 1
        self._timer_queue.set(
            ("credit", link), anyio.current_time() + min(wait_s, CREDIT_INTERVAL_S), link.return_credit
        )

    def read_later(self, link: GossipLink) -> None:
        """Go on with the link's buffered frames in the next event loop iteration."""
        self._timer_queue.set(("read", link), anyio.current_time(), link.read)

    def withheld(self, link: GossipLink, payloads: Sequence[HeldPayload]) -> None:
        """Send IHaves for payloads that we lacked the bandwidth to forward, so the peer can request them."""
        for payload in payloads:
            if payload.passed_on is not None:
                self._inbox.append(Withheld(link.peer, payload.topic_id, *payload.passed_on))
        self.pump()

    def await_turn(self, link: GossipLink) -> None:
        """Queue the link until the upload rate limit lets it send. Queued links take turns."""
        self._turns.wait(link)

    def link_quiet(self, link: GossipLink, *, is_polite: bool) -> None:
        """Start an idle timeout, because the peer has ended its last stream on the link.

        We skip the timeout if the peer sent a Disconnect (``is_polite``), because we then expect silence. But
        a redundant (spare) link to the peer always needs the timeout, or the link would stay open.
        """
        if not is_polite or self._links.is_spare(link):
            self._watch.quiet(link)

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

    def link_progressed(self, link: GossipLink) -> None:
        """Close the connection if we have ended our streams and the peer has acknowledged all data."""
        self._progress.set()
        if link.is_finishing and not self._links.is_spare(link) and not link.connection.backlog():
            link.connection.close(0, CLOSE_GOODBYE)

    def link_closed(self, link: GossipLink, reason: ConnectionLost) -> None:
        """Remove a closed link. If we were sending on it, tell gossip that the peer has disconnected.

        We do so even if the peer has another link, because our last frames may have been lost.
        """
        self._progress.set()
        self._peers.lost(link.connection, reason)
        self.counters.undelivered += link.dropped + len(link.held)
        self._dirty.pop(link, None)
        self._turns.leave(link)
        self._timer_queue.cancel(("finish", link))
        self._timer_queue.cancel(("credit", link))
        was_written = self._links.remove(link)
        self._watch.closed(link)
        if was_written:
            self.handle(PeerDisconnected(link.peer))
        if self.direct:
            self.direct.link_changed(link, reason)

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
                self._say_hello(topic_id, peer)
                self._owner.neighbor_up(topic_id, peer)
            case NeighborDown(topic_id, peer, reason):
                self._owner.neighbor_down(topic_id, peer, reason.value)
            case DropPeer(peer, topic_id):
                if link := self._links.get(peer):
                    link.flush(now)
                    link.finish_topic(topic_id)
            case ClosePeer(peer):
                if not self._peers.opinions.of(peer).pinned:
                    self._let_go(peer, now)
            case PeerDataLearned(peer, data):
                self._learn(peer, data)
            case PromisesBroken(peer, count):
                self._peers.reputation.report(peer, Fault.FALSE_PROMISES, count)

    def _send(self, effect: Send) -> None:
        message: GossipMessage = effect.message
        limit = self._owner.max_message_bytes(effect.topic_id) or self._default_max_bytes
        try:
            data = frame(encode(message), limit)  # The frame is encoded once and shared by all receivers.
        except DecodeError:
            self.counters.oversize += 1
            return
        is_payload, is_last = isinstance(message, Gossip), isinstance(message, Disconnect)
        receipts: tuple[Receipt, ...] = ()
        passed_on = None
        if isinstance(message, Gossip):
            receipts = tuple(self._owner.receipts(effect.topic_id, message.id))
            if message.round:
                passed_on = (message.id, message.round)
        item = Frame(effect.topic_id, data, is_payload, is_last, passed_on, receipts)
        self.counters.frames_out += len(effect.to)
        for peer in effect.to:
            link = self._links.get(peer)
            if link is None:
                self._wait_for(peer, item)
            elif link.speaks or not link.has_heard_hello or self._may_push(link, message):
                self._queue(link, item)

    def _may_push(self, link: GossipLink, message: GossipMessage) -> bool:
        """Limit the rate of our own signed messages to a released sidecar."""
        if not isinstance(message, Gossip) or message.round or not message.content.startswith(MAGIC):
            return True
        is_allowed = link.signed_rate.take(anyio.current_time())
        self.counters.undelivered += not is_allowed
        return is_allowed

    def _queue(self, link: GossipLink, item: Frame) -> None:
        link.queue(
            item.topic_id,
            item.data,
            is_payload=item.is_payload,
            passed_on=item.passed_on,
            is_last=item.is_last,
            receipts=item.receipts,
        )
        self._dirty[link] = None

    def _wait_for(self, peer: EndpointId, item: Frame) -> None:
        """Dial the peer and queue the frame until the connection is ready.

        A peer that is blocked, banned or in backoff cannot be dialled. We then drop the frame and tell gossip
        that the peer has disconnected.
        """
        # ``is_last`` marks a Disconnect frame. We do not dial a peer just to disconnect from it.
        if item.is_last or not self._peers.want(peer):
            self._inbox.append(PeerDisconnected(peer))
            self.counters.undelivered += 1
            return
        if not self._waiting.add(peer, item):
            self.counters.undelivered += 1

    def _flush(self, now: float) -> None:
        if not self._dirty or self._is_pumping:
            return
        dirty, self._dirty = self._dirty, {}
        for link in dirty:
            link.flush(now)
            if link.slow_since is not None:
                self._watch.slow(link, link.slow_since)

    def _let_go(self, peer: EndpointId, now: float) -> None:
        self.counters.undelivered += len(self._waiting.take(peer))
        link = self._links.get(peer)
        if link is None:
            return
        for spare in self._links.spares(peer):
            spare.connection.close(0, CLOSE_GOODBYE)
        link.flush(now)
        self._dirty.pop(link, None)
        link.finish()
        if self.direct:
            self.direct.link_changed(link)
        if not link.connection.backlog():
            link.connection.close(0, CLOSE_GOODBYE)
            return

        def close(_: float) -> None:
            if link.is_finishing:
                link.connection.close(0, CLOSE_GOODBYE)

        self._timer_queue.set(("finish", link), now + FINISH_TIMEOUT_S, close)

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
        if self.announces and link and not link.has_said_hello:
            link.has_said_hello = True
            hello = frame(control_body(OURS), self._max_message_bytes(topic_id))
            self._queue(link, Frame(topic_id, hello, is_payload=False, is_last=False))

    def _hear_delivery(self, peer: EndpointId, topic_id: TopicId, body: bytes) -> None:
        self.pump()  # The frames before this one may make the peer a neighbour, or be what it asks about.
        try:
            if self.announces and (message := decode_delivery(body)) is not None:
                self._owner.told(peer, topic_id, message)
        except DecodeError:
            self.counters.undecodable += 1
            self._peers.reputation.report(peer, Fault.MALFORMED)

    def _hear_hello(self, link: GossipLink, body: bytes) -> Capability:
        """Store and return the peer's capabilities, which arrive as the trailer of an empty IHave message."""
        capabilities = self._recognise(link.peer, decode_with_trailer(body)[1])
        if capabilities is None:
            return Capability(0)
        link.has_heard_hello = True
        link.speaks = Capability.DELIVERY in capabilities
        link.takes_copies = Capability.COPIES in capabilities
        if link.takes_copies:
            link.connection.acknowledge_late()
        return capabilities

    def _recognise(self, peer: EndpointId, trailer: bytes) -> Capability | None:
        capabilities = decode_capabilities(trailer)
        if capabilities is not None:
            if self.history.listener and not self._peers.is_sidecar(peer):
                self._owner.restart_history(peer)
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

    def _max_message_bytes(self, topic_id: TopicId) -> int:
        if self.history.listener and topic_id == HISTORY_STREAM:
            return HISTORY_FRAME_BYTES
        if self.direct and topic_id == DIRECT_STREAM:
            return self.direct.max_frame_bytes()
        return self._owner.max_message_bytes(topic_id) or self._default_max_bytes
