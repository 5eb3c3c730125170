"""Builds a history's index behind its entries, and says whether a query may rely on it."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import TYPE_CHECKING, cast

import anyio

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.node.storage.database import Values
from kukuri_sidecar.rooms.history.ledger import RULED, Ledger
from kukuri_sidecar.rooms.history.opening import Found, content_of, id_of
from kukuri_sidecar.rooms.history.queries import index_tables
from kukuri_sidecar.rooms.history.queries.fold_tables import Link
from kukuri_sidecar.rooms.history.queries.index_keys import Keys, id_column
from kukuri_sidecar.rooms.history.queries.index_tables import State
from kukuri_sidecar.rooms.history.turns import LARGE_BATCH_ROWS, SMALL_BATCH_ROWS
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.reconcile import Kind

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.history.topic_history import TopicHistory

STEP_ROWS = 256
LAG_ROWS = 256  # Fewer new rows wait for the next query, so that a message costs no writes of its own.
RETRY_S = 60.0  # After a failed write, the disk's room is left to the messages for this long.


def keep_index(history: TopicHistory, *, is_timeline: bool) -> Index:
    """Give a history an index from now on, even if the host has named no fields."""
    index = history.index = cast("Index | None", history.index) or Index(history, (), is_kept=True)
    index.keep(is_timeline=is_timeline)
    return index


class Index:
    """Call ``committed`` after each commit. Unless it ``is_kept``, it deletes what the file has."""

    def __init__(self, history: TopicHistory, fields: tuple[str, ...], *, is_kept: bool) -> None:
        self.fields, self.is_kept = fields, is_kept
        self._history, self._store, self._context = history, history.store, history.topic.context
        self.is_timeline = is_kept and "folds_links" in index_tables.parts(self._store.query)
        self._parts = index_tables.definitions(len(fields), self.is_timeline)
        # The rows that are read but not written, the file's state before them, and that after them.
        self._rows: list[Values] = []
        self._links: list[Link] = []
        self._base: State | None = None
        self._next = State(b"", 0)
        self._awaited = 0  # A query waits for the entries up to this arrival number.
        self._is_writing = history.index is not None and history.store.has_chores
        self._is_settled = history.index is None  # False while a commit may drop the tables under a reader.
        self._retry_at = -inf
        self._is_building = False  # Whether it has begun with a long history, and has not caught up since.
        self._changes: list[Callable[[Ledger], None]] = []  # Our write, until the storage thread takes it.
        self.wake()

    @property
    def is_working(self) -> bool:
        """Whether it is worth waiting for the index."""
        history = self._history
        can_write = history.is_whole and self._store.is_writable and anyio.current_time() >= self._retry_at
        return can_write and history.index is self and not history.is_closed and bool(self._keys(b""))

    @property
    def is_awaited(self) -> bool:
        """Whether a query has asked for entries that are not read yet."""
        return self._next.until < self._awaited

    def keep(self, *, is_timeline: bool) -> None:
        """Keep the index, and rebuild it in its larger form if the timeline needs that."""
        self.is_kept = True
        if is_timeline and not self.is_timeline:
            self.is_timeline, self._parts = True, index_tables.definitions(len(self.fields), True)
            self.wake()

    def covering(self, arrival: int) -> Keys | None:
        """Return the keys if the index has all entries up to ``arrival``; otherwise have it catch up."""
        if self._history.is_sweeping and not self.is_working:
            return None  # It counts by an earlier ruling until the disk recovers.
        until, keys = self.reach(arrival)
        return keys if until >= arrival else None

    def reach(self, wanted: int) -> tuple[int, Keys | None]:
        """Return up to which arrival number the index has all entries. Have it go on to ``wanted``."""
        opened = self._open() if self._is_settled else None
        until, keys = (self._unlocked(opened[0]).until, opened[1]) if opened else (-1, None)
        if until < wanted:
            self._awaited = max(self._awaited, wanted)
            self.wake()
        return until, keys

    def committed(self) -> None:
        """Go on after our own write, or once enough is new."""
        if self._is_writing and not self._store.is_writable:
            self._retry_at = anyio.current_time() + RETRY_S
        if self._is_writing and not self._changes:
            self._history.turn.give_back(self)
            if self._is_building and not self._is_due:
                # The connection keeps the build's statements, and all rooms may be built in a row.
                self._is_building = False
                self._store.database.writer.submit(self._store.database.file.close)
        if self._is_writing or self._is_due:
            self._is_writing = self._is_writing and self._store.has_chores
            self.wake()

    @property
    def _is_due(self) -> bool:
        lag = LARGE_BATCH_ROWS if self._history.exchange.expected else LAG_ROWS
        return self.is_awaited or self._store.last - self._next.until >= lag

    def wake(self) -> None:
        """Take a step soon."""
        if not self._is_writing:
            self._context.timer_queue.set(self, anyio.current_time(), self._step)

    def _keys(self, salt: bytes) -> Keys | None:
        try:
            key = self._history.topic.access.tag(b"\0index" + salt)
        except SidecarError:  # The group's first secret has not come yet.
            return None
        return Keys(key, self.fields, self._history.ours, self.is_timeline)

    def _open(self) -> tuple[State, Keys] | None:
        store = self._store
        state = store.at_once(lambda: index_tables.read_state(store.query, len(self._parts)))
        keys = self._keys(state.salt) if state else None
        if not (state and keys) or state.seal not in (keys.seal, index_tables.marked(keys.seal)):
            return None
        return (state, keys) if state.secrets <= self._history.topic.access.secret_count else None

    def _unlocked(self, state: State) -> State:
        """Go back to the first locked entry if a secret has come since."""
        secrets = self._history.topic.access.secret_count
        if secrets == state.secrets:
            return state
        until = min(state.until, state.locked - 1) if state.locked else state.until
        return state._replace(until=until, secrets=secrets, locked=0)

    def _step(self, _: float) -> None:
        if not self._is_writing and not (self.is_working and self._advance()):
            self._rows, self._links, self._base = [], [], None
            self._history.turn.give_back(self)

    def _advance(self) -> bool:
        """Return whether we have a batch, or wait for our turn to gather one."""
        if (opened := self._open()) is None:
            if self._store.is_readable:
                self._start_anew()
            return False
        base, keys = opened
        self._is_settled = True
        turn = self._history.turn
        batch_rows = turn.batch_rows(self)
        if not batch_rows or base != self._base or self._unlocked(self._next) != self._next:
            self._rows, self._links, self._base, self._next = [], [], base, self._unlocked(base)
        if not (self._rows or self._is_due):
            return False
        if batch_rows is None:
            batch_rows = turn.ask(self, self._lacking_rows())
        if not batch_rows:
            return True
        self._read(keys, min(STEP_ROWS, batch_rows - len(self._rows)))
        if not self._store.is_readable:
            return False
        if len(self._rows) < batch_rows and self._next.until < self._store.last:
            self.wake()
        else:
            rows, state, part_count = self._rows, self._next, len(self._parts)
            links = self._links if self.is_timeline else None

            def add(ledger: Ledger) -> None:
                if index_tables.read_state(ledger.query, part_count) == base:
                    index_tables.add(ledger.sql, rows, links, state, ledger.totals.last)

            self._is_building |= not base.added and batch_rows == LARGE_BATCH_ROWS
            self._write(add)
        return True

    def _lacking_rows(self) -> int:
        """Count up to a large batch, and estimate beyond. Arrival numbers leap, so they give only a bound."""
        store, until = self._store, self._next.until
        if store.last - until <= SMALL_BATCH_ROWS:
            return store.last - until
        read = "SELECT count(*) FROM (SELECT 1 FROM entries WHERE arrival > ? LIMIT ?)"
        rows = len(store.unsaved) + sum(int(one) for (one,) in store.query(read, (until, LARGE_BATCH_ROWS)))
        return rows if rows < LARGE_BATCH_ROWS else max(rows, len(store) - self._next.added)

    def _read(self, keys: Keys, limit: int) -> None:
        store, access, state = self._store, self._history.topic.access, self._next
        rows, locked = store.arrived(state.until, store.last, limit), state.locked
        for row in rows:
            if (envelope := parse_envelope(row.content)) is None:
                continue
            content = content_of(access, envelope)
            if content is None and access.is_locked(envelope):
                locked = min(locked or row.arrival, row.arrival)
            name = id_of(access, row)
            columns = keys.blank()
            if content and row.kind == Kind.MESSAGE:
                columns = keys.row(envelope, content)
                if keys.is_timeline and (link := keys.link(access, Found(row, envelope, content))):
                    self._links.append(link)
            elif (
                keys.is_timeline and row.flags & RULED and (hidden := Found.of(access, row, with_hidden=True))
            ):
                # A repair may have replaced the index that would have told cursors of the lost reaction.
                self._links += [link._replace(writer=None)] if (link := keys.link(access, hidden)) else []
            self._rows.append((row.arrival, id_column(name or b"", state.added), *columns))
        until = rows[-1].arrival if rows else store.last
        self._next = state._replace(until=until, added=state.added + len(rows), locked=locked)

    def _start_anew(self) -> None:
        salt, file = self._context.rng.getrandbits(128).to_bytes(16), self._store.database.file
        if not (self.is_kept or index_tables.parts(self._store.query)):
            self._history.index = None
        elif keys := self._keys(salt):
            statements = self._parts if self.is_kept else None
            seal = index_tables.marked(keys.seal) if self._history.hidden else keys.seal

            def renew(ledger: Ledger) -> None:
                if names := index_tables.parts(ledger.query):
                    file.erased()
                if index_tables.clear(ledger.sql, names) and statements:
                    index_tables.create(ledger.sql, statements, State(salt, seal))

            self._is_settled = False
            self._write(renew)

    def _write(self, change: Callable[[Ledger], None]) -> None:
        """Try a change only once, as the messages in the same commit would fail with it again."""
        changes = self._changes = [change]
        self._rows, self._links, self._base, self._is_writing = [], [], None, True
        self._store.add_chore(lambda ledger, _: changes.pop()(ledger) if changes else None)
        self._history.save()
