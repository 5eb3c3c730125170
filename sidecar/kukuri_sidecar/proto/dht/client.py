"""The client half of a DHT node: runs look-ups, sends pings and writes, and handles answers and timeouts.

The module ``lookup`` finds the closest nodes, ``tasks`` decides which query they get, and ``writes`` sends
the final puts or announces. All look-ups share the rate limits and the limit of 64 queries in flight.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import inf

from msgspec import Struct

from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.dht.closest_cache import ClosestCache
from kukuri_sidecar.proto.dht.config import DhtCoreConfig
from kukuri_sidecar.proto.dht.counters import DhtCounters
from kukuri_sidecar.proto.dht.distance import key_of
from kukuri_sidecar.proto.dht.events import Ending, LookupFinished, LookupId, LookupReport, WriteOutcome
from kukuri_sidecar.proto.dht.inflight import MAX_TRANSACTIONS, Fate, InFlight, Transaction
from kukuri_sidecar.proto.dht.limits import SendLimits
from kukuri_sidecar.proto.dht.lookup import Candidate, Goal, Lookup, QueryState
from kukuri_sidecar.proto.dht.network_size import NetworkSize
from kukuri_sidecar.proto.dht.outbox import EngineOutbox
from kukuri_sidecar.proto.dht.routing_table import RoutingTable
from kukuri_sidecar.proto.dht.tasks import Task
from kukuri_sidecar.proto.dht.writes import Write, WriteRound
from kukuri_sidecar.wire import krpc
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.compact import NodeInfo

# Maximum number of look-ups that the caller may run at once; each uses up to 100 kB of memory.
MAX_LOOKUPS = 64
# After this many timeouts in a row, we assume that our own link is down and stop penalising contacts.
MAX_BLAMED = 4
# We remember at most this many unresponsive hosts. A few are enough to detect that we are offline.
MAX_SILENT = 8
# Number of contacts that a look-up starts from. It exceeds Kademlia's k because some contacts are dead.
SEEDS = 20


class Operation:
    """A running look-up."""

    __slots__ = (
        "first_at",
        "first_depth",
        "id",
        "is_over",
        "is_urgent",
        "lookup",
        "started_at",
        "task",
        "writes",
    )

    def __init__(self, id: LookupId, task: Task, lookup: Lookup, now: float) -> None:
        self.id = id
        self.task = task
        self.lookup = lookup
        self.writes: WriteRound | None = None
        self.started_at = now
        self.first_at: float | None = None
        self.first_depth: int | None = None
        self.is_over = self.is_urgent = False


class Asked(Struct):
    """Tags an outgoing query with the look-up that sent it and the node being queried."""

    operation: Operation
    candidate: Candidate


class Wrote(Struct):
    """Tags an outgoing put or announce query. ``write`` tracks the result at the queried node."""

    operation: Operation
    write: Write


class DhtClient:
    """Sends a DHT node's queries and processes their answers and timeouts."""

    __slots__ = (
        "_claimed",
        "_counters",
        "_is_starved",
        "_operations",
        "_outbox",
        "_silence",
        "_table",
        "cache",
        "config",
        "inflight",
        "is_read_only",
        "limits",
        "silent",
        "size",
    )  # fmt: skip

    def __init__(
        self,
        config: DhtCoreConfig,
        table: RoutingTable,
        outbox: EngineOutbox,
        counters: DhtCounters,
        rng: Rng,
    ) -> None:
        self.config = config
        self.is_read_only = True
        self.cache = ClosestCache()
        self.size = NetworkSize()
        self.limits = SendLimits(config)
        self.inflight = InFlight(rng)
        self._table = table
        self._outbox = outbox
        self._counters = counters
        self._operations: dict[LookupId, Operation] = {}
        # Number of queries that the rate limiter has admitted but that we have not sent yet.
        self._claimed = 0
        # True while a query is waiting because too many others are in flight.
        self._is_starved = False
        # Number of query timeouts since the last answer from any node.
        self._silence = 0
        # The IP addresses that failed to answer a query. Any DHT response clears this set.
        self.silent: dict[str, None] = {}

    @property
    def running(self) -> int:
        """Number of running look-ups that the caller started.

        Routing table maintenance look-ups (negative ids) are not counted: they are few and exempt from
        ``MAX_LOOKUPS``.
        """
        return sum(id >= 0 for id in self._operations)

    # --- starting and cancelling look-ups, and sending pings -------------------------------------------

    def start(
        self,
        id: LookupId,
        task: Task,
        goal: Goal,
        now: float,
        *,
        seeds: Iterable[NodeInfo] = (),
        addresses: Iterable[SocketAddr] = (),
        is_urgent: bool = False,
    ) -> None:
        """Start a look-up from the closest known nodes, plus any nodes in ``seeds`` and ``addresses``."""
        lookup = Lookup(task.target, self._table.own_id, goal, one_per_network=self.config.one_per_network)
        operation = Operation(id, task, lookup, now)
        if id in self._operations or (id >= 0 and self.running >= MAX_LOOKUPS):
            self._report(operation, Ending.BUSY, now)
            return
        for info in (*self.cache.get(task.target, now), *seeds):
            lookup.add(info)
        for contact in self._table.closest(key_of(task.target), SEEDS):
            lookup.add(contact.info)
        for addr in addresses:
            lookup.add_address(addr)
        self._operations[id] = operation
        if is_urgent:  # Waiting look-ups are resumed in the order of this dict.
            operation.is_urgent = True
            self._operations = dict(sorted(self._operations.items(), key=lambda one: not one[1].is_urgent))
        self._advance(operation, now)

    def extend(self, id: LookupId, addresses: Iterable[SocketAddr], now: float) -> bool:
        """Give a look-up more addresses to query; return False if the look-up has already ended."""
        operation = self._operations.get(id)
        if operation is None:
            return False
        for addr in addresses:
            operation.lookup.add_address(addr)
        self._advance(operation, now)
        return True

    def cancel(self, id: LookupId, now: float) -> None:
        """End a look-up if it is running."""
        operation = self._operations.get(id)
        if operation is not None:
            self._finish(operation, Ending.CANCELLED, now)
            self._feed_starved(now)

    def ping(self, to: SocketAddr, expected: NodeInfo | None, purpose: object, now: float) -> bool:
        """Ping the address ``to`` if the send limits allow it; return whether the ping was sent."""
        if self._claim(to.host, now) > now:
            return False
        self._send(to, expected, krpc.Ping(), purpose, now)
        return True

    def deadline(self) -> float:
        """Return when ``on_deadline`` must run."""
        wakes = [self._wake_at(operation) for operation in self._operations.values()]
        return min(self.inflight.deadline(), self.limits.deadline(), *wakes)

    # --- handling responses and query timeouts ---------------------------------------------------------

    def answered(self, transaction: Transaction, response: krpc.Response, now: float) -> None:
        """Handle a response: update the routing table and advance the look-up that sent the query.

        The caller must already have removed ``transaction`` from ``inflight``.
        """
        self._counters.responses += 1
        self._heard()
        expected = transaction.expected
        if expected is not None and expected.node_id == response.sender_id:
            info = expected
        else:
            info = NodeInfo(response.sender_id, transaction.to)
            if expected is not None:
                self._table.forget(expected)
        self._table.confirm(info, now, now - transaction.sent_at)
        match transaction.purpose:
            case Asked(operation, candidate) if not operation.is_over:
                self._take_answer(operation, candidate, info, response, now)
            case Wrote(operation, write) if not operation.is_over and operation.writes is not None:
                operation.writes.stored(write)
                self._advance(operation, now)
        self._feed_starved(now)

    def refused(self, transaction: Transaction, error: krpc.Error, now: float) -> None:
        """Handle a KRPC error reply: mark the query as failed and advance its look-up.

        The caller must already have removed ``transaction`` from ``inflight``.
        """
        self._counters.errors += 1
        self._heard()
        match transaction.purpose:
            case Asked(operation, candidate) if not operation.is_over:
                operation.lookup.failed(candidate)
                self._advance(operation, now)
            case Wrote(operation, write) if not operation.is_over and operation.writes is not None:
                operation.writes.refused(write, error.code)
                self._advance(operation, now)
        self._feed_starved(now)

    def on_deadline(self, now: float) -> list[Transaction]:
        """Handle query timeouts and resume rate-limited look-ups; return the queries that were given up."""
        dead = []
        for transaction, fate in self.inflight.expire(now):
            if fate is Fate.DEAD:
                dead.append(transaction)
                self._counters.timeouts += 1
                self._silence += 1
                # Penalise the node, unless many timeouts in a row suggest that our own link is down.
                if transaction.expected is not None and self._silence <= MAX_BLAMED:
                    self._table.fail(transaction.expected, now)
            elif len(self.silent) < MAX_SILENT:
                self.silent[transaction.to.host] = None
            self._late(transaction, fate, now)
        for operation in list(self._operations.values()):
            if now < self._wake_at(operation):
                continue
            if now < (turn_at := max(self.inflight.pace.next_at, self.limits.any_query_at(now))):
                # An earlier look-up has taken this turn, so trying each candidate would be in vain.
                (operation.lookup if operation.writes is None else operation.writes).wake_at = turn_at
            else:
                self._advance(operation, now)
        self._feed_starved(now)
        if now >= self.limits.deadline():
            self.limits.sweep(now)
        return dead

    def _heard(self) -> None:
        self._silence = 0
        if self.silent:
            self.silent.clear()

    # --- internal: advancing a look-up -----------------------------------------------------------------

    def _take_answer(
        self, operation: Operation, candidate: Candidate, info: NodeInfo, response: krpc.Response, now: float
    ) -> None:
        lookup, task = operation.lookup, operation.task
        candidate.token = response.token or candidate.token
        second = None if candidate.sent_follow_up else task.second_question(candidate, response)
        notice = task.read(candidate, response)
        if notice is not None:
            if operation.first_at is None:
                operation.first_at, operation.first_depth = now, candidate.depth
            self._outbox.tell(notice)
        lookup.answered(candidate, info, (response.nodes or ()) + (response.nodes6 or ()))
        if task.is_satisfied:
            self._finish(operation, Ending.FIRST, now)
            return
        if second is not None and self._claim(candidate.addr.host, now) <= now:
            lookup.reopen(candidate)
            self._send(candidate.addr, info, second, Asked(operation, candidate), now)
        elif response.value is not None and response.nodes is response.nodes6 is None:
            self._ask_for_nodes(operation, candidate, info, now)
        writes = operation.writes
        if writes is not None and candidate not in writes and candidate in lookup.chosen():
            # We have already begun to put or announce. This node answered late but is among the closest to
            # the target, so include it.
            self._add_write(operation, candidate)
        self._advance(operation, now)

    def _ask_for_nodes(self, operation: Operation, candidate: Candidate, info: NodeInfo, now: float) -> None:
        """Send ``find_node`` to a node that returned an item but no node list.

        A remote node may omit the list to stay within its anti-amplification limit. We ask only the closest
        node found so far, and the look-up does not wait for the response.
        """
        is_nearest = operation.lookup.closest(1) == [candidate]
        if is_nearest and not candidate.sent_follow_up and self._claim(candidate.addr.host, now) <= now:
            candidate.sent_follow_up = True
            operation.lookup.questions += 1
            question = krpc.FindNodeQuery(operation.task.target, krpc.Want.NOTHING)
            self._send(candidate.addr, info, question, Asked(operation, candidate), now)

    def _late(self, transaction: Transaction, fate: Fate, now: float) -> None:
        match transaction.purpose:
            case Asked(operation, candidate) if not operation.is_over:
                if fate is Fate.DEAD:
                    operation.lookup.failed(candidate)
                else:
                    operation.lookup.slowed(candidate)
                    self._repeat(operation, candidate, now)
                self._advance(operation, now)
            case Wrote(operation, write) if not operation.is_over and operation.writes is not None:
                lost = fate is Fate.DEAD
                (operation.writes.died if lost else operation.writes.slowed)(write)
                self._advance(operation, now)

    def _repeat(self, operation: Operation, candidate: Candidate, now: float) -> None:
        """Retransmit the query to a slow node once. Only look-ups for a put or an announce do this.

        Without the retransmission, a lost datagram could keep one of the closest nodes from storing our data.
        """
        if not operation.task.is_writing or candidate.is_repeated or candidate.state is not QueryState.SLOW:
            return
        if now >= self.inflight.pace.next_at and self._claim(candidate.addr.host, now) <= now:
            candidate.is_repeated = True
            question = operation.task.question()
            self._send(candidate.addr, candidate.info, question, Asked(operation, candidate), now)

    def _advance(self, operation: Operation, now: float) -> None:
        def claim(host: str) -> float:
            paced_at = self.inflight.pace.next_at
            return paced_at if now < paced_at else self._claim(host, now)

        lookup = operation.lookup
        if operation.writes is None:
            for candidate in lookup.advance(self.config.alpha, claim, now):
                purpose = Asked(operation, candidate)
                self._send(candidate.addr, candidate.info, operation.task.question(), purpose, now)
            if not lookup.is_done:
                return
            self._begin_writes(operation, now)
        writes = operation.writes
        if writes is None:
            return
        for write in writes.advance(claim, now):
            candidate = write.candidate
            self._send(candidate.addr, candidate.info, write.args, Wrote(operation, write), now)
        if writes.is_done:
            self._finish(operation, Ending.COMPLETE, now)

    def _begin_writes(self, operation: Operation, now: float) -> None:
        """Finish the search phase. For a put or an announce, queue a write to each of the closest nodes."""
        lookup = operation.lookup
        if lookup.answers == 0:
            self._finish(operation, Ending.NO_NODES, now)
            return
        closest = lookup.closest(self.config.item_copies)
        if lookup.is_exhaustive:
            distances = [candidate.distance for candidate in closest[: self.config.k]]
            self.size.observe(operation.task.target, distances)
        if operation.id >= 0 and not lookup.is_single_query:
            nodes = tuple(candidate.info for candidate in closest if candidate.info is not None)
            self.cache.put(operation.task.target, nodes, now)
        operation.writes = WriteRound()
        if operation.task.is_writing:
            for candidate in lookup.chosen():
                self._add_write(operation, candidate)

    def _add_write(self, operation: Operation, candidate: Candidate) -> None:
        args = operation.task.write(candidate)
        if args is not None and operation.writes is not None:
            operation.writes.add(candidate, args)

    def _finish(self, operation: Operation, ending: Ending, now: float) -> None:
        operation.is_over = True
        self._operations.pop(operation.id, None)
        self._report(operation, ending, now)

    def _report(self, operation: Operation, ending: Ending, now: float) -> None:
        lookup = operation.lookup
        writes = operation.writes or WriteRound()
        write = writes.report() if operation.task.is_writing else None
        if write is not None:
            ok = write.outcome is WriteOutcome.STORED
            self._counters.publishes_ok += ok
            self._counters.publishes_failed += not ok
        closest = (candidate.info for candidate in lookup.closest(self.config.item_copies))
        first_at = operation.first_at
        report = LookupReport(
            target=operation.task.target,
            ending=ending,
            questions=lookup.questions,
            answers=lookup.answers,
            took_s=now - operation.started_at,
            first_s=None if first_at is None else first_at - operation.started_at,
            first_depth=operation.first_depth,
            closest=writes.keepers() or tuple(info for info in closest if info is not None),
            write=write,
        )
        self._outbox.tell(LookupFinished(operation.id, report))

    @staticmethod
    def _wake_at(operation: Operation) -> float:
        return operation.lookup.wake_at if operation.writes is None else operation.writes.wake_at

    # --- internal: rate-limiting and sending queries ---------------------------------------------------

    def _feed_starved(self, now: float) -> None:
        if self._is_starved and self.inflight.active < self.config.max_in_flight:
            self._is_starved = False
            for operation in list(self._operations.values()):
                self._advance(operation, now)

    def _claim(self, host: str, now: float) -> float:
        """Try to reserve rate limit capacity for one query to ``host``.

        On success, return ``now``; the caller must then send the query. On failure, return the time to retry,
        or ``inf`` if too many queries are in flight.
        """
        busy, remembered = self.inflight.active + self._claimed, len(self.inflight) + self._claimed
        if busy >= self.config.max_in_flight or remembered >= MAX_TRANSACTIONS:
            self._is_starved = True
            return inf
        at = self.limits.query_at(host, now)
        if at <= now:
            self.limits.count_query(host, now)
            self.inflight.pace.sent(now)
            self._claimed += 1
        return at

    def _send(
        self, to: SocketAddr, expected: NodeInfo | None, args: krpc.Args, purpose: object, now: float
    ) -> None:
        self._claimed -= 1
        self._counters.queries += 1
        transaction = self.inflight.open(to, expected, purpose, now)
        query = krpc.Query(transaction.tid, self._table.own_id, args, self.is_read_only)
        self._outbox.send(to, query)
