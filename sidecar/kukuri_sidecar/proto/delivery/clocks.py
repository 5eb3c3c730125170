"""Learns the clock of an author whose timestamps do not fit ours, from the author alone.

A connected author reports its time. Any other signs it together with our nonce, and neighbours pass question
and answer on. So no neighbour can make a recording look fresh, and no node adjusts its own time.
"""

from __future__ import annotations

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.proto.delivery.log import ENTRY_BYTES, MAX_DOUBTED_BYTES, Logged, Session
from kukuri_sidecar.proto.delivery.state import Doubt, TopicState
from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.wire.delivery import NONCE_BYTES, ClockProof, ClockQuery, Flaw, clock_statement
from kukuri_sidecar.wire.envelope import Envelope
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId
from kukuri_sidecar.wire.keys import verify

MAX_AGE_MS = 120_000  # An older message is not live, as it may be a recording.
MAX_AHEAD_MS = 30_000
ASK_S = 1.0
# This outlasts a stalled neighbour, and stays below MAX_AHEAD_MS, as a delayed answer dates the clock back.
DOUBT_S = 15.0
CHECKED_S = 5.0  # After a check of an author's clock, its messages are judged at once for this long.
MAX_DOUBTS = 256  # A topic asks for the clocks of this many sessions at once.
MAX_ROUTES = 256


class Clocks:
    """Asks for the clocks of one topic's authors, and passes the questions of others on."""

    def __init__(self, topic: TopicState) -> None:
        self._topic = topic
        # Key: the nonce of a question. Value: who asked us.
        self._routes: BoundedMap[bytes, EndpointId] = BoundedMap(MAX_ROUTES)

    def flaw(self, session: Session, envelope: Envelope) -> Flaw | None:
        """Judge a timestamp by the author's clock as far as we know it, and otherwise by ours."""
        driver = self._topic.driver
        wall_ms = driver.wall_ms()
        if session.offset_ms is not None and not timestamp_flaw(wall_ms + session.offset_ms - envelope.ts_ms):
            return None
        told_ms = driver.clock_ms(envelope.author)
        if told_ms is not None and (
            session.offset_ms is None or not timestamp_flaw(told_ms - envelope.ts_ms)
        ):
            _learn(session, told_ms - wall_ms)
        flaw = timestamp_flaw(wall_ms + (session.offset_ms or 0) - envelope.ts_ms)
        if session.offset_ms is None and not flaw:
            _learn(session, 0)
        return flaw

    def doubt(self, session: Session, number: int, message: Logged, now: float) -> bool:
        """Hold a message until its author's clock is known; return False if asking cannot help."""
        topic = self._topic
        doubt = topic.doubts.get(session.key)
        if doubt is None:
            can_ask = topic.driver.clock_ms(session.author) is not None or topic.driver.speaks(message.sender)
            if not can_ask or now < session.checked_at + CHECKED_S or len(topic.doubts) >= MAX_DOUBTS:
                return False
            doubt = Doubt(session, topic.running_s, message.sender)
        size = len(message.content) + ENTRY_BYTES
        if number not in doubt.messages and topic.log.doubted_bytes + size <= MAX_DOUBTED_BYTES:
            topic.doubts[session.key] = doubt
            topic.log.doubted_bytes += size
            doubt.messages[number] = message
            self.ask(doubt)
        # What does not fit is fetched again once the clock is known.
        return session.key in topic.doubts

    def ask(self, doubt: Doubt) -> None:
        """Ask for the author's time, at most once in ``ASK_S``, and through another neighbour each time."""
        topic, session = self._topic, doubt.session
        if topic.running_s < doubt.asked_at + ASK_S:
            return
        doubt.asked_at = topic.running_s
        topic.driver.clock_ms(session.author, refresh=True)
        others = (peer for peer, neighbor in topic.neighbors.items() if session.key in neighbor.views)
        direct = (session.author,) if session.author in topic.neighbors else ()
        peers = [
            peer for peer in dict.fromkeys((*direct, doubt.sender, *others)) if topic.driver.speaks(peer)
        ]
        if peers:
            nonce = topic.rng.getrandbits(8 * NONCE_BYTES).to_bytes(NONCE_BYTES)
            topic.driver.send(peers[len(doubt.nonces) % len(peers)], ClockQuery(session.key, nonce))
            doubt.nonces.append(nonce)

    def is_overdue(self, doubt: Doubt) -> bool:
        """Return whether to stop waiting, which we do soon unless it would cost messages that are due."""
        is_worth_waiting = doubt.session.is_logged and not doubt.session.next
        soon_s = min(DOUBT_S, patience_s(2 * ASK_S, self._topic.rtt_s))
        return self._topic.running_s >= doubt.since + (DOUBT_S if is_worth_waiting else soon_s)

    def end(self, doubt: Doubt, now: float) -> None:
        """Stop holding a session's messages."""
        del self._topic.doubts[doubt.session.key]
        doubt.session.checked_at = now
        self._topic.log.doubted_bytes -= sum(
            len(one.content) + ENTRY_BYTES for one in doubt.messages.values()
        )

    def on_query(self, peer: EndpointId, query: ClockQuery) -> None:
        """Answer a question about a session of this process, or pass it on towards the author."""
        topic = self._topic
        session = topic.log.find(topic.topic_id, query.session)
        if session is None or query.nonce in self._routes:
            return
        if session.is_own:
            wall_ms = topic.driver.wall_ms()
            signature = topic.secret.sign(clock_statement(topic.topic_id, *query, wall_ms))
            topic.driver.send(peer, ClockProof(*query, wall_ms, signature))
            return
        onward = session.author if session.author in topic.neighbors else session.upstream
        if onward and onward != peer and topic.driver.speaks(onward):
            self._routes.add(query.nonce, peer)
            topic.driver.send(onward, query)

    def on_proof(self, proof: ClockProof) -> Doubt | None:
        """Take the answer to our question and return the doubt that it settles, or pass an answer on."""
        topic = self._topic
        doubt = topic.doubts.get(proof.session)
        if doubt is None or proof.nonce not in doubt.nonces:
            if peer := self._routes.pop(proof.nonce, None):
                topic.driver.send(peer, proof)
            return None
        statement = clock_statement(topic.topic_id, proof.session, proof.nonce, proof.wall_ms)
        if not verify(EndpointId(proof.session[:ID_BYTES]), statement, proof.signature):
            return None
        _learn(doubt.session, proof.wall_ms - topic.driver.wall_ms())
        return doubt


def _learn(session: Session, offset_ms: int) -> None:
    if session.offset_ms is None or abs(offset_ms - session.offset_ms) > MAX_AHEAD_MS:
        session.refused = 0  # Those messages were judged by another clock, so they are fetched again.
    session.offset_ms = offset_ms


def timestamp_flaw(age_ms: int) -> Flaw | None:
    """Return why a message of this age is not live, or None if it is."""
    return Flaw.EXPIRED if age_ms > MAX_AGE_MS else Flaw.FROM_THE_FUTURE if age_ms < -MAX_AHEAD_MS else None
