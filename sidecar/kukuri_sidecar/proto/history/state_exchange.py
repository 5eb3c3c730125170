"""Exchanges the writes of a topic's shared state: new ones are pushed, and missed ones are reconciled."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from itertools import compress
from math import inf

from msgspec import Struct, field

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.history.answers import PAGE_BYTES
from kukuri_sidecar.proto.history.exchange import REFRESH_S, REPEAT_S, HistoryExchange, HistoryMessage, Synced
from kukuri_sidecar.proto.history.pull import Pull
from kukuri_sidecar.proto.history.store import Fetched, Row
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.reconcile import MAX_ENTRIES, Entries
from kukuri_sidecar.wire.state import MAX_WRITE_BYTES, is_authentic, last_stamp, parse_write, read_envelope

WRITE = 0  # the one kind of entries
# A busy writer commits and pushes this often, as a commit or a frame costs as much as several writes.
BEAT_S = 0.006
MAX_PUSH_BYTES = 1 << 20  # A neighbour that is further behind gets an offer, and fetches at its own pace.


class _StatePull(Pull):
    KINDS = (WRITE,)

    def _read(self, kind: int, content: bytes) -> Fetched:
        return _parsed(content)

    def _admit(self, entry: Fetched) -> bool:
        return _is_authentic(self._access, entry)


def _parsed(content: bytes) -> Fetched:
    write = parse_write(content)
    return Fetched(WRITE, write.position, write.envelope, content, write)


def _is_authentic(access: TopicAccess, entry: Fetched) -> bool:
    return entry.write is not None and is_authentic(access, entry.write)


class _Outbox(Struct):
    contents: deque[bytes] = field(default_factory=deque)
    size_bytes: int = 0
    sent_at: float = -inf

    def page(self, access: TopicAccess) -> Entries:
        """Take the oldest writes, as a page that answers no question."""
        page, size = [self.contents.popleft()], 0
        while (
            self.contents
            and len(page) < MAX_ENTRIES
            and size + len(page[-1]) + len(self.contents[0]) <= PAGE_BYTES
        ):
            size += len(page[-1])
            page.append(self.contents.popleft())
        self.size_bytes -= size + len(page[-1])
        return Entries(access.topic_id, 0, True, b"", tuple(page))


class StateExchange(HistoryExchange):
    """The exchange with the neighbours that keep the state. Fetching goes newest first."""

    KINDS = _StatePull.KINDS

    largest_bytes: int = MAX_WRITE_BYTES
    outboxes: dict[EndpointId, _Outbox] = field(default_factory=dict)
    retries: dict[EndpointId, None] = field(default_factory=dict)  # Neighbours to fetch from once more.
    retry_at: float = inf
    retry_s: float = REPEAT_S
    failing_since: float = inf  # When we first failed to save the neighbours' writes, unless we have since.
    put_off_until: float = -inf

    def neighbor_down(self, peer: EndpointId) -> None:
        """Also drop what waits for the peer."""
        super().neighbor_down(peer)
        self.outboxes.pop(peer, None)
        self.retries.pop(peer, None)

    def push(self, content: bytes, now: float, but: EndpointId | None = None) -> None:
        """Pass on a write that we have just made or were pushed."""
        for peer, partner in self.partners.items():
            if partner.has_history and peer != but:
                outbox = self.outboxes.setdefault(peer, _Outbox())
                outbox.contents.append(content)
                outbox.size_bytes += len(content)
                if outbox.size_bytes > MAX_PUSH_BYTES:
                    del self.outboxes[peer]
                    self.offer_to(peer, now)

    def beat(self) -> None:
        """Let the next pushes go at once, as their writes have already gathered for a commit."""
        for outbox in self.outboxes.values():
            outbox.sent_at = -inf

    def retry(self, peer: EndpointId, now: float) -> None:
        """Fetch from the peer again, as we could not take one of its writes yet. Repeats come ever later."""
        if peer in self.partners:
            self.retries[peer] = None
            self.retry_at = min(self.retry_at, now + self.retry_s)

    def offer_to(self, peer: EndpointId, now: float) -> None:
        """Schedule another offer to a neighbour."""
        if partner := self.partners.get(peer):
            partner.offer_at = min(partner.offer_at, max(now, partner.offered_at + REPEAT_S))

    def fetched_from(self) -> dict[EndpointId, float]:
        """Return the neighbours whose writes we have all fetched, each with the time when that began."""
        partners = self.partners.items()
        return {peer: one.started_at for peer, one in partners if one.result and one.result.complete}

    def is_supplied(self, now: float) -> bool:
        """Return whether we are catching up with a neighbour that keeps the state, or may yet say so."""
        keeps = (one.has_history or self.lines.is_expected(peer) for peer, one in self.partners.items())
        return any(keeps) and self.synced(now) is None

    def on_unsaved(self, now: float) -> None:
        """Fetch again ever later, as the disk has refused writes. An offer is still followed at once."""
        self.failing_since = min(self.failing_since, now)
        self.put_off_until = now + min((now - self.failing_since) / 2, REFRESH_S)
        for peer, partner in self.partners.items():
            if partner.has_history:
                self._end(peer, partner, Synced(False, False), now)
                partner.fetch_at = min(partner.fetch_at, self.put_off_until)

    def on_saved(self, now: float) -> None:
        """Fetch what was put off, as the disk has taken a write."""
        if now < self.put_off_until:
            self.fetch_again(now)
        self.failing_since, self.put_off_until = inf, -inf

    def receive(self, peer: EndpointId, message: HistoryMessage, now: float) -> list[Fetched]:
        """Also take the writes that a neighbour pushes."""
        if not is_push(message) or peer not in self.partners:
            return super().receive(peer, message, now)
        entries = list(map(_parsed, message.contents if isinstance(message, Entries) else ()))
        wanted = compress(entries, self.store.wanted(WRITE, [one.position for one in entries]))
        news = [one for one in wanted if not self.access.objection(one.envelope)]
        if not all(_is_authentic(self.access, one) for one in news):
            raise DecodeError("state", 0, "bad signature")
        return news

    def synced(self, now: float) -> Synced | None:
        """Catching up goes on through the first retry, and is incomplete during later ones."""
        synced = super().synced(now)
        if synced and self.retries:
            return None if self.retry_s == REPEAT_S else Synced(False, False)
        if synced:
            self.retry_s = REPEAT_S
        return synced

    def deadline(self, now: float) -> float:
        """Also return when the next push or retry is due."""
        pushes = (one.sent_at + BEAT_S for one in self.outboxes.values() if one.contents)
        return min([super().deadline(now), self.retry_at, *pushes])

    def poll(
        self, now: float, wall_ms: int, *, may_fetch: bool, may_serve: bool
    ) -> Iterator[tuple[EndpointId, HistoryMessage | None]]:
        """Yield the pushes first."""
        for peer, outbox in self.outboxes.items():
            if (
                outbox.contents
                and now >= outbox.sent_at + BEAT_S
                and self.lines.may_send(peer, is_asked=True)
            ):
                outbox.sent_at = now
                yield peer, outbox.page(self.access)
        if now >= self.retry_at:
            for peer in self.retries:
                self.on_offer(peer, now)
            self.retries, self.retry_at, self.retry_s = {}, inf, min(2 * self.retry_s, REFRESH_S)
        yield from super().poll(now, wall_ms, may_fetch=may_fetch, may_serve=may_serve)

    def _is_own(self, row: Row) -> bool:
        return self._author_of(row) in self.own_devices

    def _author_of(self, row: Row) -> bytes:
        return read_envelope(row.content)[0].author

    def _new_pull(self, wall_ms: int) -> Pull:
        return _StatePull(self.store, self.access, self.rng, last_stamp(wall_ms), self.largest_bytes)


def is_push(message: HistoryMessage) -> bool:
    """Return whether a frame holds writes that we have not asked for."""
    return isinstance(message, Entries) and not message.number
