"""Recognises a session of private messages, whose holes are none in what a host reads."""

from __future__ import annotations

from itertools import chain, islice

from kukuri_sidecar.node.topics.envelopes import Series
from kukuri_sidecar.proto.delivery.log import Session
from kukuri_sidecar.proto.delivery.state import TopicState
from kukuri_sidecar.wire.envelope import FLAG_LOGGED, Envelope, parse_envelope

MAX_TRIED = 16  # stored numbers, as retracted ones tell nothing


def is_private_session(topic: TopicState, session: Session) -> bool:
    """Judge by one of its messages, or else by an ordinary one of the same process. False if we have none."""
    if not (topic.access.has_persons and session.keep):
        return False
    if own := _any_of(topic, session.key):
        return topic.access.is_private(own)
    other = _any_of(topic, session.key[:-1] + bytes([session.key[-1] ^ Series.PRIVATE]))
    return bool(other and other.flags & FLAG_LOGGED and topic.access.open(other) is not None)


def _any_of(topic: TopicState, key: bytes) -> Envelope | None:
    session, store = topic.log.find(topic.topic_id, key), topic.driver.store
    logged = (one.content for one in session.messages.values()) if session else ()
    stored = (content for _, content in store.numbered(key, 1, 0xFFFFFFFF)) if store else ()
    return parse_envelope(next(filter(None, islice(chain(logged, stored), MAX_TRIED)), b""))
