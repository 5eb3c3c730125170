"""Kademlia's iterative node look-up: finds the nodes closest to a target.

We query the nearest candidates first, ``alpha`` at a time. Queries to more distant nodes never delay the
query to a nearer candidate. A node is *slow* if it misses a short, RTT-based timeout. Its query then stops
counting against ``alpha``, so dead nodes cause little delay.

The look-up is done when the ``k`` nearest candidates have answered, ignoring slow and failed nodes. We still
accept a late answer from a slow node.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable
from enum import Enum, auto
from itertools import islice
from math import inf

from kukuri_sidecar.proto.dht.distance import ID_BITS, key_of
from kukuri_sidecar.proto.dht.subnets import is_local, is_usable, may_name, network_of, region_of
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import DhtNodeId, Target

# Maximum number of candidate nodes per look-up; a look-up among ten million nodes finds about 150.
MAX_CANDIDATES = 200
# Maximum number of queries per look-up, so that Sybil nodes cannot prolong it for ever. Without an attack, a
# look-up needs 90 queries when 60 % of the nodes are dead.
MAX_QUESTIONS = 250
# Use at most this many nodes from one response. The Rust crate mainline sends 20, other implementations 8.
MAX_NODES_PER_ANSWER = 20
# Placeholder distance for a bootstrap node, whose id is unknown. It sorts after every real distance.
_UNKNOWN_DISTANCE = 1 << ID_BITS


class QueryState(Enum):
    """Progress of the query to a candidate."""

    FRESH = auto()
    ASKED = auto()
    SLOW = auto()
    ANSWERED = auto()
    FAILED = auto()


class Candidate:
    """A node that a look-up may query, and what it answered."""

    __slots__ = (
        "addr",
        "depth",
        "distance",
        "info",
        "is_repeated",
        "item_seq",
        "keeps_ours",
        "network",
        "sent_follow_up",
        "state",
        "token",
    )  # fmt: skip

    def __init__(self, addr: SocketAddr, info: NodeInfo | None, distance: int, depth: int) -> None:
        self.addr = addr
        self.info = info
        """The node's id and address; None for a bootstrap node that has not answered yet."""
        self.distance = distance
        self.depth = depth
        """Number of hops that led to this node."""
        self.network: str | None = None
        """The node's /24 or /64 subnet, or None if the limit of one candidate per subnet does not apply."""
        self.state = QueryState.FRESH
        self.token: bytes | None = None
        self.item_seq: int | None = None
        """Sequence number (BEP 44) of the item that the remote node stores under the target."""
        self.keeps_ours = False
        """Whether the node already stores the item that we are about to write."""
        self.sent_follow_up = False
        """Whether we sent a follow-up query because the node's answer lacked the value or the node list."""
        self.is_repeated = False
        """Whether we retransmitted our first query because the node did not answer in time."""


class Goal:
    """Conditions that end a look-up."""

    __slots__ = ("beyond", "is_routine", "k", "max_k", "max_questions", "only", "regions")

    def __init__(
        self,
        k: int,
        *,
        max_questions: int = MAX_QUESTIONS,
        max_k: int = 0,
        beyond: int = 0,
        regions: int = 0,
        only: NodeInfo | None = None,
    ) -> None:
        self.k = k
        self.max_questions = max_questions
        """Maximum number of queries; small for look-ups that only fill the routing table."""
        self.max_k = max(k, max_k)
        """If we suspect a Sybil attack, we require more than ``k`` answers, but at most this many."""
        self.beyond = beyond
        """Minimum search radius around the target, as an XOR distance.

        The look-up continues until a node at or beyond this radius answers. This takes the look-up past Sybil
        nodes, which cluster very close to the target.
        """
        self.regions = regions
        """Number of distinct address blocks (IPv4 /6, IPv6 /32) from which the look-up needs answers.

        This keeps Sybil nodes in a few blocks from supplying all the answers.
        """
        self.only = only
        """If set, the look-up queries this node and no other."""
        self.is_routine = False
        """If set, we ask no more nodes than we need answers. Dead nodes then cost time instead of queries."""


