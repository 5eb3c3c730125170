"""Recognises the edits and reactions whose messages have expired, which no reader is given.

An expired message leaves no trace, and a newcomer never had it. So we ask whether the target is still shown.
"""

from __future__ import annotations

from kukuri_sidecar.rooms.history.content import Content
from kukuri_sidecar.rooms.history.folding import attachment_of
from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.history import TIME_BYTES
from kukuri_sidecar.wire.reconcile import Kind

STEP_ROWS = 1_024
OVERTAKEN_MS = 120_000  # Ours: an edit that is still live may have overtaken its target on the way.
_ID_BYTES = 8  # A row's checksum begins with so much of its id.
_ITEM_BYTES = _ID_BYTES + TIME_BYTES
_READ = "SELECT arrival, checksum, position FROM entries WHERE arrival > ? AND +kind = ? ORDER BY 1 LIMIT ?"


def target_of(history: TopicHistory, content: Content) -> bytes | None:
    """Return the id that an edit or a reaction names, if that message may have expired."""
    if not (history.expiring and history.expiring.refused_ms):
        return None
    return attachment.target if (attachment := attachment_of(content)) else None


class Targets:
    """Reads the ids and dates of the messages once a reader meets an edit. It needs no index."""

    def __init__(self, history: TopicHistory) -> None:
        self._history, self._store = history, history.store
        self._items = bytearray()
        self._until = self._imports = 0

    def lacks(self, content: Content, *, may_wait: bool = False) -> bool:
        """Return whether the target is hidden or gone. With ``may_wait``, one that may come is neither."""
        history, store = self._history, self._store
        if (name := target_of(history, content)) is None:
            return False
        while self.read_on():
            pass
        if (date := self._date_of(name)) is not None:
            return date < store.start()
        is_live = content.envelope is not None and store.wall_ms() - content.envelope.ts_ms < OVERTAKEN_MS
        return history.is_whole and not (may_wait and (is_live or history.exchange.is_fetching))

    def read_on(self) -> bool:
        """Take a step through the new messages, and return whether more are left."""
        saver, store = self._history.saver, self._store
        imports = saver.imports if saver else 0
        if imports != self._imports or len(self._items) > _ITEM_BYTES * (2 * len(store) + STEP_ROWS):
            self._items, self._until, self._imports = bytearray(), 0, imports
        rows = store.query(_READ, (self._until, Kind.MESSAGE, STEP_ROWS))
        for self._until, checksum, position in rows:
            self._items += checksum[:_ID_BYTES] + position[:TIME_BYTES]
        return len(rows) == STEP_ROWS

    def _date_of(self, name: bytes) -> bytes | None:
        if (at := self._items.rfind(name[:_ID_BYTES])) >= 0:
            return bytes(self._items[at + _ID_BYTES : at + _ITEM_BYTES])
        unsaved = (row for row in self._store.unsaved.values() if message_id(row.content) == name)
        return next((row.position[:TIME_BYTES] for row in unsaved), None)
