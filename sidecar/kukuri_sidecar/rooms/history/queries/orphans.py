"""Recognises the edits of retracted messages, which no reader is given."""

from __future__ import annotations

from array import array

from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.rooms.history.content import Content
from kukuri_sidecar.rooms.history.folding import attachment_of
from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.reconcile import Kind

STEP_ROWS = 256


def edited_id(content: Content) -> bytes | None:
    """Return the id of the message that this one edits, if any."""
    attachment = attachment_of(content)
    return attachment.target if attachment and attachment.emoji is None else None


class Orphans:
    """Reads the history's retractions once a reader meets an edit. It needs no index."""

    def __init__(self, history: TopicHistory) -> None:
        self._history, self._store, self._access = history, history.store, history.topic.access
        self._arrivals: dict[int, int] = {}  # By the hash of a retraction's claim.
        self._unread, self._locked = array("q"), array("q")
        self._until = self._secrets = 0

    def has(self, content: Content) -> bool:
        """Anybody can name any id in a retraction, so only one in a place of the edit's writer counts."""
        if (name := edited_id(content)) is None or (edit := content.envelope) is None:
            return False
        while self.read_on():
            pass
        for device in self._access.devices_of(edit.person) if edit.person else [edit.author]:
            at = self._arrivals.get(hash(name + device))
            # The group's log can undo a retraction.
            if at and name + device in map(self._claim, self._store.arrived(at - 1, at, 1)):
                return True
        return False

    def read_on(self) -> bool:
        """Take a step through the new retractions, and return whether more are left."""
        store = self._store
        if self._secrets != self._access.secret_count:
            self._unread += self._locked
            self._secrets, self._locked = self._access.secret_count, array("q")
        if self._until < store.last:
            how = "NOT INDEXED" if self._until else "INDEXED BY by_position"
            read = f"SELECT arrival FROM entries {how} WHERE kind = ? AND arrival > ?"  # noqa: S608
            saved = store.query(read, (Kind.RETRACTION, self._until))
            if not self._history.is_whole:
                return False
            self._unread.extend(one for (one,) in saved)
            for row in store.unsaved.values():
                if row.kind == Kind.RETRACTION and row.arrival > self._until:
                    self._note(row)
            self._until = store.last
        if self._unread:
            rows, rest = store.each(list(self._unread[-STEP_ROWS:]))
            if not self._history.is_whole:
                return False
            self._unread[-STEP_ROWS:] = array("q", rest)
            for row in rows:
                self._note(row)
        return bool(self._unread)

    def _note(self, row: Row) -> None:
        if claim := self._claim(row):
            self._arrivals[hash(claim)] = row.arrival
        else:
            self._locked.append(row.arrival)

    def _claim(self, row: Row) -> bytes | None:
        """Return the id that a retraction names, followed by the device in whose place it stands."""
        envelope = parse_envelope(row.content)
        return name + envelope.author if envelope and (name := self._access.open(envelope)) else None
