"""One room's scanner: saves what it finds for those who need it, and says when that can be trusted."""

from __future__ import annotations

import os
from collections.abc import Callable
from math import inf
from typing import Protocol

import anyio
from anyio import to_thread

from kukuri_sidecar.node.service import Signal
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.proto.pins import Doubt
from kukuri_sidecar.rooms.groups.service import Groups
from kukuri_sidecar.rooms.history import files as history_files
from kukuri_sidecar.rooms.replication.follower import STEP_ROWS
from kukuri_sidecar.rooms.room_files.mentions import Draft, Mention, Mentions, Retracted
from kukuri_sidecar.rooms.room_files.scanner import Cursors, Found, Scanner, earliest
from kukuri_sidecar.rooms.room_files.trash import Grace
from kukuri_sidecar.rooms.shared_state import files as state_files
from kukuri_sidecar.rooms.shared_state.merge import Merged
from kukuri_sidecar.wire.blob_request import decode_blob_ticket
from kukuri_sidecar.wire.history import TIME_BYTES, position_at
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash, EndpointId
from kukuri_sidecar.wire.reconcile import Kind
from kukuri_sidecar.wire.room_files import ENTRY, MESSAGE, tickets_in

MAX_UNSAVED = 10_000  # While the index fails, news beyond this is missed, and its files stay.


class Listing(Protocol):
    """Lists a room's references in the index, for fetching their files and for telling keepers."""

    @property
    def is_fetching(self) -> bool:
        """Whether it has space for files."""

    async def cursors(self) -> Cursors:
        """Return how far it has come."""

    async def note(self, news: list[Found], cursors: Cursors) -> None:
        """Save references together with the cursors."""

    async def lapse(self, below: bytes, is_erased: Callable[[bytes], bool]) -> None:
        """Give up the files of the messages before a position whose anchors count as erased."""

    def trash_changed(self) -> None:
        """Handle files that have gone into the trash or out of it."""


