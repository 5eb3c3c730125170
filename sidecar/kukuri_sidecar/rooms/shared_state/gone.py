"""The tables that only a group's state has: each author's size, and the values that late writes replaced.

Older sidecars ignore them, and drop ``GoneTotals`` when they write, which makes us count again.
"""

from __future__ import annotations

from collections import Counter
from typing import Literal, NamedTuple

from msgspec import Struct

from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.wire.envelope import MAGIC
from kukuri_sidecar.wire.state import Write, encode_write

KEEP_DAYS = 30
KEEP_MS = KEEP_DAYS * 86_400_000
# Kept values take these parts of the allowance: those of staying devices, of other people who have gone,
# and of the late writer's own person. So a flood of one class costs the others nothing.
SHARES = (1, 1 / 4, 1 / 4)
ROW_BYTES = 250  # What a kept value takes besides its write.

# ``position`` is that of the latest in an unbroken run of late writes of the slot.
_TABLES = (
    "CREATE TABLE IF NOT EXISTS authors (author BLOB PRIMARY KEY, size INT) WITHOUT ROWID",
    "CREATE TABLE IF NOT EXISTS replaced (id INTEGER PRIMARY KEY, slot BLOB, position BLOB, device BLOB, "
    "person BLOB, brought_by BLOB, until_ms INT, class INT, size INT, write BLOB)",
    "CREATE INDEX IF NOT EXISTS replaced_by_slot ON replaced (slot)",
    "CREATE INDEX IF NOT EXISTS replaced_by_time ON replaced (until_ms)",
)


class Gone(NamedTuple):
    """What one transaction needs to know of the devices that have gone."""

    authors: frozenset[bytes] = frozenset()
    allowance_bytes: int = 0
    now_ms: int = 0
    is_first_fetch: bool = False


NOBODY = Gone()


class GoneTotals(Struct, frozen=True):
    """The size of the writes of devices that have gone, and of each class of kept values."""

    size_bytes: int
    kept_bytes: tuple[int, ...]


class GoneTables:
    """The changes of one transaction. Call ``close`` last."""

    def __init__(self, sql: sqlite3.Connection, totals: GoneTotals | None, gone: Gone) -> None:
        self._sql, self._gone = sql, gone
        self._growth = Counter[bytes]()
        self._kept = list(totals.kept_bytes) if totals else [0] * len(SHARES)
        self.size_bytes = 0
        if totals is None:
            self._count_again()
        elif gone.authors:
            sizes = sql.execute("SELECT author, size FROM authors")
            self.size_bytes = sum(size for author, size in sizes if author in gone.authors)

    def grow(self, author: bytes, size: int) -> None:
        """Note that an author's writes have grown or shrunk."""
        self._growth[author] += size
        self.size_bytes += size if author in self._gone.authors else 0

    def keep(
        self, old: Write, slot: bytes, late: Write, brought_by: bytes
    ) -> Literal["kept", "unkept"] | None:
        """Keep the value that a late write replaces, unless it has itself replaced a kept one."""
        sql, gone, by = self._sql, self._gone, late.envelope
        follow = "UPDATE replaced SET position = ? WHERE slot = ? AND position = ?"
        items = [one for one in old.items if one.slot == slot and one.body]
        has_gone = old.envelope.author in gone.authors
        if (has_gone and sql.execute(follow, (late.position, slot, old.position)).rowcount) or not items:
            return None
        content = encode_write(old.sealed, items)
        kind = 0 if not has_gone else 2 if old.envelope.person == by.person else 1
        size = len(content) + ROW_BYTES
        if self._kept[kind] + size > SHARES[kind] * gone.allowance_bytes:
            return "unkept"
        self._kept[kind] += size
        who = (by.author, by.person, brought_by)
        values = (slot, late.position, *who, gone.now_ms + KEEP_MS, kind, size, content)
        sql.execute("INSERT INTO replaced VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?)", values)
        return "kept"

    def forget(self, number: int) -> None:
        """Delete a kept value."""
        for kind, size in self._sql.execute("SELECT class, size FROM replaced WHERE id = ?", (number,)):
            self._kept[kind % len(SHARES)] -= size
        self._sql.execute("DELETE FROM replaced WHERE id = ?", (number,))

    def close(self) -> GoneTotals:
        """Write the authors' sizes."""
        add = (
            "INSERT INTO authors VALUES (?, ?) ON CONFLICT (author) DO UPDATE SET size = size + excluded.size"
        )
        self._sql.executemany(add, [one for one in self._growth.items() if one[1]])
        return GoneTotals(self.size_bytes, tuple(self._kept))

    def _count_again(self) -> None:
        for statement in (*_TABLES, "DELETE FROM authors"):
            self._sql.execute(statement)
        for head, size in self._sql.execute("SELECT substr(write, 1, 40), length(write) FROM entries"):
            self.grow(author_of(head), size)
        for kind, size in self._sql.execute("SELECT class, size FROM replaced"):
            self._kept[kind % len(SHARES)] += size


def author_of(head: bytes) -> bytes:
    """Return the author of the write that begins with these 40 bytes."""
    at = bytes.find(head, MAGIC) + len(MAGIC) + 1
    return head[at : at + 32]