class Lookup:
    """The state of one iterative Kademlia look-up.

    Call ``advance`` after each response or timeout, and at the time ``wake_at``, until ``is_done`` is True.
    """

    __slots__ = (
        "_addrs", "_distances", "_goal", "_networks", "_one_per_network", "_order", "_own_id",
        "_target_key", "answers", "is_done", "questions", "wake_at",
    )  # fmt: skip

    def __init__(self, target: Target, own_id: DhtNodeId, goal: Goal, *, one_per_network: bool) -> None:
        self._target_key = key_of(target)
        self._own_id = own_id
        self._goal = goal
        self._one_per_network = one_per_network
        self._order: list[Candidate] = []
        # ``_distances[i]`` is the XOR distance between ``_order[i]`` and the target. The list is ascending.
        self._distances: list[int] = []
        self._addrs: dict[SocketAddr, None] = {}
        self._networks: dict[str, Candidate] = {}
        self.questions = 0
        self.answers = 0
        self.is_done = False
        self.wake_at = inf
        """Earliest time at which a query delayed by the rate limits may be sent."""
        if goal.only:
            self.add(goal.only)

    def __len__(self) -> int:
        return len(self._order)

    @property
    def is_single_query(self) -> bool:
        """Whether the look-up queries one given node instead of searching for the closest nodes."""
        return self._goal.only is not None

    @property
    def is_exhaustive(self) -> bool:
        """Whether this is an iterative look-up that has not been cut short by its query limit."""
        return not self.is_single_query and self.questions < self._goal.max_questions

    # --- adding candidate nodes and choosing which to query --------------------------------------------

    def add(self, info: NodeInfo, depth: int = 0) -> None:
        """Add a node to the candidates that this look-up may query, unless it is our own node."""
        if info.node_id != self._own_id:
            self._add(Candidate(info.addr, info, key_of(info.node_id) ^ self._target_key, depth))

    def add_address(self, addr: SocketAddr) -> None:
        """Add a node with an unknown id. It is queried after all nodes with a known id."""
        self._add(Candidate(addr, None, _UNKNOWN_DISTANCE, 0))

    def _add(self, candidate: Candidate) -> None:
        addr = candidate.addr
        if addr in self._addrs or not addr.port or self._goal.only not in (None, candidate.info):
            return
        if self._one_per_network and not is_local(addr.host):
            candidate.network = network_of(addr.host)
            holder = self._networks.get(candidate.network)
            if holder is not None and holder.state is not QueryState.FAILED:
                return
            self._networks[candidate.network] = candidate
        self._addrs[addr] = None
        self._insert(candidate)
        if len(self._order) > MAX_CANDIDATES:
            self._forget_farthest()

    def advance(self, alpha: int, claim: Callable[[str], float], now: float) -> list[Candidate]:
        """Return the candidates that the caller must query now, closest first.

        ``claim(host)`` asks the rate limiter to reserve one query. It returns ``now`` on success, or else the
        time to retry.
        """
        chosen: list[Candidate] = []
        answered = under_way = 0
        regions: set[str] = set()
        blocked = False  # True if the look-up still needs an answer from some candidate.
        self.wake_at = inf
        for candidate in self._order:
            state = candidate.state
            if state is QueryState.ANSWERED:
                answered += 1
                if self._is_enough(candidate, answered, regions):
                    break
            elif state is QueryState.ASKED:
                under_way += 1
                blocked = True
            elif state is QueryState.FRESH:
                if self.questions >= self._goal.max_questions:
                    continue
                blocked = True
                is_covered = self._goal.is_routine and under_way and answered + under_way >= self._goal.k
                if under_way >= alpha or is_covered:
                    break
                if (at := claim(candidate.addr.host)) > now:
                    self.wake_at = min(self.wake_at, at)
                    continue
                candidate.state = QueryState.ASKED
                under_way += 1
                self.questions += 1
                chosen.append(candidate)
        # We wait for slow nodes only while we have no answer at all.
        self.is_done = not blocked and (answered > 0 or not self._has_slow())
        return chosen

    # --- recording responses and timeouts --------------------------------------------------------------

    def answered(self, candidate: Candidate, info: NodeInfo, nodes: Iterable[NodeInfo]) -> None:
        """Mark ``candidate`` as having answered, and add the ``nodes`` from its response as new candidates.

        ``info`` holds the node id given in the response. Late responses are accepted too.
        """
        self.answers += candidate.state is not QueryState.ANSWERED and not candidate.sent_follow_up
        candidate.state = QueryState.ANSWERED
        # If we did not know the node's id, or the id has changed, recompute its distance and re-sort it.
        if info != candidate.info:
            at = self._order.index(candidate)
            del self._order[at], self._distances[at]
            candidate.info, candidate.distance = info, key_of(info.node_id) ^ self._target_key
            self._insert(candidate)
        depth, teller = candidate.depth + 1, candidate.addr
        for told in islice(nodes, MAX_NODES_PER_ANSWER):
            addr = told.addr
            if addr in self._addrs or addr.is_ipv6 is not teller.is_ipv6 or not is_usable(addr.host):
                continue
            if may_name(teller.host, addr.host):
                self.add(told, depth)

    def slowed(self, candidate: Candidate) -> None:
        """Mark a candidate as slow, so that the look-up stops waiting for it. A late answer still counts.

        If only a follow-up query is overdue, the candidate has already answered once and returns to ANSWERED.
        """
        if candidate.state is QueryState.ASKED:
            candidate.state = QueryState.ANSWERED if candidate.sent_follow_up else QueryState.SLOW

    def failed(self, candidate: Candidate) -> None:
        """Mark a candidate as failed after an error or its final timeout, unless it has answered before."""
        if candidate.state is not QueryState.ANSWERED:
            candidate.state = QueryState.ANSWERED if candidate.sent_follow_up else QueryState.FAILED

    def reopen(self, candidate: Candidate) -> None:
        """Record that a node was sent a follow-up query. Its first answer counts even if this query fails."""
        candidate.state = QueryState.ASKED
        candidate.sent_follow_up = True
        self.questions += 1

    def closest(self, count: int) -> list[Candidate]:
        """Return up to ``count`` nodes that answered, closest first."""
        return [candidate for candidate in self._order if candidate.state is QueryState.ANSWERED][:count]

    def chosen(self) -> list[Candidate]:
        """Return the nodes that should receive a put or an announce, closest first.

        These are normally the ``k`` closest nodes that answered. We add more nodes if those look like Sybils:
        too close to the target, or from too few IP address blocks (``regions``).
        """
        found: list[Candidate] = []
        regions: set[str] = set()
        for candidate in self._order:
            if candidate.state is QueryState.ANSWERED:
                found.append(candidate)
                if self._is_enough(candidate, len(found), regions):
                    break
        return found

    # --- private helpers -------------------------------------------------------------------------------

    def _is_enough(self, latest: Candidate, answered: int, regions: set[str]) -> bool:
        """Return whether enough of the closest nodes have answered to end the look-up.

        Call this for each node that answered, closest first: ``latest`` is the node and ``answered`` is the
        count so far. ``regions`` collects the nodes' address blocks (IPv4 /6, IPv6 /32) across calls. Answers
        from too few blocks may all come from one Sybil attacker.
        """
        goal = self._goal
        if goal.regions:
            host = latest.addr.host
            regions.add(host if is_local(host) else region_of(host))
        return answered >= goal.k and (
            answered >= goal.max_k or (latest.distance >= goal.beyond and len(regions) >= goal.regions)
        )

    def _has_slow(self) -> bool:
        return any(candidate.state is QueryState.SLOW for candidate in self._order)

    def _insert(self, candidate: Candidate) -> None:
        at = bisect_right(self._distances, candidate.distance)
        self._distances.insert(at, candidate.distance)
        self._order.insert(at, candidate)

    def _forget_farthest(self) -> None:
        for at in range(len(self._order) - 1, -1, -1):
            candidate = self._order[at]
            if candidate.state in (QueryState.FRESH, QueryState.FAILED):
                del self._order[at], self._distances[at]
                if candidate.network is not None and self._networks.get(candidate.network) is candidate:
                    del self._networks[candidate.network]
                return
