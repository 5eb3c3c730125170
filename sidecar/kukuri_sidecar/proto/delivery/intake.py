"""Judges the envelopes that gossip, repair and history bring, and puts the valid ones into their session."""

from __future__ import annotations

from collections.abc import Iterable
from math import inf
from typing import Literal

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.buckets import BucketPerKey
from kukuri_sidecar.proto.delivery.clocks import MAX_AGE_MS, MAX_AHEAD_MS, Clocks
from kukuri_sidecar.proto.delivery.cursor import advance, hand_over
from kukuri_sidecar.proto.delivery.log import Logged, Session
from kukuri_sidecar.proto.delivery.state import Doubt, Neighbor, TopicState
from kukuri_sidecar.wire.delivery import Flaw, Page
from kukuri_sidecar.wire.envelope import (
    FLAG_LIVE_ONLY,
    FLAG_LOGGED,
    Envelope,
    parse_envelope,
)


class Undecided:
    """The type of ``UNDECIDED``."""


UNDECIDED = Undecided()  # The verdict on a message that waits for its author's clock, or for a group's log.
Verdict = Flaw | Undecided | None
# A fetched message was delivered before, is delivered in its turn, or is delivered at once as late.
Standing = Literal["heard", "due", "late"]


class Intake:
    """Decides which of a topic's envelopes are new, authentic and of our time."""

    def __init__(self, topic: TopicState, clocks: Clocks) -> None:
        self._topic = topic
        self._clocks = clocks

    def take(self, envelope: Envelope, message: Logged, now: float) -> Verdict:
        """Judge a message and deliver it in its turn. None means that it is valid."""
        topic, key = self._topic, envelope.session_key
        session = topic.log.find(topic.topic_id, key)
        if not envelope.seq or (session and self._has(session, envelope.seq, message)):
            return Flaw.REPLAYED
        if not topic.access.admit(envelope):
            return UNDECIDED if topic.access.objection(envelope) else Flaw.BAD_SIGNATURE
        session = session or topic.log.session(topic.topic_id, key)
        if not session.top:
            _note_flags(session, envelope)
        flaw = self._clocks.flaw(session, envelope)
        # If a later message has fitted, this one is simply old, and its author's clock is not in doubt.
        if flaw and envelope.seq > session.top and self._clocks.doubt(session, envelope.seq, message, now):
            return UNDECIDED
        return self._admit(session, envelope, message, flaw, now)

    def take_page(self, neighbor: Neighbor, page: Page, now: float) -> None:
        """Take the messages that we have requested. Raises DecodeError if one is not authentic."""
        for content in page.contents:
            envelope = parse_envelope(content)
            if envelope is None:
                raise DecodeError("delivery", 0, "not an envelope")
            asked = neighbor.asked.get(envelope.session_key)
            if asked is None or not asked.count:
                return
            asked.count -= 1
            message = Logged(content, now, neighbor.peer, None)
            verdict = self.take(envelope, message, now)
            if verdict is Flaw.BAD_SIGNATURE:
                raise DecodeError("delivery", 0, "bad signature")
            asked.has_helped |= verdict is None
            if verdict is not Flaw.REPLAYED and not isinstance(verdict, Undecided):
                self._topic.driver.judged(message, verdict)

    def standing(self, envelope: Envelope, now: float) -> Standing:
        """Return what ``take_stored`` will make of a message."""
        session = self._topic.log.find(self._topic.topic_id, envelope.session_key)
        if session and envelope.seq in session.delivered:
            return "late" if envelope.seq <= session.left_at else "heard"
        is_due = session and 0 < session.next <= envelope.seq and self._is_due(session, envelope, now)
        return "due" if is_due else "late"

    def take_stored(self, envelope: Envelope, message: Logged, now: float) -> None:
        """Deliver a verified message that the history has just fetched, unless this membership has."""
        topic, number = self._topic, envelope.seq
        session = topic.log.find(topic.topic_id, envelope.session_key)
        if session is None and envelope.ts_ms > self._past_until_ms(now):
            session = topic.log.session(topic.topic_id, envelope.session_key)
        if session and number in session.delivered:
            if number <= session.left_at:  # Leaving has deleted the history, so the host expects it anew.
                message.is_late = True
                topic.driver.deliver(envelope, message)
            return
        if session and 0 < session.next <= number and self._is_due(session, envelope, now):
            session.fetched.add(number)
            if number not in session.messages:
                message.is_late = topic.age_ms(session, envelope) > MAX_AGE_MS
                topic.log.touch(session, now)
                topic.log.add(session, number, message)
            advance(topic, session, now, envelope)
            return
        if session and not session.delivered.is_full:
            session.delivered.add(number)
        message.is_late = True
        topic.driver.deliver(envelope, message)

    def are_past(self, envelopes: Iterable[Envelope], now: float) -> bool:
        """Return whether all are by others, from before our time, undelivered and behind their cursor."""
        topic = self._topic
        until_ms, own_id = self._past_until_ms(now), topic.secret.endpoint_id
        for one in envelopes:
            if one.ts_ms > until_ms or one.author == own_id:
                return False
            session = topic.log.find(topic.topic_id, one.session_key)
            if session and (one.seq in session.delivered or 0 < session.next <= one.seq):
                return False
        return True

    def note_past(self, envelopes: Iterable[Envelope]) -> None:
        """Note that the driver delivers these messages, which ``are_past``."""
        topic = self._topic
        for one in envelopes:
            session = topic.log.find(topic.topic_id, one.session_key)
            if session and not session.delivered.is_full:
                session.delivered.add(one.seq)

    def settle(self, doubt: Doubt, now: float, *, is_final: bool) -> None:
        """Judge the messages in doubt, if the author's clock is known by now or ``is_final`` is set."""
        session = doubt.session
        newest = parse_envelope(next(reversed(doubt.messages.values())).content)
        if not is_final and newest and self._clocks.flaw(session, newest):
            return
        self._clocks.end(doubt, now)
        if self._topic.log.find(session.topic_id, session.key) is not session:
            return  # The session was evicted, and its messages will be fetched again.
        for number, message in sorted(doubt.messages.items()):
            envelope = parse_envelope(message.content)
            if envelope and not self._has(session, number, message):
                flaw = self._clocks.flaw(session, envelope)
                self._topic.driver.judged(message, self._admit(session, envelope, message, flaw, now))

    def _past_until_ms(self, now: float) -> float:
        return self._topic.driver.wall_ms() - 1000 * self._topic.member_s(now) - MAX_AHEAD_MS

    def _is_due(self, session: Session, envelope: Envelope, now: float) -> bool:
        return envelope.seq > session.first_live or self._topic.is_of_our_time(session, envelope, now)

    def _is_ordered(self, session: Session, message: Logged) -> bool:
        # The scope is not signed, so a neighbour must not be able to take a message out of its order with it.
        return self._topic.is_ordered and (
            not message.is_for_neighbors or session.is_logged or session.top > 0
        )

    def _has(self, session: Session, number: int, message: Logged) -> bool:
        if session.is_own or number in session.messages:
            return True
        # What the history has delivered ahead of the cursor is still to be logged and forwarded.
        is_ahead = self._is_ordered(session, message) and number >= session.next and number > session.left_at
        return number in session.delivered and not is_ahead

    def _admit(
        self, session: Session, envelope: Envelope, message: Logged, flaw: Flaw | None, now: float
    ) -> Flaw | None:
        topic, number = self._topic, envelope.seq
        is_ordered = self._is_ordered(session, message)
        if (
            not flaw
            and session.known_from > -inf
            and topic.age_ms(session, envelope) > 1000 * (now - session.known_from)
        ):
            return Flaw.REPLAYED
        if flaw:
            is_past = flaw is Flaw.EXPIRED and topic.is_of_our_time(session, envelope, now)
            if not is_ordered or not (is_past or number > session.first_live):
                if flaw is Flaw.EXPIRED or not session.next:
                    session.refused = max(session.refused, number)
                return flaw
            message.is_late = True
        if topic.rates is not None and not self._is_within_rate(topic.rates, session, message, now):
            return Flaw.TOO_MANY
        if not flaw and number < session.first_live:
            session.first_live = number
        topic.log.touch(session, now)
        topic.log.accepted += 1
        session.upstream = message.sender
        if not is_ordered:
            session.delivered.add(number)
            topic.driver.deliver(envelope, message)
            return None
        topic.changed.setdefault(session, session.top)
        topic.log.add(session, number, message)
        if number < session.next:
            message.is_late = True
            hand_over(topic, session, envelope, message, now)
        else:
            advance(topic, session, now, envelope)
        return None

    def _is_within_rate(self, rates: BucketPerKey, session: Session, message: Logged, now: float) -> bool:
        """Count a message against its author's rate. Repair waits for that rate before it requests one."""
        bucket = rates.of(session.author)
        if message.round is None and not message.is_for_neighbors:
            bucket.charge(now, 1)
            return True
        session.is_throttled = (session.is_throttled and session in self._topic.waiting) or not bucket.take(
            now
        )
        return not session.is_throttled


def _note_flags(session: Session, envelope: Envelope) -> None:
    session.keep = not envelope.flags & FLAG_LIVE_ONLY
    session.is_logged = bool(envelope.flags & FLAG_LOGGED)
