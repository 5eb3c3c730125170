"""A signed topic on the gossip simulator: each member runs the production gossip and delivery cores.

``Member`` connects them as ``node/topics/delivery.py`` and ``delivery_driver.py`` do. Members keep no
history, hosts read at once, and links have no limit of bandwidth.
"""

from __future__ import annotations

from collections import Counter
from math import inf
from random import Random

from kits.gossip_script import TOPIC, message_id
from kukuri_sidecar.node.topics.delivery_driver import SEEK_S
from kukuri_sidecar.proto.delivery.log import Log, Logged, Session
from kukuri_sidecar.proto.delivery.state import TopicState
from kukuri_sidecar.proto.delivery.topic import TopicDelivery
from kukuri_sidecar.proto.gossip.events import (
    GossipEffect,
    GossipInput,
    JoinTopic,
    NeighborDown,
    NeighborUp,
    QuitTopic,
    Received,
    Recovered,
    Send,
)
from kukuri_sidecar.proto.gossip.source_trees import OwnTree
from kukuri_sidecar.proto.gossip.state import GossipCore
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.delivery import DeliveryMessage, Flaw, decode_delivery, encode_delivery
from kukuri_sidecar.wire.envelope import FLAG_LOGGED, Envelope, parse_envelope, seal
from kukuri_sidecar.wire.gossip_messages import LENGTH_BYTES, Gossip, encode
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.keys import SecretKey
from sim.gossip_scenarios import DIAL_TIMEOUT_S
from sim.gossip_sim import GossipSim, SimNode
from sim.kernel import LinkConfig

EPOCH_MS = 1_800_000_000_000
PAYLOAD_BYTES = 200
REJOIN_S = 5.0  # A member without neighbours tries another member this often, as its rendezvous would.
CONTACTS = 8  # It draws this many, and takes the first that has neighbours.


class CheckedOnce(TopicAccess):
    """Checks each signature once for the whole swarm."""

    def __init__(self) -> None:
        super().__init__(TOPIC)
        self._verdicts: dict[Envelope, bool] = {}

    def admit(self, envelope: Envelope, scope: TopicId | None = None) -> bool:
        """Return whether an envelope is authentic."""
        if envelope not in self._verdicts:
            self._verdicts[envelope] = super().admit(envelope, scope)
        return self._verdicts[envelope]


class Author:
    """One session. Its messages enter the swarm at ``member``, the author itself or its neighbour."""

    def __init__(self, secret: SecretKey, member: Member) -> None:
        self.secret = secret
        self.member = member
        self.key = secret.endpoint_id + bytes(4)
        self.tree = OwnTree()
        self.sent_at: list[float] = []


class Member:
    """One node with both cores, the ``Driver`` of its delivery, and what its host has got."""

    store = None

    def __init__(self, sim: CrowdSim) -> None:
        self.sim = sim
        self.secret = SecretKey(sim.rng.randbytes(32))
        me, rng = self.secret.endpoint_id, Random(sim.rng.getrandbits(64))
        gossip = GossipCore(me, rng, sim.digest, sim.config, self._accept, lambda _: True)
        self.node = SimNode(len(sim.nodes), me, gossip)
        self.state = TopicState(
            TOPIC, self.secret, rng, Log(), self, True, sim.config.max_message_bytes, sim.access
        )
        self.delivery = TopicDelivery(self.state)
        self.lead_ms = 0  # How far this member's clock is ahead.
        self.posted: list[GossipInput] = []
        self.got: dict[bytes, list[int]] = {}
        self.gaps: list[tuple[bytes, int, int]] = []
        # Cut off, a member cannot tell its outage from the end of the others, so it names what it waits for.
        self.gaps_in_outage: list[tuple[bytes, int]] = []
        self._armed = inf
        self._sought_at = -inf

    def _accept(self, topic_id: TopicId, sender: EndpointId, gossip: Gossip, now: float) -> bool:
        envelope = parse_envelope(gossip.content)
        assert envelope
        message = Logged(gossip.content, now, sender, gossip.round, id=gossip.id)
        return self.delivery.intake.take(envelope, message, now) is None

    def hear(self, sender: EndpointId, body: bytes) -> None:
        """Handle a frame about delivery."""
        if self.node.is_alive:
            message = decode_delivery(body)
            assert message is not None
            self.delivery.receive(sender, message, self.sim.kernel.now)
            self.arm()

    def arm(self) -> None:
        """Pass gossip what delivery has posted, and set the timer."""
        while self.posted:
            self.sim.handle(self.node, self.posted.pop(0))
        due = min(self.delivery.deadline(self.sim.kernel.now), self.state.log.due)
        if due < self._armed:
            self._armed = due
            self.sim.kernel.schedule(due, self._wake, due)

    def _wake(self, at: float) -> None:
        if self.node.is_alive and self._armed == at:
            self._armed, now = inf, self.sim.kernel.now
            if now >= self.state.log.due:
                self.state.log.on_deadline(now)
            self.delivery.on_deadline(now)
            self.arm()

    # --- the Driver -----------------------------------------------------------------------------------------

    def wall_ms(self) -> int:
        return EPOCH_MS + self.lead_ms + int(1000 * self.sim.kernel.now)

    def clock_ms(self, peer: EndpointId, *, refresh: bool = False) -> int | None:
        return self.sim.by_id[peer].wall_ms() if self.speaks(peer) else None

    def rtt_s(self, peer: EndpointId) -> float:
        return 0.0

    def speaks(self, peer: EndpointId) -> bool:
        other = self.sim.by_id.get(peer)
        return other is not None and other.node.number in self.node.connections

    def send(self, peer: EndpointId, message: DeliveryMessage) -> None:
        sim = self.sim
        other = sim.by_id[peer]
        if other.node.number in self.node.connections:
            when = sim.links.arrival(self.node.number, other.node.number, sim.kernel.now)
            for body in encode_delivery(message, sim.config.max_message_bytes):
                sim.sent_bytes[type(message)] += LENGTH_BYTES + len(body)
                if when is not None:
                    sim.kernel.schedule(when, other.hear, self.node.id, body)

    def may_answer(self, peer: EndpointId, *, overtakes: bool, is_overdue: bool) -> bool:
        return self.speaks(peer)

    def seek(self, author: EndpointId) -> None:
        now = self.sim.kernel.now
        if (
            author in self.sim.by_id
            and author not in self.state.neighbors
            and now >= self._sought_at + SEEK_S
        ):
            self._sought_at = now
            self.posted.append(JoinTopic(TOPIC, (author,)))

    def has_room(self) -> bool:
        return True

    def deliver(self, envelope: Envelope, message: Logged) -> None:
        self.got.setdefault(envelope.session_key, []).append(envelope.seq)

    def gap(self, session: Session, first: int, last: int) -> None:
        sim, me = self.sim, self.node
        if any(one is not me and sim.links.connected(me.number, one.number) for one in sim.nodes):
            self.gaps.append((session.key, first, last))
        else:
            self.gaps_in_outage += [(session.key, number) for number in range(first, last + 1)]

    def judged(self, message: Logged, flaw: Flaw | None) -> None:
        if not flaw:
            neighbors = () if message.is_late else self.state.neighbors.values()
            to = tuple(one.peer for one in neighbors if not one.is_ordered and one.peer != message.sender)
            name = self.sim.digest(message.content)
            self.posted.append(Recovered(message.sender, TOPIC, name, message.content, to))


