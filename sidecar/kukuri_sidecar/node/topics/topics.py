"""The topic service: joins and leaves topics, publishes messages, and keeps looking for neighbours."""

from __future__ import annotations

import logging
from collections import Counter, deque
from collections.abc import Callable, Sequence
from functools import partial

import anyio
from anyio.abc import TaskStatus
from msgspec import UNSET, Struct
from msgspec.structs import replace

from kukuri_sidecar.common_types import Access, NeighborDownReason
from kukuri_sidecar.errors import LimitReached, ModeMismatch, RateLimited, SidecarError, UnknownTopic
from kukuri_sidecar.events import NeighborDownEvent, NeighborUpEvent, TopicStateEvent
from kukuri_sidecar.net.clock import Instants
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.lower_layers import gossip_config
from kukuri_sidecar.node.peers.bootstrap import bootstrap_peers
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.rendezvous.rendezvous import Rendezvous
from kukuri_sidecar.node.rendezvous.search import Plan, TopicSearch
from kukuri_sidecar.node.service import NetworkChange, NodeContext, Service
from kukuri_sidecar.node.states import TopicState
from kukuri_sidecar.node.topics.common_topics import CommonTopics
from kukuri_sidecar.node.topics.deliveries import Deliveries
from kukuri_sidecar.node.topics.delivery_driver import Surroundings
from kukuri_sidecar.node.topics.envelopes import Mode, Series
from kukuri_sidecar.node.topics.info import TopicStatus, describe
from kukuri_sidecar.node.topics.join import MAX_CANDIDATES, JoinSupervisor
from kukuri_sidecar.node.topics.presence import Presence
from kukuri_sidecar.node.topics.publish_queue import MAX_QUEUED_MESSAGES, Queue
from kukuri_sidecar.node.topics.publisher import Outgoing, Published, Publisher
from kukuri_sidecar.node.topics.receipts import Receipt, Receipts
from kukuri_sidecar.node.topics.recorder import Recorder
from kukuri_sidecar.node.topics.remembered import (
    MAX_MEMBERS_PER_TOPIC,
    RememberedKey,
    RememberedPlan,
    RememberedTopic,
)
from kukuri_sidecar.node.topics.swarm import Swarm
from kukuri_sidecar.node.topics.topic import JoinedTopic, TopicTotals
from kukuri_sidecar.node.topics.turns import Turn, Turns
from kukuri_sidecar.node.topics.verdicts import RecentVerdicts
from kukuri_sidecar.proto.delivery.log import Log
from kukuri_sidecar.proto.gossip.events import (
    JoinTopic,
    NetworkChanged,
    PeersDiscovered,
    QuitTopic,
    SetOwnData,
)
from kukuri_sidecar.proto.gossip.state import GossipCore
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.delivery import DeliveryMessage, Present
from kukuri_sidecar.wire.gossip_messages import Gossip
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId
from kukuri_sidecar.wire.private_topic import TopicKeys

CLOSE_GRACE_S = 0.5  # This much of the shutdown timeout is reserved for sending QUIC close frames.
LEAVE_S = 0.2  # And this much before it for leaving the topics.
SETTLE_POLL_S = 0.02
# Number of recent message hashes kept per topic. Our DHT membership record has room for this many.
LATEST_MESSAGES = 5
# While we have fewer neighbours than this in a topic, we send a Join to every member that we discover.
FEW_NEIGHBORS = 3
PRIVATE_TOPICS_SHOW = (
    "whoever gets a private topic's key reads all its messages, also earlier ones, and cannot be removed",
    "a keeper of a private topic sees its members, their addresses, and each message's author, time and "
    "size, but no payload",
    "keepers, DHT nodes, the local network and connected peers can test guesses of a password offline",
)
PRESENCE_SHOWS = (
    "all members of a topic with presence see our endpoint id, our state, and when we come and go"
)

_log = logging.getLogger(__name__)


