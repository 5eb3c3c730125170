"""Counts what a profile or a backup holds, so that an emptied profile can be told from a full one."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import suppress

import msgspec

from kukuri_sidecar.node.storage.sqlite_damage import is_damage
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.rooms.blobs.folders.folder import Record
from kukuri_sidecar.rooms.blobs.records import Stored
from kukuri_sidecar.rooms.history import ledger

MARK_CHARS = 8  # A topic goes by so many digits of its id.
_BLOB = re.compile(r"blobs/((?:folders-1/)?[0-9a-f]{64})\.([a-z]+)")


class Amount(msgspec.Struct, array_like=True):
    """What there is of one topic."""

    keys: int = 0  # of the state; deleted ones count too, so only a loss lowers this
    value_bytes: int = 0
    messages: int = 0  # of a history that is kept forever, as others expire
    files: int = 0


class Tally:
    """Takes the files in the order of a backup. What is too damaged to be counted counts as nothing."""

    def __init__(self) -> None:
        self._amounts = defaultdict[str, Amount](Amount)
        self._unclaimed = Counter[str]()  # The data of blobs and folders whose record is still to come.

    def amounts(self) -> dict[str, Amount]:
        """Return the topics that have anything. Files of no topic are under the empty name."""
        return {topic: one for topic, one in self._amounts.items() if one != Amount()}

    def add_database(self, name: str, sql: sqlite3.Connection) -> None:
        """Count a state or a history. Raises sqlite3.Error, but not for damage."""
        kind, _, topic = name.partition("-")
        amount = self._amounts[topic[:MARK_CHARS]]
        try:
            if kind == "state":
                keys, size = sql.execute("SELECT count(*), total(size) FROM slots").fetchone()
                amount.keys, amount.value_bytes = amount.keys + keys, amount.value_bytes + int(size)
            elif name.endswith(".sqlite2"):
                for (totals,) in sql.execute("SELECT CAST(json AS BLOB) FROM totals LIMIT 1").fetchall():
                    if msgspec.json.decode(totals, type=ledger.Totals).forever_bytes:
                        amount.messages += sql.execute("SELECT count(*) FROM entries").fetchone()[0]
        except (msgspec.MsgspecError, TypeError, OverflowError):
            return
        except (sqlite3.Error, ValueError) as exc:
            if not is_damage(exc):
                raise

    def add_stored(self, name: str, read: Callable[[], bytes]) -> None:
        """Count a file of the stores. ``read`` is called only for a record, which names the topic."""
        if not (found := _BLOB.match(name)):
            self._amounts[name.split("/")[1][:MARK_CHARS]].files += 1  # a keeper's sealed file
        elif found[2] in ("data", "files"):
            self._unclaimed[found[1]] += 1
        elif found[2] in ("json", "folder") and (count := self._unclaimed.pop(found[1], 0)):
            with suppress(msgspec.MsgspecError, ValueError, RecursionError):
                if found[2] == "json":
                    held = msgspec.json.decode(read(), type=Stored)
                else:
                    held = msgspec.msgpack.decode(read(), type=Record).uses
                self._amounts[held.held().pins[0].topic[:MARK_CHARS]].files += count