class References(Scanner):
    """Feeds a member's ``Mentions`` and a ``Listing``. Each has its own cursors, as either can begin later.

    Make one async call at a time. They raise StorageError.
    """

    def __init__(self, topic: Topic, groups: Groups, mentions: Mentions, wake: Callable[[], None]) -> None:
        super().__init__(topic)
        self.mentions = mentions
        self.has_mentions = False
        self.listing: Listing | None = None
        self.on_news: Signal[[set[BlobHash]]] = Signal()  # with the files whose saved mentions have changed
        self.grace = Grace()
        self.is_lagging = False  # Whether the last step has left rows unread.
        self.rests_until = -inf
        self._groups, self._wake = groups, wake
        self._news: list[Mention | Draft] = []
        self._unlisted: list[Found] = []
        self._saved: Cursors | None = None  # Those of the mentions, once they have been read.
        self._listed: Cursors | None = None
        self._has_resumed = False
        self._expiry_after, self._unchecked = MESSAGE, 0
        self._erasures = -1  # of the history, when ``lapse`` last followed it

    def keep_mentions(self) -> None:
        """Save all references from now on, and the earlier ones too."""
        self.has_mentions, self._erasures = True, -1
        self.attach()

    def list_for(self, listing: Listing | None) -> None:
        """Go on from where a listing has come."""
        self.listing, self._listed, self._unlisted = listing, None, []
        self._erasures = -1

    def attach(self) -> None:
        """Follow the topic's copies. They tell of what may be gone again before we read it."""
        super().attach()
        if self.history and self.has_mentions:
            self.history.on_retracting = self._retracting
        if self.state and self.has_mentions:
            self.state.on_merged = self._merged
        if self.listing:  # A keeper deletes by what it is told, without a last look.
            self.verify()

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
        if self._news or self._unlisted or self.is_behind:
            return True
        cursors = self.cursors()
        return (self.has_mentions and cursors != self._saved) or bool(
            self.listing and cursors != self._listed
        )

    @property
    def has_news(self) -> bool:
        """Whether something about files has been read, and the mentions lack it."""
        return bool(self._news)

    @property
    def has_unsaved(self) -> bool:
        """Whether the mentions may lack something that is stored."""
        return self._saved is None or self.has_news or self.is_behind

    @property
    def is_saved(self) -> bool:
        """Whether the latest ``step`` has saved all that was stored then."""
        return self._saved is not None and not self.is_lagging

    def has_dropped(self, position: bytes) -> bool:
        """Return whether a message is no longer stored, or is too old for any neighbour to get it."""
        if self.history is None:
            return True
        store = self.history.store
        is_gone = position < store.limits_floor(Kind.MESSAGE) or store.kind_of(position[TIME_BYTES:]) is None
        return is_gone and self.history.is_whole

    def is_read(self) -> bool:
        """Read on, and return whether we have seen all that is stored."""
        is_resumed = (self._saved if self.has_mentions else self._listed) is not None
        return is_resumed and self._read_on() and not self._is_full

    def doubts(self) -> Doubt:
        """Read on, and return why the room may name any file."""
        reasons = {
            Doubt.UNREAD: not self.is_read() or bool(self.listing and self._listed is None),
            Doubt.UNSOUND: not self.is_sound,
            Doubt.CATCHING_UP: self.is_fetching,
            Doubt.CUT_SHORT: self.is_cut_short,
        }
        if self._news or self._unlisted:
            self._wake()
        return Doubt(sum(doubt.value for doubt, holds in reasons.items() if holds))

    def has_news_of(self, name: bytes) -> bool:
        """Return whether the file with this hash or name was named or added since the last ``step``."""
        # A message that a keeper cannot read may be one that has come back.
        is_listed = any(name in one.tickets or one.kind == "sealed" for one in self._unlisted)
        return is_listed or any(name[:ID_BYTES] in one.hashes for one in self._news)

    async def has_closed_store(self, profile: Profile | None) -> bool:
        """Return whether an earlier run has left a history or a state that this join has not opened."""
        topic = self.topic
        history = history_files.file_name(topic.topic_id, topic.keys is not None)
        names = [] if self.history else [history, *history_files.other_names(history)]
        names += [] if self.state else [state_files.file_name(topic.topic_id, topic.access.name)]
        paths = [profile.path / name for name in names] if profile else []
        return bool(paths) and await to_thread.run_sync(lambda: any(map(os.path.lexists, paths)))

    def added(self, blob_hash: BlobHash) -> None:
        """Keep a file that the host is about to name, also if it was named and given up before."""
        last = {MESSAGE: 0, ENTRY: 0} | {source: one.store.last for source, one in self.copies.items()}
        if len(self._news) >= MAX_UNSAVED:
            self._news = [one for one in self._news if isinstance(one, Draft)]
            del self._news[: 1 - MAX_UNSAVED]
            self._saved = None  # What we drop here is read again.
        self._news.append(Draft(last, [blob_hash]))
        self._wake()

    async def step(self, is_held: Callable[[BlobHash], bool]) -> set[BlobHash]:
        """Read the next rows, and save the news. Return the files that it names."""
        has_mentions, listing = self.has_mentions, self.listing
        if (has_mentions and self._saved is None) or (listing and self._listed is None):
            saved = await self.mentions.run(self.mentions.cursors) if has_mentions else None
            listed = await listing.cursors() if listing else None
            if has_mentions != self.has_mentions or listing is not self.listing:
                return set()
            ours = self.cursors() if self._has_resumed else None
            self.resume(earliest([one for one in (saved, listed, ours) if one is not None]))
            self._saved, self._listed, self._has_resumed = saved, listed, True
        self.is_lagging = not self._read_on()
        line, found, after = self._unlisted, self._unlisted[:], self.cursors()
        named = await self._save_mentions(after, is_held) if has_mentions else set()
        if listing and listing is self.listing and (found or after != self._listed):
            self._listed = None  # After a failure the index may be a new one.
            await listing.note(found, after)
            del line[: len(found)]
            self._listed = after if line is self._unlisted else None
        return named

    async def _save_mentions(self, after: Cursors, is_held: Callable[[BlobHash], bool]) -> set[BlobHash]:
        mentions, line = self.mentions, self._news
        if (before := self._saved) is None or not (line or before != after):
            return set()
        news = line[:]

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

    async def expire(self, *, only_old: bool) -> None:
        """Note the messages that the history has dropped. With ``only_old``, those below its floor."""
        self._expiry_after = MESSAGE
        below = self.history.store.limits_floor(Kind.MESSAGE) if self.history and only_old else None
        while await self._expire_some(below):
            pass

    async def lapse(self, *, is_due: bool) -> bool:
        """End the references of the messages that a group's period has erased; return False if idle."""
        history = self.history
        if not (history and (expiring := history.expiring) and expiring.erased_ms > 0):
            return False
        erasures, below = expiring.erasures, position_at(expiring.erased_ms)
        if erasures == self._erasures and not is_due:
            return False
        if self.has_work or not history.is_whole:  # What is saved later would name the files again.
            self._erasures = -1
            return False

        def is_erased(anchor: bytes) -> bool:
            return anchor[:1] == MESSAGE and history.store.kind_of(anchor[1:]) is None and history.is_whole

        mentions, after = self.mentions, MESSAGE
        while self.has_mentions and (
            anchors := await mentions.run(mentions.anchors_before, after, below, STEP_ROWS)
        ):
            after = anchors[-1]
            await mentions.run(mentions.lapse, list(filter(is_erased, anchors)))
        if self.listing:
            await self.listing.lapse(below, is_erased)
        self._erasures = erasures
        return True

    async def revertible(self) -> set[BlobHash]:
        """Return the files of the values that ``group.revert`` can write back."""
        hashes: set[BlobHash] = set()
        after: int | None = 0
        while self.state and after is not None and self.topic.access.name != "keeper":
            page, after = self.state.replaced(b"", after, STEP_ROWS)
            hashes.update(one for kept in page for one in _hashes_in(kept.entry.value))
            await anyio.lowlevel.checkpoint()
        return hashes

    async def _expire_some(self, below: bytes | None = None) -> bool:
        """Return whether more messages follow."""
        rows = await self.mentions.run(self.mentions.messages, self._expiry_after, below, STEP_ROWS)
        self._expiry_after = rows[-1][0] if len(rows) == STEP_ROWS else MESSAGE
        if self.history is None:
            return False
        store = self.history.store
        # A message that is missing but would be fetched again was lost, and has not expired.
        gone = [
            anchor
            for anchor, position in rows
            if store.kind_of(anchor[1:]) is None
            and (position < store.limits_floor(Kind.MESSAGE) or not store.is_new(Kind.MESSAGE, position))
        ]
        if gone and self.is_sound:
            await self.mentions.run(self.mentions.expire, gone)
        return len(rows) == STEP_ROWS

    @property
    def _is_full(self) -> bool:
        return max(len(self._news), len(self._unlisted)) >= MAX_UNSAVED

    def _read_on(self) -> bool:
        if self._is_full:
            return False
        found = self.read()
        self._news += map(self._mention, found) if self.has_mentions else ()
        if self.listing:
            self._unlisted += (one._replace(payload=b"") for one in found if one.is_listed)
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
