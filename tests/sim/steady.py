"""Steady messages in one room of gossip cores: their delay beside the shortest path, and their bytes."""

from __future__ import annotations

import heapq
from dataclasses import dataclass
from functools import partial
from math import inf
from random import Random

from kits.gossip_script import TOPIC, message_id, peer_id
from kukuri_sidecar.proto.gossip.config import GossipCoreConfig, MembershipConfig
from kukuri_sidecar.proto.gossip.events import Received
from kukuri_sidecar.proto.gossip.state import GossipCore
from kukuri_sidecar.wire.envelope import OVERHEAD_BYTES
from kukuri_sidecar.wire.gossip_messages import LENGTH_BYTES, TREE_BYTES, Gossip, GossipMessage, Graft, encode
from sim.crowd_sim import PAYLOAD_BYTES, Author, CrowdSim
from sim.gossip_scenarios import DIAL_TIMEOUT_S
from sim.gossip_sim import GossipSim, SimNode

CONTENT_BYTES = PAYLOAD_BYTES + OVERHEAD_BYTES
COPY_BYTES = LENGTH_BYTES + len(encode(Gossip(message_id(b""), bytes(CONTENT_BYTES), 0)))
# The goals: the p99 in shortest paths, a room's bytes in bare copies, and a flood's payloads per delivery.
MOST_DELAY, MOST_COPIES, MOST_FLOODED = 1.15, 1.7, 1.5
MEET_S = 5.0
DRAIN_S = 4.0  # for the last messages, and their repair


@dataclass(frozen=True)
class Load:
    """A room and its traffic. The first members write, and the last ones are plain, drop or crash."""

    members: int
    authors: int
    per_s: int  # of all authors together
    is_signed: bool = False  # With the delivery core, which orders, reports and repairs.
    neighbors: int = 5
    plain: int = 0  # Like iroh-gossip, they take no copies and pass on no tree's name.
    droppers: int = 0  # They pass on only the first message of each tree.
    crashes: int = 0  # when the measurement begins
    notice_s: float = 1.0  # from a crash until the neighbours know of it
    warm_s: float = 4.0
    measured_s: float = 4.0

    @property
    def config(self) -> GossipCoreConfig:
        return GossipCoreConfig(membership=MembershipConfig(active_view=self.neighbors))


@dataclass(frozen=True)
class Outcome:
    """Figures of the measured time. A message that never arrives took for ever."""

    mean_ms: float
    p99_ms: float
    shortest_p99_ms: float
    copies: float  # all bytes, in units of one bare copy for each member


class Room(GossipSim):
    """Sidecars that count their bytes and note when each message arrives."""

    def __init__(self, load: Load, seed: int) -> None:
        super().__init__(0, seed, are_sidecars=True)
        self.config = load.config
        self.dial_timeout_s = DIAL_TIMEOUT_S
        self.on_delivered = lambda node, effect: self.arrived(node.number, effect.content)
        self.plain = range(load.members - load.plain, load.members)
        self.droppers = range(load.members - load.droppers, load.members)
        self.all_bytes = 0
        self.arrivals: dict[tuple[object, int], float] = {}
        self._serial = 0
        plain = {peer_id(number) for number in self.plain}
        for number in range(load.members):
            node = self.add_node()
            node.core = GossipCore(
                node.id,
                Random(self.rng.getrandbits(64)),
                self._message_ids.__getitem__,
                self.config,
                takes_copies=lambda peer, me=node.id: me not in plain and peer not in plain,
            )
            self.join(number, [self.rng.randrange(number)] if number else [])
            self.run(0.2)

    def new_content(self) -> bytes:
        self._serial += 1
        return self._serial.to_bytes(8) + self.rng.randbytes(8) + bytes(CONTENT_BYTES - 16)

    def say(self, number: int) -> object:
        """Have a member publish, and return the name under which the message arrives."""
        self.broadcast(number, content := self.new_content())
        return content

    def arrived(self, number: int, name: object) -> None:
        self.arrivals[name, number] = self.kernel.now

    def inject(self, number: int, content: bytes, tree: bytes) -> None:
        """Hand a member a stranger's message that names this tree."""
        name = self._message_ids[content] = message_id(content)
        self.handle(self.nodes[number], Received(peer_id(10**6), TOPIC, Gossip(name, content, 0, tree)))

    def _send(self, node: SimNode, to: int, message: GossipMessage) -> None:
        if node.number in self.droppers and _is_dropped(message):
            return
        if node.number in self.plain and isinstance(message, Gossip):
            message = message._replace(tree=b"")
        self.all_bytes += LENGTH_BYTES + len(encode(message))
        super()._send(node, to, message)


