"""Decides when to offer, request and send the history of one topic.

An offer tells a neighbour that we store past messages. We send an offer to each new neighbour, and again
after fetching new messages from another peer. When we receive offers, we request history from one neighbour
at a time, so that each message is transferred once.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from math import inf

from msgspec import Struct, field

from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.history.archive import Archive
from kukuri_sidecar.proto.history.fetch import Fetch
from kukuri_sidecar.proto.history.limits import AHEAD_MS
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.envelope import FLAG_LIVE_ONLY, Envelope
from kukuri_sidecar.wire.history import MAX_PAGE_MESSAGES, HistoryPage, HistoryRequest, position_of
from kukuri_sidecar.wire.ids import EndpointId

# History responses are split into pages of this size, so that new gossip messages never queue behind more
# than three packets of history.
PAGE_BYTES = 3_500
# We send a neighbour at most one history offer, one request and one response per interval of this length.
REPEAT_S = 1.0
# We request history from each neighbour at this interval, to recover messages that gossip missed.
REFRESH_S = 300.0
SILENCE_S = 5.0  # A history request may be retried after this long without a response.


class _Partner(Struct):
    """Tracks the exchange of past messages with one neighbour.

    In the ``*_at`` fields, ``inf`` means "not scheduled" and ``-inf`` means "has never happened".
    """

    offer_at: float
    offered_at: float = -inf
    request_at: float = inf
    requested_at: float = -inf
    fetch: Fetch | None = None
    # ``request`` is the history request that we are answering, or None. ``unsent`` lists the keys of the
    # messages still to send, or is None if the response has not started.
    request: HistoryRequest | None = None
    unsent: deque[bytes] | None = None
    answered_at: float = -inf

    @property
    def answer_at(self) -> float:
        if self.request is None:
            return inf
        return self.answered_at + (REPEAT_S if self.unsent is None else 0.0)


class HistoryExchange(Struct):
    """Exchanges one topic's past messages with our neighbours in that topic, and ignores other peers."""

    access: TopicAccess
    archive: Archive
    rng: Rng
    largest_bytes: int = 0  # The size of the largest signed message that we accept.
    fetch_from: float = -inf  # We request nothing before this time.
    partners: dict[EndpointId, _Partner] = field(default_factory=dict)

    def neighbor_up(self, peer: EndpointId, now: float) -> None:
        """Reset our state for ``peer``, and schedule a message that invites it to fetch our history."""
        self.partners[peer] = _Partner(offer_at=now)

    def neighbor_down(self, peer: EndpointId) -> None:
        """Stop exchanging history with a peer that is no longer a neighbour."""
        self.partners.pop(peer, None)

    def offer_again(self, now: float) -> None:
        """Schedule an offer to each neighbour that keeps history, because we have something new."""
        for partner in self.partners.values():
            if partner.request_at < inf:
                partner.offer_at = min(partner.offer_at, max(now, partner.offered_at + REPEAT_S))

    def on_offer(self, peer: EndpointId, now: float) -> None:
        """Schedule a history request to ``peer``, which has told us that it stores past messages."""
        if partner := self.partners.get(peer):
            partner.request_at = min(partner.request_at, max(now, partner.requested_at + REPEAT_S))

    def on_request(self, peer: EndpointId, request: HistoryRequest, now: float) -> None:
        """Start answering the history request of ``peer``, abandoning any earlier request from that peer.

        The request shows that ``peer`` keeps its own archive, which may have messages that we lack. So we
        schedule a request to ``peer`` too, unless one is already scheduled.
        """
        if partner := self.partners.get(peer):
            partner.request, partner.unsent = request, None
            if partner.request_at == inf:
                partner.request_at = now

    def on_page(
        self, peer: EndpointId, page: HistoryPage, now: float, wall_ms: int
    ) -> Iterator[tuple[Envelope, bytes]]:
        """Store the messages in one page of a history response, and yield those that are new to us.

        Each is yielded before the next is stored, so the archive holds none that the caller has not seen.
        An unsolicited page is ignored. Raises DecodeError if the page is invalid.
        """
        partner = self.partners.get(peer)
        if partner is None or partner.fetch is None or partner.fetch.request.number != page.number:
            return
        # Clear ``partner.fetch`` first, so that the fetch is abandoned if ``check`` raises.
        fetch, partner.fetch = partner.fetch, None
        has_news = False
        for envelope, content in fetch.check(page, now):
            position = position_of(envelope)
            if not self.archive.wants(position, wall_ms):
                continue
            # Released sidecars store live-only messages all the same.
            if envelope.flags & FLAG_LIVE_ONLY:
                self.archive.decline(position)
            elif self.archive.add(position, content, now, wall_ms):
                has_news = True
                yield envelope, content
        if not page.is_last:
            partner.fetch = fetch
        for other in self.partners.values():
            if has_news and other is not partner and other.request_at < inf:
                other.offer_at = min(other.offer_at, now + REPEAT_S)

    def deadline(self) -> float:
        """Return the deadline for the next ``poll``.

        The deadline stays in the past while congestion blocks a send. The caller must pause between polls to
        avoid a busy loop.
        """
        times = (min(one.offer_at, self._request_at(one), one.answer_at) for one in self.partners.values())
        return min(times, default=inf)

    def poll(
        self, now: float, wall_ms: int, may_send: Callable[[EndpointId], bool]
    ) -> Iterator[tuple[EndpointId, HistoryRequest | HistoryPage | None]]:
        """Yield (neighbour, message) for each history request, response page or offer that is due.

        An offer invites the neighbour to fetch our history, and is yielded as (neighbour, None). A neighbour
        is skipped while ``may_send(neighbour)`` is false.
        """
        # Visit the neighbours in order of their request deadlines, so that none is starved.
        for peer, partner in sorted(self.partners.items(), key=lambda item: item[1].request_at):
            if now >= partner.offer_at and may_send(peer):
                partner.offered_at, partner.offer_at = now, inf
                yield peer, None
            if now >= self._request_at(partner) and may_send(peer):
                partner.requested_at, partner.request_at = now, now + REFRESH_S
                partner.fetch = Fetch(self._request(wall_ms), now, self.access)
                yield peer, partner.fetch.request
            if partner.request and now >= partner.answer_at and may_send(peer):
                yield peer, self._next_page(partner, partner.request, now)

    def _request_at(self, partner: _Partner) -> float:
        overdue = (one.fetch.overdue_at for one in self.partners.values() if one.fetch)
        silent_at = partner.fetch.heard_at + SILENCE_S if partner.fetch else -inf
        return max(partner.request_at, silent_at, self.fetch_from, *overdue)

    def _request(self, wall_ms: int) -> HistoryRequest:
        return HistoryRequest(
            topic_id=self.access.topic_id,
            number=self.rng.getrandbits(32),
            after=self.archive.floor(wall_ms),
            until_ms=wall_ms + AHEAD_MS,
            max_messages=self.archive.limits.max_messages,
            max_bytes=self.archive.limits.max_bytes,
            max_envelope_bytes=self.largest_bytes,
            held=self.archive.ranges(),
        )

    def _next_page(self, partner: _Partner, request: HistoryRequest, now: float) -> HistoryPage:
        if partner.unsent is None:
            partner.unsent, partner.answered_at = deque(self.archive.missing(request)), now
        unsent, size = partner.unsent, 0
        contents: list[bytes] = []
        while unsent and len(contents) < MAX_PAGE_MESSAGES:
            # Skip messages that were evicted after the response started.
            if content := self.archive.rows.get(unsent[0]):
                size += len(content)
                if contents and size > PAGE_BYTES:
                    break
                contents.append(content)
            unsent.popleft()
        if not unsent:
            partner.request = None
        return HistoryPage(self.access.topic_id, request.number, not unsent, tuple(contents))
