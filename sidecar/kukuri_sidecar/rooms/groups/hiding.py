"""Lets the stored messages that a ruling hides or shows arrive again, so that index and cursors follow.

Whoever opens a row asks the rulings, so the *sweep* only corrects what has been read before.

A person is in one of three states, which the history's file notes:

    SHOWN   no note
    DUE     some rows may have been read under another ruling
    HIDDEN  with the arrival number up to which the rows have been swept

A change of the ruling leads from any state to DUE, and the end of a sweep to SHOWN or HIDDEN. At a start,
a person whose note contradicts the log is DUE.

Invariants:

1. DUE is saved no later than anything that was read under the new ruling, and ends only after the last row
   is saved. So after a kill the sweep begins again, whatever the ruling is by then.
2. An index that may lack a message has the marked seal, which makes a release without hiding rebuild it.
   An unmarked one may count hidden messages, so it makes every hidden person DUE.
3. A sweep changes only a row's arrival number and flags.
4. At most one batch waits for the disk.
"""

from __future__ import annotations

from enum import Enum

import anyio

from kukuri_sidecar.node.topics.delivery import Delivery
from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.rooms.history.files import HIDDEN
from kukuri_sidecar.rooms.history.ledger import OF_NUMBERS, RULED
from kukuri_sidecar.rooms.history.queries import index_tables
from kukuri_sidecar.rooms.history.steps import Background, Steps
from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.reconcile import Kind

STEP_ROWS = 256  # Ours: a step then takes about 5 ms.
POLL_S = 0.005
HOST_PATIENCE_S = 5.0  # Ours: a host that reads nothing for so long gets `lagged`, and the sweep goes on.
_ALL = 1 << 62  # The group's log bounds the number of notes.
_HAS_LATER = f"SELECT 1 FROM entries WHERE {OF_NUMBERS} AND +arrival > ? LIMIT 1"  # noqa: S608 - a constant


class State(Enum):
    """Each value is how the note begins."""

    SHOWN = b""
    DUE = b"d"
    HIDDEN = b"h"


class Hiding:
    """A part of a group's history. Call ``follow`` before a message is read under a new log."""

    def __init__(self, history: TopicHistory) -> None:
        self._history, self._store, self._access = history, history.store, history.topic.access
        self._work = Background(history)
        self._sweeps: dict[bytes, Steps[None]] = {}  # By person. They run one after the other.
        self._has_begun = self._has_read_notes = self._is_host_stuck = False

    def follow(self, hidden: frozenset[bytes]) -> None:
        """Take the persons who are hidden now."""
        history = self._history
        if self._has_begun and hidden == history.hidden:
            return
        changed, history.hidden = hidden ^ history.hidden, hidden
        if not self._has_begun and self._read_notes():
            changed = hidden if index_tables.is_unmarked(self._store.query) else frozenset()
        for person in sorted(changed):
            self._make_due(person)
        if hidden and changed:
            self._store.add_chore(lambda ledger, _: index_tables.mark(ledger.query))
        self._has_begun = history.is_sweeping = True
        history.save()
        self._work.start(self._run())

    async def finish(self) -> None:
        """Wait until the counts have followed the rulings, or the disk has failed."""
        await self._work.finish()

    # --- states --------------------------------------------------------------------------------------------

    def _read_notes(self) -> bool:
        """Go on where the last run has ended; return False if the file cannot be read just now."""
        notes, hidden = self._store.notes, self._history.hidden
        found = {one: notes.get(HIDDEN + one) or b"" for one in (*notes.below(HIDDEN, _ALL), *sorted(hidden))}
        self._has_read_notes = self._history.is_whole
        for person, note in found.items() if self._has_read_notes else ():
            if person in self._sweeps:
                continue
            if person in hidden and note.startswith(State.HIDDEN.value):
                # A release without hiding may have run meanwhile, and shown what it received.
                self._sweeps[person] = self._sweep_later(person, int.from_bytes(note[1:]))
            else:
                self._make_due(person)
        return self._has_read_notes

    def _make_due(self, person: bytes) -> None:
        self._enter(person, State.DUE)
        self._sweeps[person] = self._sweep(person, 0, self._store.last)

    def _enter(self, person: bytes, state: State) -> None:
        swept = self._store.last.to_bytes(8) if state is State.HIDDEN else b""
        self._store.notes.unsaved[HIDDEN + person] = state.value + swept or None
        self._store.revisions.void()

    # --- the sweep -----------------------------------------------------------------------------------------

    def _run(self) -> Steps[None]:
        while not (self._has_read_notes or self._read_notes()):
            yield 0
        while self._sweeps:
            person, sweep = next(iter(self._sweeps.items()))
            if (pause_s := next(sweep, None)) is None:
                del self._sweeps[person]
            yield pause_s or 0
        self._history.is_sweeping = self._is_host_stuck = False

    def _sweep_later(self, person: bytes, after: int) -> Steps[None]:
        bounds = ((one, one + b"\xff" * 8, after) for one in self._access.devices_of(person))
        if any(self._store.query(_HAS_LATER, one) for one in bounds) or not self._history.is_whole:
            yield from self._sweep(person, after, self._store.last)

    def _sweep(self, person: bytes, after: int, until: int) -> Steps[None]:
        """Let a person's messages arrive again whose arrival numbers are in a range."""
        history, devices = self._history, self._access.devices_of(person)
        yield from self._saved()  # Only a saved row can arrive again.
        while devices:
            for rows in self._store.by_author(devices[-1], STEP_ROWS):
                for row in rows:
                    if row.kind == Kind.MESSAGE and after < row.arrival <= until:
                        self._renew(row, person)
                yield from self._saved()
                yield from self._heard()
            if history.is_whole:  # A read that has failed looks like the end.
                devices.pop()
            yield 0
        self._enter(person, State.HIDDEN if person in history.hidden else State.SHOWN)
        yield from self._saved()

    def _renew(self, row: Row, person: bytes) -> None:
        history, envelope = self._history, parse_envelope(row.content)
        if envelope and envelope.person == person:  # A device may have belonged to several.
            history.arrive_again(row._replace(flags=row.flags | RULED))
            if person in history.hidden and self._access.open(envelope) is not None:
                history.tell_retracted(envelope, message_id(row.content))

    def _saved(self) -> Steps[None]:
        """Wait for the rows that there are now, and not for those that keep coming."""
        store, last = self._store, self._store.last
        self._history.save()
        yield 0
        while any(row.arrival <= last for row in store.unsaved.values()):
            self._history.save()
            yield 0

    def _heard(self) -> Steps[None]:
        """Wait until the host has room for more events."""
        delivery, give_up_at = self._history.topic.part(Delivery), anyio.current_time() + HOST_PATIENCE_S
        while not (self._is_host_stuck or delivery.has_room()):
            yield POLL_S
            self._is_host_stuck = anyio.current_time() >= give_up_at
