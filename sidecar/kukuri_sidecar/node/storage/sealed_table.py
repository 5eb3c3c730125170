"""Seals the access keys of a keeper's enrolled groups, which are the only plain keys in any database."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from functools import partial

from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.sealing import box, unbox
from kukuri_sidecar.node.storage.sqlite_library import sqlite3

TABLE_FILE = "enrolled.sqlite"
ACCESS_KEY_BYTES = 32


def sealed_key(key: bytes | None, group_id: bytes, access_key: bytes) -> bytes:
    """Return what the table stores of an access key."""
    return box(key, group_id, access_key) if key and len(access_key) == ACCESS_KEY_BYTES else access_key


def opened_key(key: bytes | None, group_id: bytes, stored: bytes) -> bytes:
    """Return the access key. A damaged one comes out wrong, as it does without sealing."""
    return (key and unbox(key, group_id, stored)) or stored[:ACCESS_KEY_BYTES]


def converted(table: bytes, key: bytes, convert: Callable[[bytes, bytes, bytes], bytes]) -> bytes:
    """Return the table's file with each key converted and no trace of the old ones. Raises sqlite3.Error."""
    if not table:
        return table
    if not hasattr(sqlite3.Connection, "deserialize"):
        raise sqlite3.NotSupportedError("this needs SQLite 3.36")
    with closing(sqlite3.connect(":memory:")) as sql:
        sql.deserialize(table)
        sql.create_function("converted", 2, partial(convert, key))
        sql.executescript(
            "PRAGMA temp_store = MEMORY; UPDATE groups SET access_key = converted(id, access_key); VACUUM"
        )
        return sql.serialize()


def seal_table(profile: Profile, key: bytes) -> None:
    """Replace the file if it has plain keys. Raises sqlite3.Error and StorageError."""
    plain = "SELECT 1 FROM groups WHERE length(access_key) = ? LIMIT 1"
    with closing(sqlite3.connect(profile.path / TABLE_FILE)) as sql:
        has_plain = sql.execute(plain, [ACCESS_KEY_BYTES]).fetchall()  # This also undoes an unfinished write.
    if has_plain and (table := profile.read(TABLE_FILE)):
        profile.remove(f"{TABLE_FILE}-journal")  # SQLite leaves one that a kill has cut short.
        profile.write(TABLE_FILE, converted(table, key, sealed_key))
