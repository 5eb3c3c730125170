"""Tells neighbours how far we are in each session, and holds our publisher back for those that lag."""

from __future__ import annotations

from collections.abc import Iterable
from math import inf

from kukuri_sidecar.proto.delivery.cursor import advance, pass_on
from kukuri_sidecar.proto.delivery.log import Session
from kukuri_sidecar.proto.delivery.state import MAX_VIEWS, NEWS_PER_S, Neighbor, TopicState, View
from kukuri_sidecar.wire.delivery import LAST_NUMBER, Report, Status

REPORT_S = 0.2
# Each report adds this many sessions that the first status left out, which is less than a neighbour takes.
OLDER_SESSIONS = int(0.8 * NEWS_PER_S * REPORT_S)
# A publisher may be this far ahead of a neighbour, which is a quarter of what the neighbours can repair.
WINDOW_BYTES = 4 << 20
# A throttled peer gets flow control credit once a second, so a healthy one progresses more often than this.
STUCK_S = 3.0
MAX_LAG_S = 10.0  # A neighbour that lags by more is not waited for, however steadily it progresses.


def report_all(topic: TopicState, neighbor: Neighbor, now: float) -> None:
    """Send a new neighbour our latest sessions, and leave the others that it may lack to ``report_older``."""
    sessions = list(topic.log.of_topic(topic.topic_id))
    report(topic, neighbor, reversed(sessions[:MAX_VIEWS]), now)
    neighbor.unreported = [
        one.key for one in reversed(sessions[MAX_VIEWS:]) if _top(one)[1] >= neighbor.since
    ]


def report_older(topic: TopicState, neighbor: Neighbor, now: float) -> None:
    """Send a neighbour the next sessions that our first status left out."""
    keys = neighbor.unreported[-OLDER_SESSIONS:]
    del neighbor.unreported[-OLDER_SESSIONS:]
    report(topic, neighbor, filter(None, (topic.log.find(topic.topic_id, key) for key in keys)), now)


def report(topic: TopicState, neighbor: Neighbor, sessions: Iterable[Session], now: float) -> None:
    """Send a neighbour our progress in these sessions."""
    reports = []
    for session in sessions:
        top, top_at = _top(session)
        first = top + 1 if top_at < neighbor.since else _first_due(topic, session, neighbor)
        # Where nobody can tell what is due, an author without a log is followed from its next message on.
        is_useful = first or session.is_logged or session.hearsay or session.key in neighbor.views
        if not session.needed_from or not is_useful:
            continue
        done = session.needed_from - 1
        if neighbor.peer == session.upstream and session.size_bytes > WINDOW_BYTES // 4:
            # Reporting the slowest member behind us lets it hold the publisher back over many hops.
            done = min([done, *_lagging(topic, session, now, neighbor)])
            if done < session.next - 1:
                topic.changed.setdefault(session, session.top)
        # Timers that fire together share one ``now``, which may precede ``top_at``.
        idle_ms = int(min(max(0.0, 1000 * (now - top_at)), LAST_NUMBER))
        reports.append(Report(session.key, session.keep, min(first, LAST_NUMBER), top, done, idle_ms))
    topic.driver.send(neighbor.peer, Status(tuple(reports)))


def hear(topic: TopicState, neighbor: Neighbor, heard: Report, now: float) -> None:
    """Note a neighbour's report, and deliver or wait for what it makes due."""
    if topic.log.find(topic.topic_id, heard.session) is None and not neighbor.news.take(now):
        return
    view = neighbor.views.pop(heard.session, None) or View()
    _make_room(topic, neighbor.views)
    neighbor.views[heard.session] = view
    if heard.done > view.done:
        view.progress_at = now
    is_retracted, view.top, view.done = heard.top < view.top, heard.top, heard.done
    session = topic.log.session(topic.topic_id, heard.session)
    if session.is_own:
        return
    if is_retracted:
        view.gone_below = 0
        views = (one.views.get(session.key) for one in topic.neighbors.values())
        session.top_claimed = max(one.top for one in views if one)
    if not session.top:
        session.keep = heard.keep
    if heard.first:
        session.first_claimed = min(session.first_claimed or heard.first, heard.first)
    if heard.top >= (session.next or session.first_claimed):
        session.top_claimed = max(session.top_claimed, heard.top)
    elif not session.next:
        # These messages are not due to us, but may be to an older member that reaches them only through us.
        pass_on(topic, session, heard.top, now - heard.idle_ms / 1000)
    if session.top_claimed or (session.messages and not session.next):
        advance(topic, session, now)


def publish_limit(topic: TopicState, session: Session, now: float) -> float:
    """Return the ``total_bytes`` that our own session may reach before a neighbour has to progress."""
    window = min(WINDOW_BYTES, topic.log.share_bytes // 2)
    waited_for = list(_lagging(topic, session, now))
    if waited_for:
        return session.messages[min(waited_for) + 1].offset + window
    # If every neighbour is stuck, publishing on would only turn messages into gaps.
    best = max((_done(topic, session, one) for one in topic.neighbors.values()), default=session.top)
    oldest = session.messages.get(best + 1)
    return (oldest.offset if oldest else session.total_bytes) + window


def is_settled(topic: TopicState, session: Session, now: float) -> bool:
    """Return whether every neighbour has all messages of a session, or is stuck."""
    return next(iter(_lagging(topic, session, now)), None) is None


def _top(session: Session) -> tuple[int, float]:
    """Return the highest number that we know of, and since when."""
    return (session.hearsay, session.hearsay_at) if session.hearsay else (session.top, session.heard_at)


def _make_room(topic: TopicState, views: dict[bytes, View]) -> None:
    """Forget the oldest views, but none of a waiting session, as it says whom to ask."""
    while len(views) >= MAX_VIEWS + len(topic.waiting):
        key = next(iter(views))
        view = views.pop(key)
        if topic.log.find(topic.topic_id, key) in topic.waiting:
            views[key] = view


def _first_due(topic: TopicState, session: Session, neighbor: Neighbor) -> int:
    if first := session.next_at(neighbor.since):
        return first
    start = session.start or session.first_claimed
    return start if start == 1 or session.is_own or topic.since <= neighbor.since else 0


def _done(topic: TopicState, session: Session, neighbor: Neighbor) -> int:
    if not neighbor.is_ordered:
        return session.top
    view = neighbor.views.get(session.key)
    return view.done if view else (_first_due(topic, session, neighbor) or session.start) - 1


def _lagging(topic: TopicState, session: Session, now: float, but: Neighbor | None = None) -> Iterable[int]:
    """Yield ``done`` of each neighbour that lags and is worth waiting for."""
    for neighbor in topic.neighbors.values():
        if neighbor is but or session.key.startswith(neighbor.peer):
            continue
        done = _done(topic, session, neighbor)
        if (oldest := session.messages.get(done + 1)) and now < oldest.at + MAX_LAG_S:
            view = neighbor.views.get(session.key)
            if now < max(oldest.at, view.progress_at if view else -inf) + STUCK_S:
                yield done
