"""Keeps one room's ``Mentions`` in step with its history and state, and says when they can be trusted."""

from __future__ import annotations

from collections.abc import Callable

import anyio

from kukuri_sidecar.node.service import Signal
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.rooms.groups.service import Groups
from kukuri_sidecar.rooms.replication.follower import STEP_ROWS
from kukuri_sidecar.rooms.room_files.mentions import Draft, Mention, Mentions, Retracted
from kukuri_sidecar.rooms.room_files.scanner import Cursors, Found, Scanner
from kukuri_sidecar.rooms.room_files.trash import Grace
from kukuri_sidecar.rooms.shared_state.merge import Merged
from kukuri_sidecar.wire.blob_request import decode_blob_ticket
from kukuri_sidecar.wire.history import TIME_BYTES
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash, EndpointId
from kukuri_sidecar.wire.reconcile import Kind
from kukuri_sidecar.wire.room_files import ENTRY, MESSAGE, tickets_in

MAX_UNSAVED = 10_000  # While the index fails, news beyond this is missed, and its files stay.


class Tracker(Scanner):
    """Make one async call at a time. They raise StorageError."""

    reads_received = True

    def __init__(self, topic: Topic, groups: Groups, mentions: Mentions, wake: Callable[[], None]) -> None:
        super().__init__(topic)
        self._groups = groups
        self.mentions = mentions
        self.on_news: Signal[[set[BlobHash]]] = Signal()  # with the files whose saved mentions have changed
        self.grace = Grace()
        self.trash: dict[BlobHash, bool] | None = None  # with whether the time of each file is up
        self.is_due = True  # Whether files of retracted messages may be waiting.
        self.is_lagging = False  # Whether the last step has left rows unread.
        self._wake = wake
        self._news: list[Mention | Draft] = []
        self._saved: Cursors | None = None
        self._expiry_after, self._unchecked = MESSAGE, 0

    def attach(self) -> None:
        """Follow the topic's copies. They tell of what may be gone again before we read it."""
        super().attach()
        if self.history:
            self.history.on_retracting = self._retracting
        if self.state:
            self.state.on_merged = self._merged

    def detach(self) -> None:
        """Stop following the copies."""
        if self.history:
            self.history.on_retracting = None
        if self.state:
            self.state.on_merged = None
        saved, self.history, self.state = self.cursors(), None, None
        self.resume(saved)

    @property
    def has_work(self) -> bool:
        """Whether ``step`` has something to do."""
        return bool(self._news) or self.is_behind or self.cursors() != self._saved

    @property
    def has_news(self) -> bool:
        """Whether something about files has been read and not saved."""
        return bool(self._news)

    @property
    def is_saved(self) -> bool:
        """Whether the latest ``step`` has saved all that was stored then."""
        return self._saved is not None and not self.is_lagging

    def has_dropped(self, position: bytes) -> bool:
        """Return whether a message is no longer stored, or is too old for any neighbour to get it."""
        if self.history is None:
            return True
        store = self.history.store
        is_gone = position < store.floor(Kind.MESSAGE) or store.kind_of(position[TIME_BYTES:]) is None
        return is_gone and self.history.is_whole

    def is_read(self) -> bool:
        """Read on, and return whether we have seen all that is stored."""
        return self._saved is not None and self._read_on() and len(self._news) < MAX_UNSAVED

    def is_current(self) -> bool:
        """Return whether all is read and sound, with no catching up under way."""
        return self.is_read() and self.is_sound and not self.is_fetching

    def has_news_of(self, blob_hash: BlobHash) -> bool:
        """Return whether a file was named or added since the last ``step``."""
        return any(blob_hash in one.hashes for one in self._news)

    def added(self, blob_hash: BlobHash) -> None:
        """Keep a file that the host is about to name, also if it was named and given up before."""
        last = {MESSAGE: 0, ENTRY: 0} | {source: one.store.last for source, one in self.copies.items()}
        if len(self._news) >= MAX_UNSAVED:
            self._news = [one for one in self._news if isinstance(one, Draft)]
            del self._news[: 1 - MAX_UNSAVED]
            self._saved = None  # What we drop here is read again.
        self._news.append(Draft(last, [blob_hash]))

    async def step(self, is_held: Callable[[BlobHash], bool]) -> set[BlobHash]:
        """Read the next rows, and save the news. Return the files that it names."""
        mentions = self.mentions
        if self._saved is None:
            self._saved = await mentions.run(mentions.cursors)
            self.resume(self._saved)
        self.is_lagging = not self._read_on()
        line = self._news
        news, before, after = line[:], self._saved, self.cursors()

        def save() -> bool:
            mentions.prune(is_held)
            return mentions.note(news, before, after)

        if not await mentions.run(save) or line is not self._news:
            self._saved = None
            return set()
        del line[: len(news)]
        self._saved = after
        messages = [one for one in news if isinstance(one, Mention) and one.anchor[:1] == MESSAGE]
        named = {blob_hash for one in news for blob_hash in one.hashes}
        self.grace.cancel(named)
        self.on_news(named)
        self._unchecked += 2 * len(messages)  # So rows of expired messages go faster than new ones come.
        while self._unchecked >= STEP_ROWS:
            self._unchecked -= STEP_ROWS
            await self._expire_some()
        return named

    async def expire_all(self) -> None:
        """Note every message that the history has dropped."""
        self._expiry_after = MESSAGE
        while await self._expire_some():
            pass

    async def revertible(self) -> set[BlobHash]:
        """Return the files of the values that ``group.revert`` can write back."""
        hashes: set[BlobHash] = set()
        after: int | None = 0
        while self.state and after is not None:
            page, after = self.state.replaced(b"", after, STEP_ROWS)
            hashes.update(one for kept in page for one in _hashes_in(kept.entry.value))
            await anyio.lowlevel.checkpoint()
        return hashes

    async def _expire_some(self) -> bool:
        """Return whether more messages follow."""
        rows = await self.mentions.run(self.mentions.messages, self._expiry_after, STEP_ROWS)
        self._expiry_after = rows[-1][0] if len(rows) == STEP_ROWS else MESSAGE
        if self.history is None:
            return False
        store = self.history.store
        # A message that is missing but would be fetched again was lost, and has not expired.
        gone = [
            anchor
            for anchor, position in rows
            if store.kind_of(anchor[1:]) is None
            and (position < store.floor(Kind.MESSAGE) or not store.is_new(Kind.MESSAGE, position))
        ]
        if gone and self.is_sound:
            await self.mentions.run(self.mentions.expire, gone)
        return len(rows) == STEP_ROWS

    def _read_on(self) -> bool:
        if len(self._news) >= MAX_UNSAVED:
            return False
        self._news += map(self._mention, self.read())
        return self.is_at_end

    def _mention(self, one: Found) -> Mention:
        own_id, person_of = self.topic.context.secret.endpoint_id, self.topic.access.person_of
        tickets = [decode_blob_ticket(ticket) for ticket in one.tickets.values() if ticket]
        own_ids = (own_id, *(key.endpoint_id for key in self._groups.former_keys)) if tickets else ()
        retracted = Retracted.BY_OTHER
        if one.kind == "retracted":
            is_ours = (person_of(EndpointId(one.author)) or one.author) == (person_of(own_id) or own_id)
            retracted = Retracted.BY_US if is_ours else Retracted.BY_AUTHOR
        return Mention(
            *(one.anchor, one.position, one.arrival),
            hashes=[blob_hash for _, blob_hash in tickets],
            is_written=one.author == own_id,
            added=[blob_hash for addr, blob_hash in tickets if addr.endpoint_id in own_ids],
            retracted=retracted,
        )

    def _retracting(self, row: Row) -> None:
        if len(self._news) < MAX_UNSAVED:
            self._news += map(self._mention, self.of_row(row))

    def _merged(self, results: list[Merged]) -> None:
        for one in results:
            if one.outcome == "full":
                self._wake()
            named = {found for _, value in one.changes for found in _hashes_in(value or b"")}
            if named and self.state and len(self._news) < MAX_UNSAVED:
                mentions = map(self._mention, self.of_write(self.state.store.last, one.write))
                self._news += (mention for mention in mentions if named.intersection(mention.hashes))
                self._wake()


def _hashes_in(payload: bytes) -> list[BlobHash]:
    return [BlobHash(name[:ID_BYTES]) for name in tickets_in(payload)]
