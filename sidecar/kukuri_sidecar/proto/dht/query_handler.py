"""Handling of inbound queries: rate limits, amplification limits and the pings that validate the sender.

The source address of a query may be forged. Until the address is validated, we limit our answer to three
times the size of the query. If a ``get`` asks for an item that exceeds this limit, we ping the sender and
send the item after the pong.

A read-only node does not answer pings. Instead of the item, we send it a sequence number and a write token.
The node can validate its address by repeating the query with that token. Only our implementation does so.
"""

from __future__ import annotations

from msgspec import Struct

from kukuri_sidecar.proto.dht.client import DhtClient
from kukuri_sidecar.proto.dht.config import DhtCoreConfig
from kukuri_sidecar.proto.dht.counters import DhtCounters
from kukuri_sidecar.proto.dht.limits import MAX_BLOCKED, MAX_SOURCES, ServeLimits
from kukuri_sidecar.proto.dht.outbox import EngineOutbox
from kukuri_sidecar.proto.dht.proofs import MAX_PROVEN, ValidatedAddresses
from kukuri_sidecar.proto.dht.query_responder import QueryAnswer, QueryResponder, refuse
from kukuri_sidecar.proto.dht.routing_table import RoutingTable
from kukuri_sidecar.wire import krpc
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.compact import NodeInfo

# Size of our bencoded ping: d1:ad2:id20:<20>e1:q4:ping1:t4:<4>1:v4:<4>1:y1:qe
PING_BYTES = 67
# A large answer must wait until we validate the requester's address. At most this many answers can wait.
MAX_HELD = 64
# We ping nodes that query us before adding them to the routing table. At most this many pings run at a time.
MAX_VERIFYING = 16


class Held(Struct):
    """A query whose answer is postponed until its sender proves its address by replying to our ping."""

    query: krpc.Query


class Verify(Struct):
    """Marks a ping that checks whether ``addr`` is reachable before we add it to the routing table."""

    addr: SocketAddr


class QueryHandler:
    """Processes inbound queries while the node is in server mode."""

    __slots__ = (
        "_client", "_counters", "_held", "_outbox", "_proofs", "_table", "_verifying", "config", "limits",
        "server",
    )  # fmt: skip

    def __init__(
        self,
        config: DhtCoreConfig,
        table: RoutingTable,
        server: QueryResponder,
        client: DhtClient,
        outbox: EngineOutbox,
        counters: DhtCounters,
    ) -> None:
        self.config = config
        self.server = server
        self.limits = ServeLimits(config)
        self._table = table
        self._client = client
        self._outbox = outbox
        self._counters = counters
        self._proofs = ValidatedAddresses()
        self._held = 0
        self._verifying: dict[SocketAddr, None] = {}

    def take(self, sender: SocketAddr, query: krpc.Query, size: int, now: float) -> bool:
        """Answer an inbound query.

        ``size`` is the query's length in bytes, from which we compute the anti-amplification limit.

        Returns True if the caller should schedule a ping, to verify the sender for the routing table.
        """
        if not self._hears(sender, now):
            return False
        info = NodeInfo(query.sender_id, sender)
        is_contact = self._table.find(info) is not None
        has_token = self.server.proves(query.args, sender.host, now)
        if has_token:
            self._proofs.add(sender, now)
        may_enter = not (is_contact or query.read_only or sender in self._verifying)
        room, kept = self.config.max_datagram_bytes, 0
        if not (has_token or is_contact or self._proofs.holds(sender, now)):
            room = min(room, int(self.config.amplification * size))
            if may_enter and self._table.has_place(info):
                # Reserve room for pinging the sender: the ping counts against the amplification limit too.
                kept = PING_BYTES
        answer = self.server.answer(query, sender, room - kept, has_token, now)
        if answer.is_withheld and self._hold(sender, query, now):
            room -= PING_BYTES
        else:
            room -= self._send(sender, answer, now)
        # Ping only a sender that could become a new contact, and only within the amplification limit.
        if not may_enter or room < PING_BYTES:
            return False
        can_be_tried = len(self._verifying) < MAX_VERIFYING and self._table.has_place(info)
        if can_be_tried and self._client.ping(sender, info, Verify(sender), now):
            self._verifying[sender] = None
            return False
        return self._table.hear(info)

    def take_bad(self, sender: SocketAddr, query: krpc.BadQuery, size: int, now: float) -> None:
        """Answer an invalid query of ``size`` bytes with an error, if the amplification limit allows it."""
        answer = refuse(query.tid, query.code, query.text, sender)
        if self._hears(sender, now) and answer.size <= self.config.amplification * size:
            self._send(sender, answer, now)

    def ended(self, purpose: object, answered_by: SocketAddr | None, now: float) -> None:
        """Handle the result of an address validation ping. On success, send any postponed answer.

        ``answered_by`` is None if the ping timed out.
        """
        match purpose:
            case Verify(addr):
                self._verifying.pop(addr, None)
            case Held(query):
                self._held -= 1
                if answered_by is not None:
                    self._proofs.add(answered_by, now)
                    budget = self.config.max_datagram_bytes
                    answer = self.server.answer(query, answered_by, budget, False, now)
                    self._send(answered_by, answer, now)

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the usage of each bounded table, as table name -> (entries, limit)."""
        sources, blocked = self.limits.fill()
        return {
            "sources": (sources, MAX_SOURCES),
            "blocked": (blocked, MAX_BLOCKED),
            "proven": (len(self._proofs), MAX_PROVEN),
            "held": (self._held, MAX_HELD),
            "verifying": (len(self._verifying), MAX_VERIFYING),
        }

    def _hears(self, sender: SocketAddr, now: float) -> bool:
        if self.limits.take_query(sender.host, now):
            return True
        self._counters.requests_limited += 1
        return False

    def _hold(self, sender: SocketAddr, query: krpc.Query, now: float) -> bool:
        if query.read_only or self._held >= MAX_HELD:
            return False
        expected = NodeInfo(query.sender_id, sender)
        if not self._client.ping(sender, expected, Held(query), now):
            return False
        self._held += 1
        return True

    def _send(self, sender: SocketAddr, answer: QueryAnswer, now: float) -> int:
        """Send the answer if the rate limits allow it; return ``answer.size`` if it was sent, otherwise 0."""
        is_affordable = self.limits.take_bytes(answer.size, now)
        if is_affordable and self._client.limits.take_answer(sender.host, now):
            self._counters.requests_served += 1
            self._outbox.send(sender, answer.message)
            return answer.size
        self._counters.requests_limited += 1
        return 0
