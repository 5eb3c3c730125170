"""Connects one topic's history state machine to the peer connections, the timers and the application."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

import anyio

from kukuri_sidecar.node.history.stream import HistorySender
from kukuri_sidecar.node.topics.delivery import Delivery
from kukuri_sidecar.node.topics.recorder import MAX_KEPT_ENVELOPE_BYTES
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.history.archive import Archive
from kukuri_sidecar.proto.history.exchange import HistoryExchange
from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.wire.envelope import Envelope
from kukuri_sidecar.wire.history import HistoryPage, HistoryRequest, encode_history, position_of
from kukuri_sidecar.wire.ids import EndpointId, TopicId

POLL_S = 0.005  # While syncing history with a neighbour, we poll for outgoing frames at this interval.
STALLED_POLL_S = 0.25  # The polling interval grows up to this limit while nothing can be sent.
EXPIRY_S = 60.0  # Messages that have grown too old are deleted at this interval.
CLOCK_KNOWN_S = 3.0  # They are also deleted this long after a neighbour came, when we know its clock.
# While our own file cannot be read, we put off fetching for this long, as the host has had its messages.
UNREAD_WAIT_S = 60.0


class TopicHistory:
    """Stores a topic's messages and syncs them with neighbours.

    Calls ``changed(topic_id, is_urgent)`` when a save is needed. ``ahead_s`` returns our clock's lead over
    each connected peer's.
    """

    def __init__(
        self,
        topic: Topic,
        sender: HistorySender,
        archive: Archive,
        changed: Callable[[TopicId, bool], None],
        ahead_s: Callable[[], Sequence[float]],
    ) -> None:
        self.is_private = topic.keys is not None
        self.archive = archive
        self._context = topic.context
        self._topic = topic
        self._sender = sender
        self._topic_id = topic.topic_id
        self._changed = changed
        self._exchange = HistoryExchange(topic.access, archive, topic.context.rng)
        self._ahead_s = ahead_s
        self._expire_at = anyio.current_time() + EXPIRY_S
        self._sent_at = anyio.current_time()
        self._wake()

    @property
    def limits(self) -> HistoryLimits:
        """The limits on the age, number and size of stored messages."""
        return self.archive.limits

    def close(self) -> None:
        """Cancel the timer that drives history transfers and message expiry."""
        self._context.timer_queue.cancel(self)

    def trim(self) -> None:
        """Hide the messages that are too old, and evict those that exceed the count or size limit."""
        count = len(self.archive)
        self.archive.trim(self._context.wall_ms())
        if len(self.archive) != count:
            self._changed(self._topic_id, False)

    def wait_for_file(self) -> None:
        """Put off fetching until ``file_was_read``, for at most ``UNREAD_WAIT_S``."""
        self._exchange.fetch_from = anyio.current_time() + UNREAD_WAIT_S

    def file_was_read(self) -> None:
        """Resume fetching, and offer the messages that were in the file."""
        self._exchange.fetch_from = anyio.current_time()
        self.offer()

    def can_store(self, size: int) -> bool:
        """Return whether an envelope of ``size`` bytes is small enough to be stored."""
        return size <= self._largest_bytes

    def record(self, content: bytes, envelope: Envelope) -> bool:
        """Add a verified message to the topic's history; return False if the message is a duplicate.

        Oversize messages are not stored, but the result is still True.
        """
        if not self.can_store(len(content)):
            return True
        self._changed(self._topic_id, False)
        return self.archive.add(position_of(envelope), content, anyio.current_time(), self._context.wall_ms())

    def holds(self, source: bytes, seq: int) -> bool:
        """Return whether the message is stored now."""
        return self.archive.holds(source, seq)

    def numbered(self, source: bytes, first: int, last: int) -> Iterator[tuple[int, bytes]]:
        """Yield (seq, envelope) for the messages of ``source`` from ``first`` to ``last``, ascending."""
        self.trim()
        return self.archive.numbered(source, first, last)

    def offer(self) -> None:
        """Invite the neighbours to fetch what they lack."""
        self._exchange.offer_again(anyio.current_time())
        self._wake()

    def announce(self) -> None:
        """Save at once and offer history to the neighbours, as gossip did not carry a stored message."""
        self.offer()
        self._changed(self._topic_id, True)

    def neighbor_up(self, peer: EndpointId) -> None:
        """Start or restart exchanging history with a neighbour."""
        self._exchange.neighbor_up(peer, anyio.current_time())
        self._expire_at = min(self._expire_at, anyio.current_time() + CLOCK_KNOWN_S)
        self._wake()

    def neighbor_down(self, peer: EndpointId) -> None:
        """Stop exchanging history with a peer that is no longer a neighbour."""
        self._exchange.neighbor_down(peer)
        self._wake()

    def receive(self, peer: EndpointId, message: HistoryRequest | HistoryPage | None) -> None:
        """Handle a neighbour's request for past messages, or one page of its response to our request.

        ``message`` is None if the neighbour only announces that it stores past messages. Raises DecodeError
        if the response is invalid.
        """
        if peer not in self._topic.join.neighbors:
            return
        now = anyio.current_time()
        self._wake()
        if message is None:
            self._exchange.on_offer(peer, now)
        elif isinstance(message, HistoryRequest):
            self._exchange.on_request(peer, message, now)
        else:
            for envelope, content in self._exchange.on_page(peer, message, now, self._context.wall_ms()):
                self._changed(self._topic_id, False)
                self._topic.part(Delivery).deliver_late(peer, envelope, content)

    @property
    def _largest_bytes(self) -> int:
        topic_limit = self._topic.settings.max_message_bytes
        return min(topic_limit, MAX_KEPT_ENVELOPE_BYTES, self.limits.max_bytes)

    def _wake(self) -> None:
        self._context.timer_queue.set(self, anyio.current_time(), self._poll)

    def _expire(self, now: float) -> None:
        self._expire_at, count = now + EXPIRY_S, len(self.archive.rows)
        wall_ms, leads_s = self._context.wall_ms(), sorted(self._ahead_s())
        # This is the latest time that our clock and the clocks of most peers have reached.
        confirmed_ms = wall_ms - round(1000 * max(0, leads_s[len(leads_s) // 2])) if leads_s else None
        self.archive.expire(now, wall_ms, confirmed_ms)
        if len(self.archive.rows) != count:
            self._changed(self._topic_id, False)

    def _poll(self, now: float) -> None:
        self.trim()
        if now >= self._expire_at:
            self._expire(now)
        sender, exchange = self._sender, self._exchange
        exchange.largest_bytes = self._largest_bytes
        for peer, message in exchange.poll(now, self._context.wall_ms(), sender.take_turn):
            self._sent_at = now
            if message is None:
                sender.offer(peer, self._topic_id)
            else:
                sender.send(peer, encode_history(message))
        pause_s = min(STALLED_POLL_S, max(POLL_S, (now - self._sent_at) / 4))
        due_at = min(max(exchange.deadline(), now + pause_s), self._expire_at)
        self._context.timer_queue.set(self, due_at, self._poll)
