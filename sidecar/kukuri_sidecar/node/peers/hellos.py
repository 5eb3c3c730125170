"""The hello protocol, which asks a peer for its clock time and a random id that identifies its process.

The time reveals clock skew. The random id reveals whether two processes share one endpoint id. We send
requests on new connections and on demand, never periodically.

The protocol is our own extension, so we skip peers that run Rust iroh. Turning off
``gossip.announce_capabilities`` disables it entirely.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cached_property
from math import inf

import anyio
from msgspec import Struct, field

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.events import IdentityDuplicateEvent
from kukuri_sidecar.net.connection import Connection
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.wire.hello_message import (
    DuplicateIdStatus,
    HelloAnswer,
    HelloRequest,
    decode_hello,
    encode_hello,
)
from kukuri_sidecar.wire.ids import EndpointId

# We send a hello request up to this many times, because it travels in an unreliable QUIC datagram. We then
# give up, because a peer may never respond.
ATTEMPTS = 3
RETRY_S = 1.0
# We ignore responses that take longer than this. Our estimate of the peer's clock can be off by half the
# round trip, so this limits the error to 5 s.
ANSWER_TIMEOUT_S = 10.0
FRESH_S = 1.0  # Wait at least this long before asking a peer for its time again.
# We answer a peer's requests for our clock time at up to this rate and burst size, per connection.
ANSWERS_PER_S, ANSWERS_BURST = 2.0, 8.0
# When two processes share an endpoint id, we emit one event and suppress repeats for this long.
DUPLICATE_KEPT_S = 300.0
MAX_DUPLICATES = 64  # We remember at most this many cases of two processes sharing an endpoint id.


class _HelloExchange(Struct, eq=False):
    """Tracks our requests for the peer's clock time and process id on one connection.

    Times are monotonic seconds.
    """

    connection: Connection
    connected_at: float
    answers: TokenBucket = field(default_factory=lambda: TokenBucket(ANSWERS_PER_S, ANSWERS_BURST))
    number: int = 0
    asked_at: float = -inf
    attempts: int = 0  # Counts the transmissions of the pending request. A response resets it to 0.
    # A random id that identifies the peer's process; None until the peer has answered.
    instance: int | None = None
    # The time at which we sent the last request that the peer answered.
    alive_at: float = -inf
    # Add this offset to our monotonic time to get the peer's Unix time. The offset stays valid when our wall
    # clock is adjusted.
    offset_s: float = 0.0
    is_copy: bool = False  # True once we have seen a second process with the peer's id.
    # The peer's latest report on whether two different processes have connected to it with our endpoint id.
    claim: DuplicateIdStatus = DuplicateIdStatus.NONE

    def is_pending(self, now: float) -> bool:
        return self.attempts > 0 and now <= self.asked_at + ANSWER_TIMEOUT_S

    def overlaps(self, other: _HelloExchange) -> bool:
        """Return whether the two connections lead to different processes that ran at the same time.

        A restarted peer gives False, because its old process stops responding before the new one connects.
        """
        is_concurrent = self.alive_at >= other.connected_at and other.alive_at >= self.connected_at
        return is_concurrent and self.instance != other.instance


class Hellos:
    """Tracks the clocks of connected peers and detects processes that share an endpoint id."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._own_id = context.secret.endpoint_id
        self._exchanges: dict[EndpointId, dict[Connection, _HelloExchange]] = {}
        # Recent cases of two processes sharing an endpoint id, as {(shared id, witness): monotonic expiry
        # time}. The witness is the peer that told us, or None if we noticed the case ourselves.
        self._duplicates: dict[tuple[EndpointId, EndpointId | None], float] = {}

    def established(self, connection: Connection) -> None:
        """Send a hello request on the new connection and on all other connections to the same peer.

        Each response identifies the process that sent it, so we notice if two processes share an endpoint id.
        """
        if not connection.is_iroh:
            exchanges = self._exchanges.setdefault(connection.peer, {})
            exchanges[connection] = _HelloExchange(connection, anyio.current_time())
            for exchange in exchanges.values():
                self._ask(exchange)

    def lost(self, connection: Connection) -> None:
        """Stop requesting the peer's clock time on a connection that has closed."""
        exchanges = self._exchanges.get(connection.peer, {})
        if exchange := exchanges.pop(connection, None):
            self._context.timer_queue.cancel(exchange)
            if not exchanges:
                del self._exchanges[connection.peer]

    def noted(self, connection: Connection, data: bytes) -> None:
        """Handle a QUIC datagram that holds a hello request or response. Other datagrams are ignored."""
        exchange = self._exchanges.get(connection.peer, {}).get(connection)
        if exchange is None or not self._is_on:
            return
        try:
            message = decode_hello(data)
        except DecodeError:
            return
        now = anyio.current_time()
        if exchange.claim is not DuplicateIdStatus.SEEN:
            exchange.claim = message.copy
            if message.copy is DuplicateIdStatus.SEEN:
                self._report(self._own_id, connection.peer)
        if isinstance(message, HelloRequest):
            self._answer(exchange, message, now)
        elif message.number == exchange.number and exchange.is_pending(now):
            self._answered(exchange, message, now)

    def refresh(self, peer: EndpointId) -> None:
        """Request the peer's time again, because its clock may have been adjusted since its last answer."""
        now = anyio.current_time()
        for one in self._exchanges.get(peer, {}).values():
            if one.instance is not None and not one.is_pending(now) and now >= one.asked_at + FRESH_S:
                self._ask(one)

    def refresh_all(self) -> None:
        """Request the current time again from every peer that has reported its time before."""
        for peer in self._exchanges:
            self.refresh(peer)

    def is_waiting(self, patience_s: float) -> bool:
        """Return whether a hello request from the last ``patience_s`` still awaits its final response.

        A peer that has several connections from our endpoint id checks whether they all lead to one process.
        Its response is final only when that check is done.
        """
        since = anyio.current_time() - patience_s
        return any(
            one.asked_at > since and (one.attempts or one.claim is DuplicateIdStatus.CHECKING)
            for exchanges in self._exchanges.values()
            for one in exchanges.values()
        )

    def clock_ms(self, peer: EndpointId) -> int | None:
        """Estimate the peer's current clock time in Unix ms. Return None if the peer has not reported it."""
        for one in reversed(self._exchanges.get(peer, {}).values()):
            if one.instance is not None and self._is_on:
                return round((anyio.current_time() + one.offset_s) * 1000)
        return None

    def ahead_s(self, peers: Iterable[EndpointId] | None = None) -> tuple[float, ...]:
        """Return our clock's lead over each peer's clock, in seconds. Unknown clocks are skipped."""
        ours_ms, clocks = (
            self._context.wall_ms(),
            map(self.clock_ms, self._exchanges if peers is None else peers),
        )
        return tuple((ours_ms - theirs_ms) / 1000 for theirs_ms in clocks if theirs_ms is not None)

    def duplicates(self) -> list[EndpointId]:
        """Return the endpoint ids that two processes recently used at the same time.

        If our own id is affected, it appears once for each peer that reported the duplicate.
        """
        self._expire()
        return [endpoint_id for endpoint_id, _ in self._duplicates]

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the usage of each resource limit, as limit name -> (used, maximum)."""
        return {"duplicate_identities": (len(self.duplicates()), MAX_DUPLICATES)}

    @property
    def _is_on(self) -> bool:
        return self._context.config.gossip.announce_capabilities

    @cached_property
    def _instance(self) -> int:
        return self._context.rng.getrandbits(64)

    def _ask(self, exchange: _HelloExchange) -> None:
        exchange.number = (exchange.number + 1) % 256
        exchange.asked_at, exchange.attempts = anyio.current_time(), 0
        self._send_request(exchange, exchange.asked_at)

    def _send_request(self, exchange: _HelloExchange, now: float) -> None:
        if self._is_on:
            exchange.attempts += 1
            request = HelloRequest(exchange.number, self._copy_status(exchange, now))
            exchange.connection.send_note(encode_hello(request))
            retry_at = now + RETRY_S if exchange.attempts < ATTEMPTS else inf
            self._context.timer_queue.set(exchange, retry_at, lambda now: self._send_request(exchange, now))

    def _answer(self, exchange: _HelloExchange, request: HelloRequest, now: float) -> None:
        if not exchange.answers.take(now):
            return
        status = self._copy_status(exchange, now)
        answer = HelloAnswer(request.number, status, self._instance, self._context.wall_ms())
        exchange.connection.send_note(encode_hello(answer))
        # Our first request went unanswered, perhaps because the peer had not admitted us yet. The peer is
        # evidently listening now, so retry.
        if exchange.instance is None and exchange.attempts == ATTEMPTS and exchange.number == 1:
            self._ask(exchange)

    def _answered(self, exchange: _HelloExchange, answer: HelloAnswer, now: float) -> None:
        self._context.timer_queue.cancel(exchange)
        exchange.attempts, exchange.instance, exchange.alive_at = 0, answer.instance, exchange.asked_at
        exchange.offset_s = answer.wall_ms / 1000 - (exchange.asked_at + now) / 2
        peer = exchange.connection.peer
        if copies := [one for one in self._exchanges[peer].values() if one.overlaps(exchange)]:
            for one in (exchange, *copies):
                if not one.is_copy:
                    one.is_copy = True
                    self._report(peer, None)
                    # Warn the peer that another process uses its endpoint id. The hello request carries the
                    # warning, and is resent if it gets lost.
                    self._ask(one)

    def _copy_status(self, exchange: _HelloExchange, now: float) -> DuplicateIdStatus:
        if exchange.is_copy:
            return DuplicateIdStatus.SEEN
        same_id = self._exchanges[exchange.connection.peer].values()
        is_open = len(same_id) > 1 and any(one.is_pending(now) for one in same_id)
        return DuplicateIdStatus.CHECKING if is_open else DuplicateIdStatus.NONE

    def _report(self, endpoint_id: EndpointId, witness: EndpointId | None) -> None:
        self._expire()
        if (endpoint_id, witness) not in self._duplicates and len(self._duplicates) < MAX_DUPLICATES:
            self._duplicates[endpoint_id, witness] = anyio.current_time() + DUPLICATE_KEPT_S
            self._context.emit(IdentityDuplicateEvent(endpoint_id.hex(), witness.hex() if witness else None))

    def _expire(self) -> None:
        self._duplicates = {key: at for key, at in self._duplicates.items() if anyio.current_time() < at}
