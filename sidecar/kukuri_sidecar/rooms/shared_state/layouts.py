"""Remembers where the values of large writes begin, as each page of a listing may need a few of each."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Sequence
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.storage.database import Values
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.rooms.shared_state.merge import checked
from kukuri_sidecar.wire.envelope import Envelope
from kukuri_sidecar.wire.state import Item, Layout, find_item, layout_of

MAX_LAYOUT_BYTES = 4 << 20  # of all topics; enough for about 400,000 keys in full writes
OBJECT_BYTES = 800  # What Python takes for a layout besides its contents.
FEWEST_ITEMS = 8  # A smaller write is scanned about as fast as one of its values is opened.


class Picked(NamedTuple):
    """Some items of a write, by their slots, and how much of it had to be scanned for them."""

    envelope: Envelope
    items: dict[bytes, Item]
    scanned_bytes: int


class Layouts:
    """Holds no key and no value. A write that changes gets another checksum, so nothing here goes stale."""

    def __init__(self, max_bytes: int = MAX_LAYOUT_BYTES) -> None:
        self.size_bytes = 0
        self._max_bytes = max_bytes
        self._known = OrderedDict[tuple[bytes, bytes, int], Layout]()

    def pick(self, row: Values | None, slots: Sequence[bytes]) -> Picked:
        """Take the values of slots from the columns ``position, checksum, write``. Raises DatabaseError."""
        if row is None or not isinstance(row[2], bytes):
            raise sqlite3.DatabaseError("not a write")
        position, mark, content = row
        known = self._known.get(name := (position, mark, len(content)))
        try:
            layout = known or layout_of(checked(position, mark, content))
            items = {slot: find_item(content, layout, slot) for slot in slots}
        except DecodeError:
            raise sqlite3.DatabaseError("a key without its value") from None
        if not known and len(layout.offsets) >= FEWEST_ITEMS:
            self._known[name] = layout
            self.size_bytes += _size_bytes(layout)
            while self.size_bytes > self._max_bytes:
                self.size_bytes -= _size_bytes(self._known.popitem(last=False)[1])
        return Picked(layout.envelope, items, 0 if known else len(content))


def _size_bytes(layout: Layout) -> int:
    envelope_bytes = min(layout.offsets)
    return OBJECT_BYTES + 2 * envelope_bytes + 4 * len(layout.offsets)