class JoinRequest(Struct, frozen=True):
    """Parameters of ``topic.join``; None means the configured default."""

    topic_id: TopicId
    name: str | None
    bootstrap: tuple[PeerHint, ...]
    mode: Mode | None
    max_message_bytes: int | None
    remember: bool | None = None
    # How to find the topic's members. None leaves this unchanged for a topic that is already joined.
    rendezvous: Plan | None = None
    allow_unsigned: bool | None = None
    author_per_s: int | None = None  # 0 removes the limit.
    keys: TopicKeys | None = None  # These make a new topic private. A topic that has keys keeps them.
    presence: bytes | None = None


class Joined(Struct, frozen=True):
    """The immediate result of a join. Neighbours are reported later, through events."""

    topic_id: TopicId
    state: TopicState
    mode: Mode
    max_payload_bytes: int
    created: bool
    name: str | None
    access: Access


class Topics(Service):
    """Manages all of the node's topics. Use it only from the event loop. It never waits for the network."""

    def __init__(
        self,
        context: NodeContext,
        peers: PeerPool,
        own_data: Callable[[], bytes],
        rendezvous: Rendezvous | None = None,
    ) -> None:
        """``own_data`` returns our encoded addresses."""
        own_id, config, timer_queue = peers.own_id, context.config, context.timer_queue
        emit, rng, wall_ms = context.emit, context.rng, context.wall_ms
        self._own_data = own_data
        self._rendezvous = rendezvous
        self._bootstrap = bootstrap_peers(config)
        self._own_id = own_id
        self._config = config
        self._peers = peers
        self._timer_queue = timer_queue
        self._emit = emit
        self._rng = rng
        self._instants = Instants(wall_ms)
        self._topics: dict[TopicId, JoinedTopic] = {}
        # Topics that were left with ``forget=False``; a later join resumes them with their settings.
        self._paused: dict[TopicId, JoinedTopic] = {}
        self._recorders: dict[TopicId, Recorder] = {}
        self.counters = TopicTotals()
        core = GossipCore(own_id, rng, content_hash, gossip_config(config), self._accept, self._takes_copies)
        self.swarm = swarm = Swarm(core, peers, self, config)
        self._receipts = Receipts(timer_queue, emit, peers.hellos, swarm)
        self._around = Surroundings(context, swarm, peers.hellos, self.counters, Log(), RecentVerdicts())
        self._deliveries = deliveries = Deliveries(self._around, self._receipts)
        self.deliver_late, self.too_large = deliveries.deliver_late, deliveries.too_large
        self.presence = Presence(context, swarm)
        self._publisher = Publisher(context, swarm, deliveries, self._receipts, self.counters, self._instants)
        self._turns = Turns(self._publisher, timer_queue)
        self._common = CommonTopics(context, peers, self._listed, self._offer_lonely)
        peers.rank_by(self.topics_of)
        peers.on_opinion.connect(partial(self.swarm.apply_reputation, peers.reputation))
        # ``stop`` sets this to True if the peers acknowledged all sent data before the deadline.
        self.is_flushed = False

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Pass our addresses to gossip and return. This service needs no task, because callbacks drive it."""
        self.swarm.handle(SetOwnData(self._own_data()))
        task_status.started()

    async def stop(self, deadline: float) -> None:
        """Let the neighbours fetch what they lack, leave all topics, and wait for the last QUIC ACKs."""
        with anyio.CancelScope(deadline=deadline - CLOSE_GRACE_S - LEAVE_S):
            while not self._deliveries.is_settled():  # noqa: ASYNC110 - a neighbour also gets stuck by time
                await anyio.sleep(SETTLE_POLL_S)
        for topic in list(self._topics.values()):
            self._leave(topic, keeps_history=True)
        with anyio.CancelScope(deadline=deadline - CLOSE_GRACE_S):
            await self._peers.links.wait_acknowledged()
        self.is_flushed = self._peers.links.backlog_bytes == 0

    # --- methods called on behalf of the application and by other services -----------------------------

    async def join(self, request: JoinRequest) -> Joined:
        """Join a topic, resume a paused topic, or add peers to a joined topic; never waits for the network.

        Raises ModeMismatch if the topic is already joined with a different signing mode or message size
        limit. Raises LimitReached if the join would exceed ``limits.topics``.
        """
        now = anyio.current_time()
        _check_access(self.find(request.topic_id), request)
        mode = request.mode or self.mode_of(request.topic_id) or self._config.gossip.mode
        if request.presence is not None and mode != Mode.SIGNED and not request.keys:
            raise ModeMismatch(f"presence needs mode signed, not {mode}: join the topic with that mode")
        if request.topic_id in self._paused:
            return await self._resume(self._paused.pop(request.topic_id), request)
        topic = self._topics.get(request.topic_id)
        created = topic is None
        if topic is None:
            topic = self._create(request)
        elif (request.mode or topic.mode) is not topic.mode:
            raise ModeMismatch(f"the topic is joined in mode {topic.mode}")
        elif (request.max_message_bytes or topic.max_message_bytes) != topic.max_message_bytes:
            raise ModeMismatch(f"the topic is joined with {topic.max_message_bytes} bytes per message")
        topic.name = topic.name or request.name
        topic.remember = topic.remember if request.remember is None else request.remember
        _apply(topic, request)
        self._deliveries.open(topic)
        self.presence.open(topic)
        if created:
            self.counters.joins += 1
            self.swarm.guard(topic.topic_id, topic.keys)
            self.swarm.handle(JoinTopic(topic.topic_id, (), topic.max_message_bytes))
        topic.bootstrap |= dict.fromkeys(hint.endpoint_id for hint in request.bootstrap)
        self._extend(topic, request.bootstrap + (self._bootstrap if created else ()), now)
        is_new_plan = created or request.rendezvous
        if is_new_plan:
            topic.plan = request.rendezvous
            self._common.changed()
            topic.join.add([peer for peer in self._peers.links.peers if self._may_tell(peer, topic)], now)
        self._supervise(topic, now)
        if is_new_plan:
            self._search(topic)
        return Joined(
            topic.topic_id,
            topic.join.state,
            topic.mode,
            topic.max_payload_bytes,
            created,
            topic.name,
            topic.access,
        )

    def configure(self, config: Config) -> None:
        """Apply a changed configuration, and immediately send Joins to any new bootstrap peers.

        Joined topics keep their signing mode and message size limit. They stay joined even if the limit on
        the number of topics is lowered.
        """
        before, self._config = self._config, config
        known, self._bootstrap = self._bootstrap, bootstrap_peers(config)
        self.swarm.handle(SetOwnData(self._own_data()))
        if config.limits.publish_per_s != before.limits.publish_per_s:
            self._publisher.configure(config)
        self.swarm.configure(config)
        now = anyio.current_time()
        fresh = tuple(hint for hint in self._bootstrap if hint not in known)
        for topic in self._topics.values():
            self._extend(topic, fresh, now)
            self._supervise(topic, now)
            if topic.plan is None and config.rendezvous != before.rendezvous:
                self._search(topic)

    async def leave(self, topic_id: TopicId, *, forget: bool = True) -> TopicState:
        """Leave a topic; ``forget`` deletes it, otherwise it is kept as paused.

        Raises UnknownTopic when it is neither joined nor paused.
        """
        topic = self._paused.get(topic_id) or self._require(topic_id)
        state = TopicState.LEFT if forget else TopicState.PAUSED
        if topic_id in self._topics:
            self._leave(topic, state, keeps_history=not forget)
        elif forget:
            self._emit(TopicStateEvent(topic_id.hex(), state.value, 0, None, None))
        if forget:
            self._paused.pop(topic_id, None)
            self._recorders.pop(topic_id, None)
        else:
            self._paused[topic_id] = topic
        return state

    def publish(
        self,
        topic_id: TopicId,
        payload: bytes,
        *,
        neighbors_only: bool,
        queue: bool,
        queue_ttl_s: float | None,
        confirm: bool,
        keep: bool = True,
        wait: bool = False,
    ) -> Published | Turn:
        """Send ``payload`` to the topic's neighbours, or queue it until the topic has a neighbour.

        Raises UnknownTopic, MessageTooLarge (with the exact limit), NoNeighbors (if ``queue`` is False),
        RateLimited (we publish too fast or the neighbours are behind), LimitReached (too many messages are
        pending) or DuplicateMessage (peers would drop the payload because they have seen it recently).
        With ``wait``, returns a ``Turn`` to await in place of RateLimited.
        """
        series = Series.NEIGHBORS if neighbors_only else Series.KEPT if keep else Series.LIVE_ONLY
        topic, message = self._require(topic_id), Outgoing(payload, series, queue, queue_ttl_s, confirm)
        if topic.keys and topic.keys.is_keeper:
            raise ModeMismatch("a keeper cannot write: join with a member's invitation")
        try:
            return self._turns.wait(topic, message) if wait else self._turns.publish(topic, message)
        except RateLimited:
            self.counters.limited += 1
            raise

    def list(self, topic_ids: Sequence[TopicId] | None) -> list[TopicStatus]:
        """Describe the joined and paused topics, or those of them that are in ``topic_ids``."""
        known = self._topics | self._paused
        now = anyio.current_time()
        return [
            self._info(known[topic_id], now)
            for topic_id in (known if topic_ids is None else topic_ids)
            if topic_id in known
        ]

    def find(self, topic_id: TopicId) -> JoinedTopic | None:
        """Return a joined or paused topic."""
        return self._topics.get(topic_id) or self._paused.get(topic_id)

    def keys_of(self, topic_id: TopicId) -> TopicKeys | None:
        """Return the keys of a joined or paused topic, if it is private."""
        topic = self.find(topic_id)
        return topic.keys if topic else None

    def observable(self) -> Sequence[str]:
        """Say what private topics do not hide and what presence shows, if we use them."""
        topics = self._topics.values()
        private = PRIVATE_TOPICS_SHOW if any(topic.keys for topic in topics) else ()
        return (*private, PRESENCE_SHOWS) if any(topic.presence for topic in topics) else private

    def mode_of(self, topic_id: TopicId) -> Mode | None:
        """Return the topic's signing mode, or None if the topic is neither joined nor paused."""
        topic = self.find(topic_id)
        return topic.mode if topic else None

    def record_with(self, topic_id: TopicId, recorder: Recorder) -> None:
        """Attach the object that stores a topic's past messages, now or as soon as the topic is joined."""
        self._recorders[topic_id] = recorder
        if topic := self._topics.get(topic_id):
            topic.recorder = recorder
            for peer in topic.join.neighbors:
                recorder.neighbor_up(peer)

    def pace_by(self, has_room: Callable[[str], bool]) -> None:
        """Hold signed messages back while ``has_room(topic id in hex)`` is false."""
        self._around.has_room = has_room

    def host_has_room(self, topic_id: TopicId) -> bool:
        """Return whether the host keeps up with the topic's messages."""
        return self._around.has_room(topic_id.hex())

    def known_members(self, topic_id: TopicId) -> Sequence[EndpointId]:
        """Return the peers that are or may be in a topic, our neighbours first."""
        topic = self._topics.get(topic_id)
        if topic is None:
            return ()
        return [*topic.join.neighbors, *self.swarm.passive_view(topic_id), *reversed(topic.join.candidates)]

    def topics_of(self, endpoint_id: EndpointId) -> tuple[TopicId, ...]:
        """Return the topics in which the peer is our neighbour."""
        return tuple(t.topic_id for t in self._topics.values() if endpoint_id in t.join.neighbors)

    def network_changed(self, change: NetworkChange) -> None:
        """After a network change, gossip our new addresses and try to reach lost topic members again."""
        if change & (NetworkChange.ADDRESSES | NetworkChange.HOME_RELAY):
            self.swarm.handle(SetOwnData(self._own_data()))
        if not change & (NetworkChange.MOVED | NetworkChange.ADDRESSES | NetworkChange.UDP_RETURNED):
            return
        now = anyio.current_time()
        self.swarm.handle(NetworkChanged())
        for topic in self._topics.values():
            topic.join.network_changed(now)
            self._supervise(topic, now)

    def states(self) -> Counter[TopicState]:
        """Count the topics in each state."""
        states = Counter(topic.join.state for topic in self._topics.values())
        states[TopicState.PAUSED] = len(self._paused)
        return states

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return {limit name: (used, maximum)}. Per-topic limits are measured on the fullest topic."""
        candidates = [len(topic.join.candidates) for topic in self._topics.values()]
        queued = [topic.queue.unstored for topic in self._topics.values()]
        return {
            "topics": (len(self._topics) + len(self._paused), self._config.limits.topics),
            "topic_candidates": (max(candidates, default=0), MAX_CANDIDATES),
            "queued_messages": (max(queued, default=0), MAX_QUEUED_MESSAGES),
            **self._turns.fill(),
            **self._receipts.fill(),
            **self._deliveries.fill(),
            **self.presence.fill(),
            **self.swarm.fill(),
        }

    @property
    def queued_messages(self) -> tuple[int, ...]:
        """For each topic, the number of messages that are queued until the topic has a neighbour."""
        return tuple(len(topic.queue) for topic in self._topics.values())

    def remembered(self, *, all_of_them: bool = False) -> Sequence[RememberedTopic]:
        """Return the topics to restore after a restart, or every topic if ``all_of_them`` is True."""
        return [
            RememberedTopic(
                topic_id=topic.topic_id.hex(),
                name=topic.name,
                mode=topic.mode,
                max_message_bytes=topic.max_message_bytes,
                members=[member.hex() for member in topic.join.candidates[-MAX_MEMBERS_PER_TOPIC:]],
                rendezvous=None if topic.plan is None else RememberedPlan.of(topic.plan),
                is_paused=topic.topic_id in self._paused,
                history=topic.recorder.limits if topic.recorder else UNSET,
                allow_unsigned=topic.allow_unsigned or UNSET,
                author_per_s=topic.author_per_s or UNSET,
                presence=UNSET if topic.presence is None else topic.presence.decode(),
                private=RememberedKey(topic.keys.secret.hex()) if topic.keys else UNSET,
            )
            for topic in (self._topics | self._paused).values()
            if topic.remember or all_of_them
        ]

    async def restore(self, remembered: RememberedTopic, *, remember: bool = True) -> None:
        """Restore a saved topic as joined or paused. Its saved members become join candidates."""
        request = JoinRequest(
            topic_id=remembered.id,
            name=remembered.name,
            bootstrap=tuple(PeerHint(member) for member in remembered.member_ids),
            mode=remembered.mode,
            max_message_bytes=remembered.max_message_bytes,
            remember=remember,
            rendezvous=None if remembered.rendezvous is None else remembered.rendezvous.plan,
            allow_unsigned=remembered.allow_unsigned or None,
            author_per_s=remembered.author_per_s or None,
            keys=remembered.keys,
            presence=remembered.presence.encode() if remembered.presence else None,
        )
        if not remembered.is_paused:
            await self.join(request)
            return
        topic = self._create(request)
        topic.remember, topic.plan = remember, request.rendezvous
        _apply(topic, request)
        topic.join.add(remembered.member_ids, anyio.current_time())
        self._paused[remembered.id] = self._topics.pop(remembered.id)

    # --- callbacks from the gossip layer and from the search for topic members -------------------------

    def max_message_bytes(self, topic_id: TopicId) -> int | None:
        """Return the topic's maximum message size, or None if we have not joined the topic."""
        topic = self._topics.get(topic_id)
        return topic.max_message_bytes if topic else None

    def receipts(self, topic_id: TopicId, message_id: MessageId) -> Sequence[Receipt]:
        """Return the ``Receipt`` objects to notify when a peer acknowledges this message."""
        return self._receipts.of(topic_id, message_id)

    def neighbor_up(self, topic_id: TopicId, peer: EndpointId) -> None:
        """Report the new neighbour, and send the messages that were queued while the topic had none."""
        topic = self._topics.get(topic_id)
        if topic is None:
            return
        now = anyio.current_time()
        topic.join.neighbor_up(peer)
        self._deliveries.neighbor_up(topic_id, peer)
        self.presence.neighbor_up(topic_id, peer)
        if topic.recorder:
            topic.recorder.neighbor_up(peer)
        topic.last_error = None
        self._emit(NeighborUpEvent(topic_id.hex(), peer.hex()))
        self._show(topic, now, None)
        self._timer_queue.cancel(("attempt", topic_id))
        if topic.queue:
            # Send the queued messages in the next event loop iteration. Gossip may be about to add more
            # neighbours, which should get the messages too.
            self._publisher.book_queue(topic, now)

    def neighbor_down(self, topic_id: TopicId, peer: EndpointId, reason: NeighborDownReason) -> None:
        """Report a lost neighbour; if the topic has none left, start rejoining at once."""
        self._emit(NeighborDownEvent(topic_id.hex(), peer.hex(), reason))
        if recorder := self._recorders.get(topic_id):
            recorder.neighbor_down(peer)
        topic = self._topics.get(topic_id)
        if topic is None:
            return
        now = anyio.current_time()
        topic.join.neighbor_down(peer, now)
        self._deliveries.neighbor_down(topic_id, peer)
        self.presence.neighbor_down(topic_id, peer)
        if not topic.join.neighbors:
            topic.join.add(self.swarm.passive_view(topic_id), now)
        self._show(topic, now, reason)
        self._book_attempt(topic)

    def told(self, peer: EndpointId, topic_id: TopicId, message: DeliveryMessage) -> None:
        """Handle a sidecar's message about delivery or members. Raises DecodeError if it holds a forgery."""
        if isinstance(message, Present):
            self.presence.told(peer, topic_id, message)
        else:
            self._deliveries.told(peer, topic_id, message)

    def signed_messages(self) -> int:
        """Return how many valid signed messages we have received so far."""
        return self._around.log.accepted

    def linked(self, peer: EndpointId) -> None:
        """Greet a neighbour again on its new connection, and offer a Join in topics without neighbours."""
        for topic in self._topics.values():
            if peer in topic.join.neighbors:
                self._deliveries.neighbor_up(topic.topic_id, peer)
                self.presence.neighbor_up(topic.topic_id, peer)
        self._offer_lonely(peer)

    def _offer_lonely(self, peer: EndpointId) -> None:
        now = anyio.current_time()
        for topic in self._topics.values():
            if not topic.join.neighbors and self._may_tell(peer, topic) and topic.join.add([peer], now):
                self._book_attempt(topic)

    def _may_tell(self, peer: EndpointId, topic: JoinedTopic) -> bool:
        return self._common.may_tell(peer, (topic.topic_id, topic.rendezvous_secret))

    def _listed(self) -> Sequence[tuple[TopicId, bytes | None]]:
        return [(topic.topic_id, topic.rendezvous_secret) for topic in self._topics.values()]

    def unreachable(self, peer: EndpointId, error: SidecarError) -> None:
        """Record a failed dial in the topics that are trying to join through this peer."""
        now = anyio.current_time()
        for topic in self._topics.values():
            if peer in topic.join.candidates:
                topic.last_error = error.kind
                topic.join.unreachable(peer, now)
                self._book_attempt(topic)

    def met(self, topic_id: TopicId, peer: EndpointId) -> None:
        """Add a peer found by rendezvous as a join candidate; it may turn out not to be a topic member."""
        topic = self._topics.get(topic_id)
        if topic is None or peer == self._own_id:
            return
        now = anyio.current_time()
        topic.join.add([peer], now)
        if topic.join.neighbors:
            self.swarm.handle(PeersDiscovered(topic_id, (peer,)))
            if len(topic.join.neighbors) < FEW_NEIGHBORS:
                self.swarm.handle(JoinTopic(topic_id, (peer,)))
        self._supervise(topic, now)

    def on_join_timeout(self, peer: EndpointId) -> None:
        """Remove a discovered peer from the join candidates, because it did not answer our Join."""
        for topic in self._topics.values():
            topic.join.dismiss(peer)

    def knows(self, topic_id: TopicId, peer: EndpointId) -> bool:
        """Return whether the peer is our neighbour in the topic."""
        topic = self._topics.get(topic_id)
        return topic is not None and peer in topic.join.neighbors

    # --- private methods that join and leave topics ----------------------------------------------------

    def _create(self, request: JoinRequest) -> JoinedTopic:
        maximum = self._config.limits.topics
        if len(self._topics) + len(self._paused) >= maximum:
            raise LimitReached(
                "as many topics as allowed are joined", limit="topics", max=maximum, retry_at_ms=None
            )
        topic = JoinedTopic(
            topic_id=request.topic_id,
            name=request.name,
            mode=Mode.SIGNED if request.keys else request.mode or Mode(self._config.gossip.mode),
            max_message_bytes=request.max_message_bytes or self._config.gossip.max_message_bytes,
            join=JoinSupervisor(self._own_id, self._rng),
            queue=Queue(request.topic_id, self._timer_queue, self._emit),
            recorder=self._recorders.get(request.topic_id),
            keys=request.keys,
        )
        self._topics[request.topic_id] = topic
        return topic

    def _extend(self, topic: JoinedTopic, hints: Sequence[PeerHint], now: float) -> None:
        """Add bootstrap peers to the topic's join candidates.

        A peer that was not yet a candidate gets a Join even if we already have neighbours.
        """
        for hint in hints:
            self._peers.learn(hint, "bootstrap")
        wanted = [hint.endpoint_id for hint in hints if hint.endpoint_id != self._own_id]
        fresh = topic.join.add(wanted, now, by_host=True)
        if fresh and topic.join.neighbors:
            self.swarm.handle(JoinTopic(topic.topic_id, tuple(fresh)))

    async def _resume(self, paused: JoinedTopic, request: JoinRequest) -> Joined:
        """Rejoin a topic that we left temporarily, restoring its settings, known peers and counters."""
        request = replace(
            request,
            keys=paused.keys,
            name=paused.name or request.name,
            mode=request.mode or paused.mode,
            max_message_bytes=request.max_message_bytes or paused.max_message_bytes,
            remember=paused.remember if request.remember is None else request.remember,
            rendezvous=request.rendezvous or paused.plan,
            allow_unsigned=paused.allow_unsigned
            if request.allow_unsigned is None
            else request.allow_unsigned,
            author_per_s=paused.author_per_s if request.author_per_s is None else request.author_per_s,
            presence=request.presence or paused.presence,
        )
        try:
            joined = await self.join(request)
        except LimitReached:  # ``limits.topics`` was lowered while the topic was paused
            self._paused[request.topic_id] = paused
            raise
        topic, now = self._topics[request.topic_id], anyio.current_time()
        topic.messages_in, topic.messages_out = paused.messages_in, paused.messages_out
        topic.invalid, topic.last_received_ms = paused.invalid, paused.last_received_ms
        topic.bootstrap = paused.bootstrap | topic.bootstrap
        topic.join.add(paused.join.candidates, now)
        self._supervise(topic, now)
        return replace(joined, created=False, state=topic.join.state)

    def _leave(self, topic: JoinedTopic, state: TopicState = TopicState.LEFT, *, keeps_history: bool) -> None:
        self.swarm.pump()  # The last batch needs the topic's size limit and its neighbours.
        self._deliveries.close(topic.topic_id)
        self.presence.close(topic.topic_id)
        self._turns.close(topic.topic_id)
        del self._topics[topic.topic_id]
        if self._rendezvous:
            self._rendezvous.withdraw(topic.topic_id)
        self.swarm.handle(QuitTopic(topic.topic_id))
        self.swarm.guard(topic.topic_id, None)
        self._timer_queue.cancel(("attempt", topic.topic_id))
        self._timer_queue.cancel(("send queue", topic.topic_id))
        topic.queue.fail_all(keeps_history=keeps_history)
        topic.join.neighbors.clear()
        self._emit(TopicStateEvent(topic.topic_id.hex(), state.value, 0, None, None))
        self._peers.let_go(but={peer for other in self._topics.values() for peer in other.join.candidates})

    def _search(self, topic: JoinedTopic) -> None:
        """Start searching for the topic's members, or restart the search if its configuration changed."""
        if self._rendezvous is None:
            return
        schemes = topic.plan.schemes if topic.plan else tuple(self._config.rendezvous.schemes)
        plan = Plan(schemes, topic.rendezvous_secret)
        if "tracker" in plan.schemes and topic.latest is None:
            topic.latest = deque(maxlen=LATEST_MESSAGES)
        self._rendezvous.start(
            TopicSearch(
                topic_id=topic.topic_id,
                plan=plan,
                topics=self,
                neighbors=lambda: tuple(topic.join.neighbors),
                message_hashes=lambda: tuple(topic.latest or ()),
            )
        )

    def _supervise(self, topic: JoinedTopic, now: float) -> None:
        """Send the Joins that are due, and set the timer for the next ones."""
        supervisor = topic.join
        while now >= supervisor.deadline:
            chosen = supervisor.on_deadline(now)
            if chosen:
                self.swarm.handle(JoinTopic(topic.topic_id, tuple(chosen)))
        self._show(topic, now, topic.last_error)
        self._book_attempt(topic)

    def _book_attempt(self, topic: JoinedTopic) -> None:
        key = ("attempt", topic.topic_id)
        self._timer_queue.set(key, topic.join.deadline, lambda now: self._supervise(topic, now))

    def _show(self, topic: JoinedTopic, now: float, reason: str | None) -> None:
        """Emit a TopicStateEvent if the state or the number of neighbours has changed."""
        current = (topic.join.state, len(topic.join.neighbors))
        if current != topic.shown:
            topic.shown = current
            _log.info("%s is %s with %d neighbours", topic.topic_id.short(), *current)
            next_ms = self._instants.date_ms(topic.join.next_attempt, now)
            self._emit(TopicStateEvent(topic.topic_id.hex(), current[0].value, current[1], next_ms, reason))

    # --- private helper methods ------------------------------------------------------------------------

    def _accept(self, topic_id: TopicId, sender: EndpointId, message: Gossip, now: float) -> bool:
        return self._deliveries.accept(topic_id, sender, message, now)

    def _takes_copies(self, peer: EndpointId) -> bool:
        return self.swarm.takes_copies(peer)

    def _require(self, topic_id: TopicId) -> JoinedTopic:
        topic = self._topics.get(topic_id)
        if topic is None:
            raise UnknownTopic("this topic is not joined")
        return topic

    def _info(self, topic: JoinedTopic, now: float) -> TopicStatus:
        connections = filter(None, map(self._peers.connection, topic.join.neighbors))
        return describe(
            topic,
            is_paused=topic.topic_id in self._paused,
            paths={connection.path for connection in connections},
            bootstrap=topic.bootstrap | dict.fromkeys(hint.endpoint_id for hint in self._bootstrap),
            connected={self._own_id, *self._peers.links.peers},
            instants=self._instants,
            now=now,
        )


def _check_access(topic: JoinedTopic | None, request: JoinRequest) -> None:
    """Raise ModeMismatch if a request would change who may enter a topic, or weaken a private one."""
    keys = topic.keys if topic else request.keys
    if topic and request.keys and (keys is None or keys.is_keeper > request.keys.is_keeper):
        raise ModeMismatch(f"the topic is joined with access {topic.access}: leave it first")
    if keys and (request.allow_unsigned or request.mode not in (None, Mode.SIGNED)):
        raise ModeMismatch("a private topic has mode signed and allows no unsigned messages")
    if keys and keys.is_keeper and request.presence is not None:
        raise ModeMismatch("a keeper neither sees members nor is one: leave out presence")
    if keys and request.rendezvous and request.rendezvous.secret:
        raise ModeMismatch("a private topic's rendezvous derives from its key: leave out secret_b64")


def _apply(topic: JoinedTopic, request: JoinRequest) -> None:
    """Take over those options of a request that can change while the topic is joined."""
    if request.allow_unsigned is not None:
        topic.allow_unsigned = request.allow_unsigned
    topic.limit_authors(request.author_per_s)
    topic.presence = request.presence or topic.presence
