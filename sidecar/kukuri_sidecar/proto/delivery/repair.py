"""Fetches the messages that a session lacks from the neighbours, and decides when to give a hole up."""

from __future__ import annotations

from math import inf

from kukuri_sidecar.proto.delivery.answers import MAX_OPEN_REQUESTS
from kukuri_sidecar.proto.delivery.cursor import advance, report_claimed_gap, skip
from kukuri_sidecar.proto.delivery.log import KEEP_S, Session
from kukuri_sidecar.proto.delivery.state import Asked, Neighbor, TopicState, View, Wait
from kukuri_sidecar.proto.patience import EXCHANGE_ROUND_TRIPS, patience_s
from kukuri_sidecar.wire.delivery import MAX_NUMBERS, MAX_RANGES, Answered, Request

GRACE_S = 0.1  # Gossip gets this long to bring a missing message by itself.
QUEUED_S = 0.15  # The wait for a free request counts as this long, which is past the grace and ends no hope.
PATIENCE_S = 1.0  # If a request is unanswered for this long, we also ask the next neighbour.
RETRY_S = 0.25  # A neighbour that is still fetching a message itself is asked again after this long.
# An author without a log cannot supply a lost message, so its later ones wait only this long.
HOLD_S = 0.2
GONE_S = 0.5  # A neighbour's word that a message is gone ends the wait no sooner than this.
UNAIDED_S = 3.0  # How long we wait while no neighbour is likely to help.
GIVE_UP_S = 20.0  # This outlasts the idle timeout of a connection, so a stalled neighbour can still answer.
MAX_SCANNED = 4_096


def look_after(topic: TopicState, session: Session, wait: Wait, now: float) -> None:
    """Deliver, request or give up what a waiting session lacks; end the wait once it has caught up."""
    if not session.next and not session.first_claimed and not _guess_start(topic, session, wait):
        return
    has_skipped = False
    for _ in range(MAX_RANGES):
        advance(topic, session, now)
        first = _first_missing(session)
        if first > session.top and first > session.top_claimed:
            if not session.next and session.top_claimed:
                _give_up_claims(topic, session, now)
            session.has_lost = session.is_throttled = False
            del topic.waiting[session]
            return
        if first in session.messages or not topic.driver.has_room() or _is_over_rate(topic, session, now):
            wait.stalled_at = topic.running_s
            return
        _note_hole(topic, session, wait, first, has_skipped=has_skipped)
        if _is_queued(topic, session, wait, first):
            wait.stalled_at = max(wait.stalled_at, topic.running_s - QUEUED_S)
        end = _lost_below(topic, session, wait, first)
        if first < end and first <= session.top:
            skip(topic, session, end, now)
        elif end > max(session.top, session.top_claimed):
            _give_up_claims(topic, session, now)
        else:
            break
        has_skipped = True
    stalled_s = topic.running_s - wait.stalled_at
    if stalled_s >= GRACE_S or (first < session.top and topic.running_s - wait.goal_at >= GRACE_S):
        _request(topic, session)
    if stalled_s >= PATIENCE_S and _may_seek(topic, session):
        topic.driver.seek(session.author)


def answered(topic: TopicState, neighbor: Neighbor, answer: Answered, now: float) -> None:
    """Handle the end of a neighbour's answer, and send the next request at once if there is more to fetch."""
    asked, view = neighbor.asked.pop(answer.session, None), neighbor.views.get(answer.session)
    session = topic.log.find(topic.topic_id, answer.session)
    if asked is None or view is None or session is None:
        return
    is_gone = answer.oldest > max(answer.first, view.gone_below)
    if is_gone:
        view.gone_below = answer.oldest
    view.retry_at = topic.running_s + (0.0 if is_gone or asked.has_helped else RETRY_S)
    if is_gone or asked.has_helped:
        neighbor.answered_at = topic.running_s
    if session in topic.waiting and topic.driver.has_room() and not _is_over_rate(topic, session, now):
        _request(topic, session)


def _answer_s(rtt_s: float) -> float:
    return patience_s(PATIENCE_S, rtt_s, 2)


def _unaided_s(topic: TopicState) -> float:
    return patience_s(UNAIDED_S, topic.rtt_s)


def _give_up_s(topic: TopicState) -> float:
    """The message may wait behind others, at the neighbour and at the one before it."""
    return patience_s(GIVE_UP_S, topic.rtt_s, 2 * EXCHANGE_ROUND_TRIPS)


def _may_seek(topic: TopicState, session: Session) -> bool:
    """Return whether the author might supply the messages, if it became our neighbour."""
    return (session.is_logged or not session.top) and session.author not in topic.neighbors


def _first_missing(session: Session) -> int:
    return session.next or max(session.first_claimed, session.refused + 1)