class CrowdSim(GossipSim):
    """A swarm of sidecars in one signed topic."""

    def __init__(self, seed: int, links: LinkConfig | None = None) -> None:
        super().__init__(0, seed, links, are_sidecars=True)
        self.dial_timeout_s = DIAL_TIMEOUT_S
        self.access = CheckedOnce()
        self.digest = self._message_ids.__getitem__
        self.members: list[Member] = []
        self.by_id: dict[EndpointId, Member] = {}
        self.sent_bytes: Counter[type] = Counter()  # Whole frames, by the type of their message.

    def add_member(self) -> Member:
        """Start a member, which joins at a random earlier one."""
        member = Member(self)
        self.nodes.append(member.node)
        self.members.append(member)
        self._number[member.node.id] = member.node.number
        self.by_id[member.node.id] = member
        self.join(member.node.number)
        self.keep_joined(member)
        return member

    def keep_joined(self, member: Member) -> None:
        """Have a member join at a random other one whenever it is alone."""
        if member.node.is_alive:
            if not member.state.neighbors:
                # Two members that are alone would form a swarm of their own, which rendezvous has to merge.
                drawn = self.rng.choices(self.members, k=CONTACTS)
                other = next((one for one in drawn if one.state.neighbors), self.members[0])
                self.join(member.node.number, [] if other is member else [other.node.number])
            self.kernel.schedule(self.kernel.now + REJOIN_S, self.keep_joined, member)

    def leave(self, member: Member) -> None:
        """Have a member leave the topic and end."""
        member.delivery.close(self.kernel.now)
        self.handle(member.node, QuitTopic(TOPIC))
        self.crash([member.node.number])

    def publish(self, author: Author) -> None:
        """Have an author write its next message, unless it has no neighbour."""
        member, now = author.member, self.kernel.now
        if not member.node.is_alive or not member.state.neighbors:
            return
        author.sent_at.append(now)
        content = seal(
            author.secret,
            TOPIC,
            bytes(PAYLOAD_BYTES),
            ts_ms=member.wall_ms(),
            session=0,
            seq=len(author.sent_at),
            flags=FLAG_LOGGED,
        )
        if author.secret is member.secret:
            envelope = parse_envelope(content)
            assert envelope
            member.delivery.published(envelope, content, now, neighbors_only=False)
            self.broadcast(member.node.number, content)
        else:
            name = self._message_ids[content] = message_id(content)
            gossip = Gossip(name, content, 0, author.tree.next(name, now))
            self.handle(member.node, Received(author.secret.endpoint_id, TOPIC, gossip))

    def _perform(self, node: SimNode, effects: list[GossipEffect]) -> None:
        super()._perform(node, effects)
        member = self.members[node.number]
        for effect in effects:
            if isinstance(effect, Send):
                size = LENGTH_BYTES + len(encode(effect.message))
                self.sent_bytes[type(effect.message)] += size * len(effect.to)
            elif isinstance(effect, NeighborUp):
                member.delivery.neighbor_up(effect.peer, self.kernel.now)
            elif isinstance(effect, NeighborDown):
                member.delivery.neighbor_down(effect.peer)
        member.arm()
