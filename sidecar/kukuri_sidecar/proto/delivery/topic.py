"""One topic's delivery: passes messages and time to the other modules of this package."""

from __future__ import annotations

from itertools import islice
from math import inf

from kukuri_sidecar.proto.buckets import BucketPerKey
from kukuri_sidecar.proto.delivery import answers, progress, repair
from kukuri_sidecar.proto.delivery.clocks import Clocks
from kukuri_sidecar.proto.delivery.intake import Intake
from kukuri_sidecar.proto.delivery.log import Logged, Session
from kukuri_sidecar.proto.delivery.state import TICK_S, Neighbor, TopicState
from kukuri_sidecar.wire.delivery import (
    Answered,
    ClockProof,
    ClockQuery,
    DeliveryMessage,
    Hello,
    Page,
    Request,
    Status,
)
from kukuri_sidecar.wire.envelope import FLAG_LIVE_ONLY, FLAG_LOGGED, Envelope
from kukuri_sidecar.wire.gossip_messages import MIN_MAX_MESSAGE_BYTES
from kukuri_sidecar.wire.ids import EndpointId

# A neighbour without our delivery messages cannot tell us if it drops the end of a burst. So if one brings
# this many of an author between two reports, we ask the author to become our neighbour.
BURST_MESSAGES = 25
SESSIONS_PER_TICK = 128  # More waiting sessions take turns, so that a tick stays short.
HELLO_COST_BYTES = 128 << 10  # A hello makes us scan all sessions, so it counts like a large answer.
QUERY_COST_BYTES = 4 << 10
# The limit per author has room to catch up, and for the burst with which an honest author's delay ends.
RATE_SLACK, BURST_S = 1.25, 10.0
MAX_AUTHORS = 1_024  # A topic counts the rate of this many authors; the least recently heard is evicted.