class SignedRoom(CrowdSim):
    """Members whose hosts get each author's messages in order."""

    def __init__(self, load: Load, seed: int) -> None:
        super().__init__(seed)
        self.config = load.config
        self.droppers = range(load.members - load.droppers, load.members)
        self.arrivals: dict[tuple[object, int], float] = {}
        self._authors = []
        for number in range(load.members):
            member = self.add_member()
            member.deliver = partial(self._arrived, number)
            self._authors.append(Author(member.secret, member))
            self.run(0.2)

    @property
    def all_bytes(self) -> int:
        return self.sent_bytes.total()

    def say(self, number: int) -> object:
        self.publish(author := self._authors[number])
        return author.key, len(author.sent_at)

    def _arrived(self, number: int, envelope, _message) -> None:
        self.arrivals[(envelope.session_key, envelope.seq), number] = self.kernel.now

    def _send(self, node: SimNode, to: int, message: GossipMessage) -> None:
        if not (node.number in self.droppers and _is_dropped(message)):
            super()._send(node, to, message)


def _is_dropped(message: GossipMessage) -> bool:
    is_onward = isinstance(message, Gossip) and bool(message.round)
    return is_onward and not (message.tree and message.id.startswith(message.tree))


def _shortest_s(sim: GossipSim, author: int) -> dict[int, float]:
    """Return the least delay to each member over the links between neighbours."""
    found: dict[int, float] = {}
    heap = [(0.0, author)]
    while heap:
        delay_s, number = heapq.heappop(heap)
        if number not in found and sim.nodes[number].is_alive:
            found[number] = delay_s
            for other in map(sim.number, sim.view(number).neighbors):
                heapq.heappush(heap, (delay_s + sim.links.latency(number, other), other))
    return found


def _p99_ms(delays_s: list[float]) -> float:
    return 1000 * sorted(delays_s)[int(0.99 * len(delays_s))]


def measure(load: Load, seed: int) -> Outcome:
    """Let the authors write at even intervals, and return the figures after the warm-up."""
    room = (SignedRoom if load.is_signed else Room)(load, seed)
    room.run(MEET_S)
    # A fixed time would always meet the same moment in the life of a tree.
    begin = room.kernel.now + load.warm_s * Random(seed).uniform(1.0, 1.5)
    end, pause_s = begin + load.measured_s, load.authors / load.per_s
    sent: list[tuple[object, int, float]] = []

    def write(author: int) -> None:
        if (now := room.kernel.now) < end:
            name = room.say(author)
            if now >= begin:
                sent.append((name, author, now))
            room.kernel.schedule(now + pause_s, write, author)

    for author in range(load.authors):
        room.kernel.schedule(room.kernel.now + room.rng.uniform(0, pause_s), write, author)
    room.kernel.run_until(begin)
    room.crash(range(load.members - load.crashes, load.members), lambda: load.notice_s)
    before = room.all_bytes
    room.kernel.run_until(end)
    used_bytes = room.all_bytes - before
    shortest = [_shortest_s(room, author) for author in range(load.authors)]
    room.run(DRAIN_S)
    took_s, least_s = [], []
    for name, author, at in sent:
        for node in room.alive():
            if node.number != author:
                took_s.append(room.arrivals.get((name, node.number), inf) - at)
                least_s.append(shortest[author].get(node.number, inf))
    return Outcome(
        1000 * sum(took_s) / len(took_s),
        _p99_ms(took_s),
        _p99_ms(least_s),
        used_bytes / (len(took_s) * COPY_BYTES),
    )


# For each trick, the messages that name one tree. With 0, none names a tree.
TRICKS = {
    "no tree": 0,
    "a new tree each time": 1,
    "new trees, used before they are pruned": 20,
    "a tree without a first message": inf,
    "a tree that half know by no name": inf,
    "a tree that all have asked to unprune": inf,
    "a member's tree": inf,
}


def flood(trick: str, seed: int, members: int = 12, per_s: int = 400, seconds: float = 2.0) -> float:
    """Let a stranger flood a room, and return the payloads per delivery in the flood's second half."""
    room = Room(Load(members, 0, 0), seed)
    room.run(MEET_S)
    first = room.new_content()
    tree = message_id(first)[:TREE_BYTES]
    if trick == "no tree":
        tree = b""
    elif trick == "a member's tree":
        room.broadcast(1, first)
    elif trick == "a tree that half know by no name":
        for number in range(members):
            room.inject(number, first, b"" if number % 2 else tree)
    elif trick == "a tree that all have asked to unprune":
        room.inject(0, first, tree)
        room.run(1.0)
        for node in room.nodes:
            for peer in room.view(node.number).neighbors:
                room.handle(node, Received(peer, TOPIC, Graft(message_id(b"lost"), 0)))
    room.run(1.0)
    for index in range(round(2 * seconds * per_s)):
        if index == round(seconds * per_s):
            room.payloads = 0
        content = room.new_content()
        if 0 < TRICKS[trick] < inf and index % TRICKS[trick] == 0:
            tree = message_id(content)[:TREE_BYTES]
        room.inject(0, content, tree)
        room.run(1 / per_s)
    return room.payloads / (seconds * per_s * (members - 1))