def _guess_start(topic: TopicState, session: Session, wait: Wait) -> bool:
    """Choose the first number of a session for which no neighbour has named one; False while we wait."""
    if session.messages and not session.is_logged:
        limit_s, first = HOLD_S, min(session.messages)
    else:
        upstream = topic.neighbors.get(session.upstream) if session.upstream else None
        will_report = upstream and upstream.is_ordered and session.key not in upstream.views
        limit_s, first = _give_up_s(topic) if will_report else _unaided_s(topic), 1
    waited_s = topic.running_s - wait.stalled_at
    if waited_s >= limit_s:
        session.first_claimed = wait.hole = first
        wait.goal = session.top
        return True
    if waited_s >= PATIENCE_S and _may_seek(topic, session):
        topic.driver.seek(session.author)
    return False


def _note_hole(topic: TopicState, session: Session, wait: Wait, first: int, *, has_skipped: bool) -> None:
    """Restart the timeout if the cursor has moved, except from a hole that we gave up to one as old."""
    if first != wait.hole:
        wait.hole = first
        if first > wait.goal:
            wait.goal, wait.goal_at = max(session.top, session.top_claimed), topic.running_s
            wait.stalled_at = topic.running_s
        elif not has_skipped:
            wait.stalled_at = topic.running_s


def _views(topic: TopicState, session: Session, first: int) -> list[tuple[Neighbor, View]]:
    """Return the neighbours that have reported a message from ``first`` on."""
    views = ((neighbor, neighbor.views.get(session.key)) for neighbor in topic.neighbors.values())
    return [(neighbor, view) for neighbor, view in views if view and view.top >= first]


def _is_queued(topic: TopicState, session: Session, wait: Wait, first: int) -> bool:
    """Return whether a neighbour that has the message is still answering our requests for other sessions."""
    # The limit keeps a neighbour from putting a gap off for ever.
    return topic.running_s < wait.began_at + KEEP_S and any(
        view.gone_below <= first <= view.done
        and view.retry_at < wait.began_at
        and session.key not in neighbor.asked
        and topic.running_s < neighbor.answered_at + _unaided_s(topic)
        for neighbor, view in _views(topic, session, first)
    )


def _lost_below(topic: TopicState, session: Session, wait: Wait, first: int) -> float:
    """Return the number below which we stop hoping for the missing messages."""
    stalled_s = topic.running_s - wait.stalled_at
    views = [view for _, view in _views(topic, session, first)]
    may_help = [view for view in views if view.gone_below <= first]
    should_have = any(view.done >= first for view in may_help)
    if session.top and not session.is_logged:
        limit_s = _answer_s(topic.rtt_s) if should_have else HOLD_S
    elif session.has_lost:
        limit_s = _unaided_s(topic) if should_have else GONE_S
    elif topic.neighbors and not any(neighbor.is_ordered for neighbor in topic.neighbors.values()):
        limit_s = _unaided_s(topic)
    else:
        limit_s = _give_up_s(topic)
    if stalled_s >= limit_s:
        return inf
    if should_have or stalled_s < (_unaided_s(topic) if may_help or _may_seek(topic, session) else GONE_S):
        return first
    return min((view.gone_below for view in views if view.gone_below > first), default=first)


def _give_up_claims(topic: TopicState, session: Session, now: float) -> None:
    report_claimed_gap(topic, session, now)
    for _, view in _views(topic, session, session.top + 1):
        view.top = session.top


def _is_over_rate(topic: TopicState, session: Session, now: float) -> bool:
    return topic.rates is not None and topic.rates.of(session.author).charge(now, 0) > 0


def _request(topic: TopicState, session: Session) -> None:
    """Ask one neighbour for the next missing messages, unless another is about to answer."""
    first, running_s = _first_missing(session), topic.running_s
    if session.key in topic.doubts:
        return
    for neighbor in topic.neighbors.values():
        asked = neighbor.asked.get(session.key)
        if asked and running_s < asked.at + _answer_s(topic.driver.rtt_s(neighbor.peer)):
            return
    views = _views(topic, session, first)
    # Neighbours that have passed the hole come first, and among equals the one that we asked longest ago.
    views.sort(key=lambda pair: (pair[1].gone_below > first, pair[1].done < first, pair[1].retry_at))
    for neighbor, view in views:
        neighbor.asked = {
            key: one for key, one in neighbor.asked.items() if running_s < one.at + _give_up_s(topic)
        }
        is_busy = session.key in neighbor.asked or len(neighbor.asked) >= MAX_OPEN_REQUESTS
        if is_busy or running_s < view.retry_at:
            continue
        most = min(MAX_NUMBERS, topic.per_s or MAX_NUMBERS)
        if ranges := _missing(session, max(first, view.gone_below), view.top, most):
            neighbor.asked[session.key] = Asked(running_s, sum(last - one + 1 for one, last in ranges))
            topic.driver.send(neighbor.peer, Request(session.key, tuple(ranges)))
            return


def _missing(session: Session, first: int, last: int, most: int) -> list[tuple[int, int]]:
    ranges: list[tuple[int, int]] = []
    for number in range(first, min(last + 1, first + MAX_SCANNED)):
        if number in session.messages or (session.next and number in session.delivered):
            continue
        if ranges and ranges[-1][1] == number - 1:
            ranges[-1] = (ranges[-1][0], number)
        elif len(ranges) < MAX_RANGES:
            ranges.append((number, number))
        else:
            break
        if not (most := most - 1):
            break
    return ranges