class TopicDelivery:
    """Runs the delivery contract in one topic. After each call, ask ``deadline`` for the next tick."""

    def __init__(self, topic: TopicState) -> None:
        self.state = topic
        self._clocks = Clocks(topic)
        self.intake = Intake(topic, self._clocks)
        self._own: dict[bytes, Session] = {}
        self._limits: dict[Session, float] = {}  # The last ``publish_limit`` of each own session.
        self._tick_at = inf
        self._report_at = inf

    def limit_authors(self, per_s: int | None) -> None:
        """Set how many messages a second we take from one author; None means no limit of its own."""
        topic = self.state
        if (per_s or 0) != topic.per_s:
            topic.per_s = per_s or 0
            topic.rates = BucketPerKey(RATE_SLACK * per_s, BURST_S * per_s, MAX_AUTHORS) if per_s else None

    # --- neighbours ----------------------------------------------------------------------------------------

    def neighbor_up(self, peer: EndpointId, now: float) -> None:
        """Start the exchange with a neighbour, or start it again because frames may have been lost."""
        topic = self.state
        if topic.since == inf:
            topic.since = now
        topic.neighbors[peer] = Neighbor(peer, now)
        self._limits.clear()
        if topic.is_ordered:
            self._greet(peer, now, asks=True, answers=False)

    def neighbor_down(self, peer: EndpointId) -> None:
        """Forget a neighbour. What it has reported is still fetched from others, or named as a gap."""
        self.state.neighbors.pop(peer, None)

    def receive(self, peer: EndpointId, message: DeliveryMessage, now: float) -> None:
        """Handle a peer's message. Raises DecodeError if the peer has supplied a forgery."""
        topic = self.state
        neighbor = topic.neighbors.get(peer)
        if neighbor is None:
            return
        match message:
            case Hello():
                self._on_hello(neighbor, message, now)
            case Status(reports) if topic.is_ordered:
                for report in reports:
                    progress.hear(topic, neighbor, report, now)
            case Request(key) if (
                neighbor.max_message_bytes and len(neighbor.requests) < answers.MAX_OPEN_REQUESTS
            ):
                neighbor.requests[key] = (message, now)
                answers.serve(topic, neighbor, now)
            case Page():
                self.intake.take_page(neighbor, message, now)
            case Answered():
                repair.answered(topic, neighbor, message, now)
            case ClockQuery() if neighbor.allowance.take(now, QUERY_COST_BYTES):
                self._clocks.on_query(peer, message)
            case ClockProof():
                if doubt := self._clocks.on_proof(message):
                    self.intake.settle(doubt, now, is_final=True)

    def _greet(self, peer: EndpointId, now: float, *, asks: bool, answers: bool) -> None:
        topic = self.state
        topic.driver.send(
            peer, Hello(asks, answers, topic.max_message_bytes, round(1000 * topic.member_s(now)))
        )

    def _on_hello(self, neighbor: Neighbor, hello: Hello, now: float) -> None:
        topic = self.state
        if not topic.is_ordered or neighbor.allowance.charge(now, 0) > 1:
            return
        neighbor.allowance.charge(now, HELLO_COST_BYTES)
        neighbor.max_message_bytes = max(MIN_MAX_MESSAGE_BYTES, hello.max_message_bytes)
        is_start = hello.answers != neighbor.is_ordered
        if hello.answers and not neighbor.is_ordered:
            # The answer was written after our question, so this date is never too late, whatever the delay.
            neighbor.since, neighbor.is_ordered = neighbor.greeted_at - hello.member_ms / 1000, True
        if hello.asks:
            # The peer has dropped our first question if we were not its neighbour yet.
            self._greet(neighbor.peer, now, asks=not neighbor.is_ordered, answers=True)
        if is_start:
            neighbor.asked.clear()
            progress.report_all(topic, neighbor, now)
            if neighbor.unreported:
                self._report_at = min(self._report_at, now + progress.REPORT_S)

    # --- our own messages ----------------------------------------------------------------------------------

    def published(self, envelope: Envelope, content: bytes, now: float, *, neighbors_only: bool) -> None:
        """Note a message that we send. Neighbours can fetch it from now on."""
        topic, key = self.state, envelope.session_key
        session = self._own.get(key)
        if session is None:
            session = self._own[key] = topic.log.session(topic.topic_id, key)
            session.is_own, session.keep = True, not envelope.flags & FLAG_LIVE_ONLY
            session.is_logged = bool(envelope.flags & FLAG_LOGGED)
        topic.log.touch(session, now)
        if topic.is_ordered and not neighbors_only:
            if not session.next:
                session.start = session.next = envelope.seq
            topic.changed.setdefault(session, session.top)
            topic.log.add(session, envelope.seq, Logged(content, now, topic.secret.endpoint_id, 0))
            session.move(envelope.seq + 1, now)

    def is_held_back(self, now: float) -> bool:
        """Return whether another message of ours could push out one that a neighbour still needs."""
        for session in self._own.values():
            if session.total_bytes >= self._limits.get(session, 0) and session.next:
                self._limits[session] = limit = progress.publish_limit(self.state, session, now)
                if session.total_bytes >= limit:
                    return True
        return False

    def is_settled(self, now: float) -> bool:
        """Return whether the neighbours that make progress have all our messages."""
        return all(progress.is_settled(self.state, session, now) for session in self._own.values())

    # --- time ----------------------------------------------------------------------------------------------

    def deadline(self, now: float) -> float:
        """Return when to call ``on_deadline``."""
        topic = self.state
        if self._report_at == inf and topic.changed:
            self._report_at = now + progress.REPORT_S
        if self._tick_at == inf and (topic.waiting or topic.doubts or topic.has_requests):
            self._tick_at = now + TICK_S
        return min(self._tick_at, self._report_at)

    def on_deadline(self, now: float) -> None:
        """Repair, answer and report what is due."""
        topic = self.state
        if now >= self._tick_at:
            self._tick_at = inf
            topic.running_s += TICK_S
            topic.rtt_s = max(map(topic.driver.rtt_s, topic.neighbors), default=0.0)
            for doubt in list(topic.doubts.values()):
                self._clocks.ask(doubt)
                self.intake.settle(doubt, now, is_final=self._clocks.is_overdue(doubt))
            for session in list(islice(topic.waiting, SESSIONS_PER_TICK)):
                wait = topic.waiting.pop(session)
                if topic.log.find(topic.topic_id, session.key) is session:
                    topic.waiting[session] = wait
                    repair.look_after(topic, session, wait, now)
            topic.has_requests = False
            for neighbor in topic.neighbors.values():
                answers.serve(topic, neighbor, now)
        if now >= self._report_at:
            self.report(now)

    def report(self, now: float) -> None:
        """Tell the neighbours which sessions have changed."""
        topic = self.state
        changed, topic.changed, self._report_at = topic.changed, {}, inf
        for neighbor in topic.neighbors.values():
            if neighbor.is_ordered:
                progress.report(topic, neighbor, changed, now)
            if neighbor.unreported:
                progress.report_older(topic, neighbor, now)
                self._report_at = now + progress.REPORT_S
        for session, top_before in changed.items():
            is_burst = session.is_logged and top_before + BURST_MESSAGES <= session.top
            if is_burst and session.upstream and not topic.driver.speaks(session.upstream):
                topic.driver.seek(session.author)

    def close(self, now: float) -> None:
        """Tell the neighbours our last numbers, so that they miss none silently, and release the memory."""
        self.report(now)
        for doubt in list(self.state.doubts.values()):
            self._clocks.end(doubt, now)
        self.state.log.leave(self.state.topic_id)
