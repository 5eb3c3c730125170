"""Connects one topic's state to the host, to the exchange with neighbours, and to timers."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Container, Sequence
from functools import partial
from itertools import islice, takewhile
from math import inf
from typing import NamedTuple

import anyio
from msgspec import UNSET

from kukuri_sidecar.common_types import hex_or_none
from kukuri_sidecar.errors import LimitReached, SidecarError, StorageError, UnknownTopic
from kukuri_sidecar.events import Event, StateChange, StateChangedEvent, StateSyncedEvent, TopicSyncedEvent
from kukuri_sidecar.node.disk import Disk
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.history.exchange import HistoryMessage, Synced
from kukuri_sidecar.proto.history.state_exchange import BEAT_S, StateExchange, is_push
from kukuri_sidecar.rooms.replication.catch_up import CatchUp
from kukuri_sidecar.rooms.replication.local_copy import BACKLOG_BYTES, POLL_S, LocalCopy
from kukuri_sidecar.rooms.replication.saver import Saver
from kukuri_sidecar.rooms.replication.stream import HistorySender
from kukuri_sidecar.rooms.replication.two_cores import all_pass
from kukuri_sidecar.rooms.replication.unsent import OwnRows
from kukuri_sidecar.rooms.shared_state import files, host_calls
from kukuri_sidecar.rooms.shared_state.files import MAX_WAITING_BYTES, STATE_STREAM
from kukuri_sidecar.rooms.shared_state.first_catch_up import FirstCatchUp
from kukuri_sidecar.rooms.shared_state.gone import Gone
from kukuri_sidecar.rooms.shared_state.host_calls import Changes, HostCall, Written
from kukuri_sidecar.rooms.shared_state.merge import Batch, Merged, Opened
from kukuri_sidecar.rooms.shared_state.store import ENTRY_BYTES, Entry, Replaced, StateStore
from kukuri_sidecar.rooms.shared_state.unlocking import Unlocking
from kukuri_sidecar.wire.capabilities import Capability
from kukuri_sidecar.wire.history import HistoryPage, HistoryRequest
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.reconcile import encode_reconcile
from kukuri_sidecar.wire.state import fault_of

# Others' writes may fill this much of the limit, as members that are apart each write up to the limit.
SLACK = 9 / 8
GROUP_WRITES = 64  # One transaction takes at most this many of our writes.
EVENT_BYTES = 128 << 10  # An event ends with the write that reaches this size.
MAX_WRITERS = 64  # Ours: each commit saves them, and a host may supply another key at every start.
EXPIRY_S, RETRY_S = 3_600.0, 1.0  # Kept values are looked at this often, as the clock can jump.


class _Page(NamedTuple):
    """Verified writes of a neighbour."""

    peer: EndpointId
    is_push: bool
    writes: list[Opened]


class Replica(LocalCopy):
    """One topic's shared state. It makes one commit at a time, and the next takes all that has gathered."""

    SETTING = "state"
    store: StateStore
    exchange: StateExchange

    def __init__(
        self,
        topic: Topic,
        store: StateStore,
        saver: Saver | None,
        sender: HistorySender,
        disk: Disk,
        backlogged: set[TopicId],
    ) -> None:
        super().__init__(topic, store, saver, sender, disk)
        self.limit_bytes = 0
        self.waiting_bytes = 0
        self.on_merged: Callable[[list[Merged]], None] | None = None
        self.on_hidden: Callable[[], None] | None = None  # Our person has written keys that no host sees.
        self.catch_up = CatchUp(topic.topic_id.hex(), self._report, self._caught_up)
        self.exchange = StateExchange(topic.access, store, topic.context.rng, self._lines, all_pass=all_pass)
        own_id = topic.context.secret.endpoint_id
        store.writers = store.writers or (bytes(own_id),)  # Versions up to 0.8.0 have noted none.
        self.exchange.own_devices = (own_id, *store.writers)
        self._begin_proofs(STATE_STREAM)
        if store.is_partial is None:  # The disk has failed, and a newcomer's file would have the mark.
            store.is_partial = topic.is_newcomer
        self.first_catch_up = FirstCatchUp(
            topic, self.exchange, sender.links.get, self._save_whole, self.wake, is_partial=store.is_partial
        )
        self._backlogged = backlogged
        self._calls: deque[HostCall] = deque()  # They stay here until they have ended.
        self._pages: list[_Page] = []
        self._pages_bytes = 0
        self._forgotten: list[int] | None = None  # Set if the next commit is to tidy up.
        self._has_written = False  # in this iteration of the event loop
        self._began_at = self._commit_at = -inf
        # The least growth for which a neighbour's write was refused, by whether its author has gone.
        self._refused_bytes: dict[bool, int] = {}
        store.hide(topic.access.hidden)
        self._unlocking = Unlocking(topic, store, self._unlocked)
        if not store.was_indexed:
            self._unlocking.start()

    @property
    def is_full(self) -> bool:
        """Whether we lack writes of our neighbours because of ``max_bytes``."""
        return bool(self._refused_bytes)

    @property
    def used_bytes(self) -> int:
        """What counts against the limit."""
        return self.store.size_bytes - min(self._gone_bytes, self._allowance_bytes)

    @property
    def is_whole(self) -> bool:
        """Whether reads find all that is stored."""
        return super().is_whole and not (self.saver and self.saver.has_unread)

    @property
    def takes_pages(self) -> bool:
        """Whether the disk keeps up."""
        return self._pages_bytes < BACKLOG_BYTES

    @property
    def owner(self) -> bytes:
        """Whose own keys this node writes."""
        own_id = self._context.secret.endpoint_id
        return self.topic.access.person_of(own_id) or own_id

    @property
    def is_caught_up(self) -> bool:
        """Whether we have a neighbour, and all that it has."""
        return bool(self.exchange.partners and self.catch_up.synced)

    @property
    def is_pushing(self) -> bool:
        """Whether a write is still on its way to a neighbour."""
        links = self._sender.links
        return bool(self._calls and self.exchange.partners) or any(
            one.contents or ((link := links.get(peer)) and link.awaits_ack(STATE_STREAM))
            for peer, one in self.exchange.outboxes.items()
        )

    @property
    def is_writing(self) -> bool:
        """Whether a write of the host waits for its commit."""
        return any(not fault_of(key) for call in self._calls for key in call.changes)

    def own_rows(self, after: int, limit: int) -> OwnRows:
        """Look for our values and deletions."""
        return self.store.written_by(self.exchange.own_devices, after, limit)

    def save_sent(self, arrival: int, holders: bytes) -> None:
        """Have the number committed."""
        self.store.sent = arrival, holders
        self.forget(())

    def rows_by(self, authors: Container[bytes], after: int, limit: int) -> OwnRows:
        """Look for their values and deletions."""
        return self.store.written_by(authors, after, limit)

    def save_orphans(self, saved: bytes) -> None:
        """Have it committed."""
        self.store.orphans = saved
        self.forget(())

    def hidden(self, owner: bytes, key: bytes) -> bytes | None:
        """Return the value of a key that no host sees."""
        return self.store.hidden(owner, key)

    def limit(self, max_bytes: int) -> None:
        """Change the limit. A lower one deletes nothing."""
        self.limit_bytes = max_bytes
        self._book_tidying(0.0)
        self._use_room()

    async def settle(self) -> None:
        """Wait for the host's calls and the neighbours' writes that there are now."""
        for _ in range(len(self._calls) + 2):
            self._commit()
            if not (self._calls or self.store.database.is_committing):
                break
            await self.store.settle()

    async def close(self) -> None:
        """Also fail the calls that wait."""
        self._unlocking.close()
        self.first_catch_up.close()
        await super().close()
        while self._calls:
            self._end(UnknownTopic("this topic is not joined"))

    # --- for the host --------------------------------------------------------------------------------------

    def entries(
        self, low: bytes, high: bytes, limit: int, *, reverse: bool, with_hidden: bool = False
    ) -> tuple[list[Entry], bool]:
        """Return entries of a range of keys, and whether more follow. Raises StorageError."""
        # A commit between the reads of a key and of its value would look like damage.
        page = self.store.at_once(
            partial(self.store.entries, low, high, limit, reverse=reverse, with_hidden=with_hidden)
        )
        if not self.is_whole:
            raise self._failure("read")
        return page

    def has_write_of(self, key: bytes) -> bool:
        """Return whether a write or a deletion of the key has arrived."""
        return self.store.has_write_of(key)

    def write(self, changes: Changes) -> HostCall:
        """Commit and push a write, after the calls that wait. Raises why it cannot even wait."""
        self.topic.access.require_writer()
        host_calls.check(self.topic, self.owner, changes)
        return self.enqueue(HostCall(changes))

    def read(self, read: Callable[[], None]) -> HostCall | None:
        """Run ``read`` after the host's earlier calls and events; return None if it has run already."""

        def try_now() -> bool:
            if is_current := not self.store.shows_untold():
                read()
            return is_current

        return None if not self._calls and self.store.at_once(try_now) else self.enqueue(HostCall({}, read))

    def enqueue(self, call: HostCall) -> HostCall:
        """Put a call in line. The first of a burst is committed at once, and the rest together."""
        if self.is_closed:
            raise UnknownTopic("this topic is being left")
        if call.changes:
            self.topic.require_writable()
        if self.waiting_bytes + call.size_bytes > MAX_WAITING_BYTES:
            reason = "too many writes wait for the disk: await each one"
            raise LimitReached(reason, limit="state_waiting_bytes", max=MAX_WAITING_BYTES, retry_at_ms=None)
        self.waiting_bytes += call.size_bytes
        self._calls.append(call)
        self._note_backlog()
        if not self._has_written and anyio.current_time() >= self._commit_at:
            self._commit()
        return call

    # --- commits -------------------------------------------------------------------------------------------

    def _commit(self) -> None:
        """Hand what has gathered to the storage thread, unless a commit is under way."""
        if self.store.database.is_committing or self.is_closed:
            return
        self._began_at = anyio.current_time()
        self._run_reads()
        own = self._seal_writes()
        pages, forgotten = self._pages, self._forgotten
        if not (own or pages or forgotten is not None):
            return
        if own and (own_id := self._context.secret.endpoint_id) not in self.store.writers:
            self.store.writers = (*self.store.writers, bytes(own_id))[-MAX_WRITERS:]
        self._pages, self._pages_bytes, self._forgotten = [], 0, None
        theirs = (Batch(page.writes, SLACK * self.limit_bytes, page.peer) for page in pages)
        done = partial(self._committed, own, pages, gone := self._gone(), forgotten is not None)
        if self.is_whole:
            self.store.merge([Batch(own, self.limit_bytes), *theirs], done, gone, forgotten or ())
        else:
            done(None)

    def _save_whole(self) -> None:
        """A read in line may call this, so the commit is left to the next poll."""
        self.store.is_partial, self._forgotten = False, self._forgotten or []
        self.catch_up.report_again()
        self.wake()

    def _run_reads(self) -> None:
        """Also refuse the writes that a ruling has overtaken while they waited."""
        while self._calls and not self._is_due(call := self._calls[0]):
            read, call.read = call.read, None
            try:
                if read:
                    read()
            except SidecarError as error:
                self._end(error.to_keep())
            else:
                if refusal := host_calls.refusal(self.topic, call.changes):
                    self._end(refusal)
                elif not call.changes:
                    self._end(Written(self.store.version, 0, None))

    def _is_due(self, call: HostCall) -> bool:
        return call.read is None and not host_calls.refusal(self.topic, call.changes)

    def _seal_writes(self) -> list[Opened]:
        calls = list(takewhile(self._is_due, islice(self._calls, GROUP_WRITES)))
        if not calls:
            return []
        if self.topic.access.awaits_disk():
            self._context.timer_queue.set(self, anyio.current_time() + POLL_S, self._poll)
            return []
        try:
            self.topic.access.require_writer()
            return host_calls.seal(self.topic, self.owner, self.store, calls)
        except SidecarError as error:
            for _ in calls:
                self._end(error.to_keep())
            self.wake()
            return []

    def _committed(
        self,
        own: list[Opened],
        pages: list[_Page],
        gone: Gone,
        has_tidied: bool,
        results: list[list[Merged]] | None,
    ) -> None:
        self.store.is_merging = any(not page.is_push for page in self._pages)
        self._has_written = bool(own)
        if 1 < len(self._calls) < GROUP_WRITES and self.saver:
            self._commit_at = self._began_at + BEAT_S
        if len(own) > 1 and self.saver:
            self.exchange.beat()
        if results is None or not self.store.totals.is_partial:
            self.first_catch_up.saved()
        if has_tidied:
            self._book_next_tidying(has_failed=results is None)
        if results is None:
            for _ in own:
                self._end(self._failure("write"))
            if pages:
                self.exchange.on_unsaved(anyio.current_time())
            return self.wake()
        if any(one.outcome == "taken" for merged in results for one in merged):
            self.exchange.on_saved(anyio.current_time())
            self.first_catch_up.on_keys()
        self._tell_changes(results[0])
        for write, result in zip(own, results[0], strict=True):
            if result.outcome == "full":
                self._end(self._full(result.growth_bytes))
            else:
                self._end(Written(self.store.version, result.write.envelope.ts_ms, self._calls[0].note))
                self.exchange.push(write.content, anyio.current_time())
        for page, merged in zip(pages, results[1:], strict=True):
            self._took(page, merged, gone)
            self._tell_changes(merged)
        self.changed()
        return self._use_room()

    def _end(self, outcome: Written | SidecarError) -> None:
        """End the first call."""
        call = self._calls.popleft()
        self.waiting_bytes -= call.size_bytes
        self._note_backlog()
        call.end(outcome)

    def _note_backlog(self) -> None:
        if self.waiting_bytes >= files.BACKLOG_BYTES or len(self._calls) >= files.BACKLOG_CALLS:
            self._backlogged.add(self.topic.topic_id)
        else:
            self._backlogged.discard(self.topic.topic_id)

    def _full(self, growth_bytes: int) -> LimitReached:
        higher = "join again with a higher `state.max_bytes`"
        if self.store.has_values_of(self.used_bytes + growth_bytes - self.limit_bytes):
            text = f"the state is full: delete entries, or {higher}"
        else:
            text = (
                f"the state has no room for this, as each key takes some even after it is deleted: {higher}"
            )
        return LimitReached(text, limit="state_bytes", max=self.limit_bytes, retry_at_ms=None)

    def _failure(self, operation: str) -> StorageError:
        database = self.store.database
        cause = database.trouble if database.trouble and not database.damage else "its file is being repaired"
        return StorageError(f"cannot {operation} the state, as {cause}", operation=operation)

    # --- neighbours ----------------------------------------------------------------------------------------

    def on_offer(self, peer: EndpointId, offer: Capability) -> None:
        """Handle a neighbour's word that it keeps the state."""
        if Capability.STATE in offer:
            self.exchange.on_offer(peer, now := anyio.current_time())
            self.first_catch_up.on_offer(peer, offer, now)
            self.wake()

    def receive(self, peer: EndpointId, message: HistoryMessage) -> None:
        """Handle a neighbour's frame. Raises DecodeError if it is false."""
        self._sent_at = now = anyio.current_time()
        self.wake()
        if news := self.exchange.receive(peer, message, now):
            writes = [Opened.of(self.topic.access, one.content, one.write) for one in news]
            self._pages.append(_Page(peer, is_push(message), writes))
            self._pages_bytes += sum(len(one.content) for one in news)
            self.store.is_merging |= not is_push(message)
            if now >= self._commit_at or not is_push(message):
                self._commit()

    def _took(self, page: _Page, results: list[Merged], gone: Gone) -> None:
        now, exchange, peer = anyio.current_time(), self.exchange, page.peer
        hidden = (one.write.envelope.person for one in results if one.outcome == "taken" and not one.changes)
        if self.on_hidden and any(person in self.topic.access.own_persons for person in hidden):
            self.on_hidden()
        taken = [
            write.content for write, one in zip(page.writes, results, strict=True) if one.outcome == "taken"
        ]
        if page.is_push:
            for content in taken:
                exchange.push(content, now, but=peer)
        elif taken:
            exchange.on_news(peer, sum(map(len, taken)), now)
            self.catch_up.fetched(len(taken), exchange.expected, now)
        for one in results:
            has_gone = one.write.envelope.author in gone.authors
            if one.outcome == "full":
                least = self._refused_bytes.get(has_gone, one.growth_bytes)
                self._refused_bytes[has_gone] = min(least, one.growth_bytes)
            elif one.outcome == "taken" and has_gone:
                self._took_late(one, peer, is_first_fetch=gone.is_first_fetch)
            elif one.outcome == "early" and not self.is_full:
                exchange.retry(peer, now)

    def _recovered(self, *, has_imported: bool) -> None:
        if has_imported:
            self._have_host_list_again()
            self._unlocking.start()
        # A full disk looks sound between two commits, so starting anew would fetch the same every second.
        if has_imported or anyio.current_time() >= self.exchange.put_off_until:
            super()._recovered(has_imported=has_imported)
        else:
            self.wake()

    def _unlocked(self, has_news: bool) -> None:
        if has_news:
            self._have_host_list_again()
        self.changed()
        self.wake()

    def follow_hiding(self) -> None:
        """Leave out the personal keys of those who are hidden or refused now, and show all others."""
        if self.topic.access.name != "keeper" and self.store.hide(self.topic.access.hidden):
            self._have_host_list_again()  # An event for each key could overflow a subscription.
            self.changed()  # A mirror now looks for what it has skipped.

    def _have_host_list_again(self) -> None:
        self.store.version += 1  # The jump shows that the event lacks changes.
        self._tell([])

    # --- devices that have gone from a group ---------------------------------------------------------------

    def replaced(self, whose: bytes, after: int, limit: int) -> tuple[list[Replaced], int | None]:
        """Return a page of what a device or person, or anybody, has replaced late. Raises StorageError."""
        page = self.store.replaced(whose, after, limit)
        if not self.is_whole:
            raise self._failure("read")
        return page

    def forget(self, numbers: Sequence[int]) -> None:
        """Have kept values deleted, and the totals brought up to date."""
        self._forgotten = [*(self._forgotten or ()), *numbers]
        self._commit()

    def access_changed(self) -> None:
        """Count again, and ask for what was refused, as its author may have gone or come back."""
        self._book_tidying(0.0)
        if self.first_catch_up.stage == "partial":
            self.wake()
        if self.is_full:
            self._fetch_refused()
            self.wake()

    @property
    def _allowance_bytes(self) -> int:
        return int(SLACK * self.limit_bytes)

    @property
    def _gone_bytes(self) -> int:
        return self.store.totals.gone.size_bytes if self.store.totals.gone else 0

    def _gone(self) -> Gone:
        is_first = self.topic.is_newcomer and not self.catch_up.has_ended
        return Gone(self.topic.access.gone(), self._allowance_bytes, self._context.wall_ms(), is_first)

    def _took_late(self, one: Merged, peer: EndpointId, *, is_first_fetch: bool) -> None:
        if self.topic.on_taken and (one.kept or one.unkept or not is_first_fetch):
            self.topic.on_taken(
                one.write.envelope, peer, {"writes": 1, "kept": one.kept, "unkept": one.unkept}
            )
        if one.kept:
            self._book_tidying(0.0)

    def _book_tidying(self, wait_s: float) -> None:
        if self.topic.access.has_persons and not self.is_closed:
            self._context.timer_queue.set(self.store, anyio.current_time() + wait_s, self._tidy)

    def _tidy(self, _: float) -> None:
        counted = self.store.totals.gone
        is_clean = counted and not (counted.size_bytes or any(counted.kept_bytes))
        if is_clean and not (self.topic.access.gone() or self.store.database.is_committing):
            return
        now_ms = self._context.wall_ms()
        self.forget([number for number, at in self.store.expiring(GROUP_WRITES) if at <= now_ms])

    def _book_next_tidying(self, *, has_failed: bool) -> None:
        now_ms = self._context.wall_ms()
        if has_failed:
            self._book_tidying(RETRY_S)
        elif first := self.store.expiring(1):
            self._book_tidying(min(EXPIRY_S, max(POLL_S, (first[0][1] - now_ms) / 1000)))

    # --- events and timers ---------------------------------------------------------------------------------

    def _tell_changes(self, results: list[Merged]) -> None:
        if self.on_merged:
            self.on_merged(results)
        entries: list[StateChange] = []
        size = 0
        for one in results:
            author, stamp = one.write.envelope.author.hex(), one.write.envelope.ts_ms
            person = hex_or_none(one.write.envelope.person)
            for key, value in one.changes:
                if self.store.hides(key):
                    continue
                entries.append(StateChange(key.decode(), value, author, stamp, person))
                size += 2 * len(key) + len(value or b"") + ENTRY_BYTES
            if entries and (size >= EVENT_BYTES or one is results[-1]):
                self._tell(entries)
                entries, size = [], 0

    def _tell(self, entries: list[StateChange]) -> None:
        self.store.version += 1
        self._context.emit(StateChangedEvent(self.topic.topic_id.hex(), self.store.version, entries))

    def _use_room(self) -> None:
        if any(
            (self._gone_bytes if has_gone else self.used_bytes) + size <= SLACK * self.limit_bytes
            for has_gone, size in self._refused_bytes.items()
        ):
            self._fetch_refused()
        self.wake()

    def _fetch_refused(self) -> None:
        self._refused_bytes, self.catch_up.synced = {}, None
        self.exchange.fetch_again(anyio.current_time())

    def _report(self, event: Event) -> None:
        """Pass on the end of catching up under the state's name, and leave out its progress."""
        if isinstance(event, TopicSyncedEvent):
            self._tell_synced(complete=event.complete)

    def _tell_synced(self, *, complete: bool) -> None:
        is_partial = self.first_catch_up.announce() or UNSET
        self._context.emit(StateSyncedEvent(self.topic.topic_id.hex(), complete, self.is_full, is_partial))

    def _poll(self, now: float) -> None:
        self._has_written = False
        exchange, is_whole = self.exchange, self.is_whole
        may_fetch = is_whole and not self.store.database.trouble
        for peer, message in exchange.poll(
            now, self._context.wall_ms(), may_fetch=may_fetch, may_serve=is_whole
        ):
            self._sent_at = now
            if message is None:
                self._sender.offer(peer, self.topic.topic_id, self.first_catch_up.offer_to(peer))
            elif self.is_whole and not isinstance(message, HistoryRequest | HistoryPage):
                self._sender.send(peer, encode_reconcile(message), STATE_STREAM)
        self.first_catch_up.update(now)
        synced = exchange.synced(now) if may_fetch or not exchange.partners else Synced(False, False)
        self.catch_up.update(
            synced and Synced(synced.complete and not self.is_full, self.is_full),
            is_alone=not exchange.partners,
        )
        if self.first_catch_up.owes_end:
            self._tell_synced(complete=bool(self.catch_up.synced and self.catch_up.synced.complete))
        due_at = min(exchange.deadline(now), self.first_catch_up.deadline(now))
        due_at = due_at if due_at > now else now + self._pause_s(now)
        is_early = now < self._commit_at
        self._context.timer_queue.set(self, min(due_at, self._commit_at) if is_early else due_at, self._poll)
        if not is_early:
            self._commit()
