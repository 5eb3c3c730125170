"""Erases what refused authors have written, and has it fetched again after an undo.

An author is in one of three states, which the history's file notes:

    TAKEN     no note
    ERASING   some of his rows may be left
    DECLINED  we lack entries of his

A refusal leads to ERASING if he has rows, and otherwise to DECLINED with the first entry that we meet. The
end of an erasure leads to DECLINED, and from there an undo to TAKEN.

Invariants:

1. ERASING is saved no later than the first deletion, or anything that was read without his posts. An erasure
   that has begun is finished, also after a kill or an undo, and meanwhile nothing of his is stored.
2. Each of the two steps out of a state clears the tombstones and floors in the same commit.
3. No row of ours is deleted. One that is found shows that the id was ours, which ends its refusal.
4. At most one batch waits for the disk.
"""

from __future__ import annotations

from functools import partial
from typing import cast

import anyio

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.peers.authors import MAX_REFUSED, Authors
from kukuri_sidecar.node.storage.database import in_bulk
from kukuri_sidecar.node.topics.delivery import Delivery
from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.rooms.history.files import DECLINED
from kukuri_sidecar.rooms.history.ledger import OF_NUMBERS, Ledger
from kukuri_sidecar.rooms.history.public.ledger import OWN_FLAGS, PublicLedger
from kukuri_sidecar.rooms.history.public.store import PublicStore
from kukuri_sidecar.rooms.history.retention import Retention
from kukuri_sidecar.rooms.history.steps import Background, Steps
from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.history import TIME_BYTES
from kukuri_sidecar.wire.reconcile import Kind

STEP_ROWS = 256  # Ours: a step then takes about 5 ms.
POLL_S = 0.005
HOST_PATIENCE_S = 5.0  # Ours: a host that reads nothing for so long gets `lagged`, and the erasure goes on.
_ERASING = b"e"  # The value of the note. That of DECLINED is empty.
_ALL = 1 << 62  # The refusals bound the number of notes.
_WITH_ROWS = """SELECT column1 FROM (VALUES {}) WHERE EXISTS
    (SELECT 1 FROM sources WHERE source BETWEEN column1 AND column2 AND count)"""


class Refusals:
    """A part of a public history. Call ``follow`` before a message is read under changed rules."""

    def __init__(self, history: TopicHistory, authors: Authors) -> None:
        self._history, self._store, self._authors = history, cast("PublicStore", history.store), authors
        self._work = Background(history)
        self._checked: frozenset[bytes] = frozenset()  # The refused authors whose rows we have looked for.
        self._imports = -1  # Those of the saver when we last read the notes.
        self._has_erased = self._is_host_stuck = False
        # Delivery believes that the host has heard the messages of these.
        self.readmitted = BoundedMap[bytes, None](2 * MAX_REFUSED)

    @property
    def erased(self) -> frozenset[bytes]:
        """The refused authors of whom the history may have held something, and holds nothing now."""
        store = self._store
        return store.rules.refused.intersection(store.declined).difference(store.erasing)

    def follow(self) -> None:
        """Take the authors who are refused now."""
        self._look()
        self._work.start(self._run())

    async def finish(self) -> None:
        """Wait until the history has followed, and its deletions are on the disk. Raises StorageError."""
        history = self._history
        await self._work.finish()
        if self._has_erased:
            await history.flush()
        is_unfinished = self._store.erasing or (self._has_erased and self._store.database.trouble)
        if is_unfinished and not history.is_closed:
            cause = self._store.database.trouble or "the history's file is being repaired"
            raise StorageError(
                f"the change is saved, but the posts are erased only later, as {cause}", operation="write"
            )
        self._has_erased = False

    def _look(self) -> bool:
        """Find who has rows to be erased; return False if the file cannot be read just now."""
        history, store, notes = self._history, self._store, self._store.notes
        refused, imports = store.rules.refused, history.saver.imports if history.saver else 0
        is_anew = imports != self._imports  # A repair brings rows and notes.
        noted = {one: notes.get(DECLINED + one) for one in notes.below(DECLINED, _ALL)} if is_anew else {}
        fresh = refused if is_anew else refused - self._checked
        due = [one for one, note in noted.items() if note == _ERASING]
        due += (number[:-8] for number in store.unsaved if number[:-8] in fresh)
        for read in in_bulk(_WITH_ROWS, [(one, one + b"\xff" * 4) for one in sorted(fresh)]):
            due += (one for (one,) in store.query(*read))
        store.declined.update(noted, due)
        store.erasing |= dict.fromkeys(due)
        notes.unsaved |= {DECLINED + one: _ERASING for one in due}
        self._checked, self._imports = refused, imports if history.is_whole else -1
        return history.is_whole

    def _run(self) -> Steps[None]:
        store = self._store
        while True:
            if not self._look():
                yield 0
            elif store.erasing:
                yield from self._erase(next(iter(store.erasing)))
            elif undone := sorted(store.declined - store.rules.refused):
                store.declined.difference_update(undone)
                for author in undone:
                    self.readmitted.renew(author, None)
                    store.notes.unsaved[DECLINED + author] = None
                store.add_chore(lambda ledger, _: ledger.reopen())
                yield from self._saved()
            else:
                self._is_host_stuck = False
                return

    def _erase(self, author: bytes) -> Steps[None]:
        history, store = self._history, self._store
        yield from self._saved()  # Only a saved row can be deleted.
        for rows in filter(None, store.by_author(author, STEP_ROWS)):
            if author in store.rules.own or any(row.flags & OWN_FLAGS for row in rows):
                self._authors.note_own([author])
                break
            self._tell(rows)
            numbers = [row.position[TIME_BYTES:] for row in rows]
            store.add_chore(partial(_delete, min(numbers), max(numbers)))
            store.skip_arrival()
            self._has_erased = True
            yield from self._saved()
            yield from self._heard()
        if history.is_whole:  # A read that has failed looks like the end.
            del store.erasing[author]
            store.notes.unsaved[DECLINED + author] = b""
            store.add_chore(partial(_use_room, author))
        yield from self._saved()

    def _tell(self, rows: list[Row]) -> None:
        history = self._history
        for row in rows:
            if row.kind == Kind.MESSAGE and (envelope := parse_envelope(row.content)):
                name = message_id(row.content)
                history.tell_retracted(envelope, name)
                if history.watcher:
                    history.watcher.erased(envelope, name)

    def _saved(self) -> Steps[None]:
        """Wait for the rows and chores that there are now, and not for those that keep coming."""
        store = self._store

        def last_chore(_: Ledger, __: Retention) -> None:
            """Leaves the queue when all before it are committed."""

        store.add_chore(last_chore)
        while store.awaits(last_chore):
            self._history.save()
            yield 0

    def _heard(self) -> Steps[None]:
        """Wait until the host has room for more events."""
        history, give_up_at = self._history, anyio.current_time() + HOST_PATIENCE_S
        while not self._is_host_stuck:
            if history.topic.part(Delivery).has_room() and (
                not history.watcher or history.watcher.has_room()
            ):
                return
            yield POLL_S
            self._is_host_stuck = anyio.current_time() >= give_up_at


def _delete(first: bytes, last: bytes, ledger: Ledger, _: Retention) -> None:
    ledger.delete(ledger.stubs(OF_NUMBERS, first, last))
    ledger.has_retracted = True  # So the text is also scrubbed from the file.


def _use_room(author: bytes, ledger: Ledger, retention: Retention) -> None:
    """There is room now for what the author has pushed out, or kept from becoming permanent."""
    cast("PublicLedger", ledger).reset_allowance(author)
    ledger.reopen()
    retention.is_unfinished = True
