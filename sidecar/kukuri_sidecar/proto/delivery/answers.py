"""Answers a neighbour's requests for messages, from the log or the history."""

from __future__ import annotations

from kukuri_sidecar.proto.delivery.log import Session
from kukuri_sidecar.proto.delivery.state import Neighbor, TopicState
from kukuri_sidecar.wire.delivery import LAST_NUMBER, Answered, Page, Request
from kukuri_sidecar.wire.gossip_messages import max_content_bytes

MAX_OPEN_REQUESTS = 8
ANSWER_BYTES = 64 << 10  # An answer ends with the message that reaches this size.
# Work that a neighbour causes counts as at least this many bytes of its allowance.
LEAST_COST_BYTES = 16 << 10
# Live messages go first for this long, as they may be the requested ones.
YIELD_S = 1.0


def serve(topic: TopicState, neighbor: Neighbor, now: float) -> None:
    """Answer as many of a neighbour's requests as its allowance and its connection permit."""
    for key, (request, came_at) in list(neighbor.requests.items()):
        # A hole below the neighbour's newest message is not among the live ones that wait for it.
        overtakes = key in neighbor.views and request.ranges[0][0] < neighbor.views[key].top
        has_room = topic.driver.may_answer(
            neighbor.peer, overtakes=overtakes, is_overdue=now >= came_at + YIELD_S
        )
        if not has_room or neighbor.allowance.charge(now, 0):
            topic.has_requests = True
            return
        del neighbor.requests[key]
        session = topic.log.find(topic.topic_id, key) or Session(topic.topic_id, key)
        neighbor.allowance.charge(now, max(LEAST_COST_BYTES, _answer(topic, neighbor, session, request)))


def _answer(topic: TopicState, neighbor: Neighbor, session: Session, request: Request) -> int:
    largest = max_content_bytes(min(neighbor.max_message_bytes, topic.max_message_bytes))
    contents: list[bytes] = []
    size = 0
    for number in (one for first, last in request.ranges for one in range(first, last + 1)):
        if size < ANSWER_BYTES and 0 < len(content := _content(topic, session, number)) <= largest:
            contents.append(content)
            size += len(content)
    first = request.ranges[0][0]
    if content := _content(topic, session, first):
        oldest = first + (len(content) > largest)
    else:
        oldest = _oldest(topic, session, first)
    topic.driver.send(neighbor.peer, Page(tuple(contents)))
    topic.driver.send(neighbor.peer, Answered(session.key, first, min(oldest, LAST_NUMBER)))
    return size


def _content(topic: TopicState, session: Session, number: int) -> bytes:
    if message := session.messages.get(number):
        return message.content
    store = topic.driver.store
    return (
        next((content for _, content in store.numbered(session.key, number, number)), b"") if store else b""
    )


def _oldest(topic: TopicState, session: Session, first: int) -> int:
    """Return the lowest number from ``first`` on that we have or may still get."""
    oldest = min(
        [max(first, session.needed_from), *(number for number in session.messages if number > first)]
    )
    if store := topic.driver.store:
        return next((number for number, kept in store.numbered(session.key, first, oldest) if kept), oldest)
    return oldest
