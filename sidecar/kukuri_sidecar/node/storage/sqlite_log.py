"""Flushes a write-ahead log without a checkpoint, and marks it as one in which nothing was deleted.

The mark is a commit that sets the database's ``application_id`` to a hash of the log's header and size. So
any later commit voids it, also one of a release that does not know it. SQLite holds no lock on a log, so we
may open and close it. All of this blocks. Source: https://www.sqlite.org/fileformat2.html, section 4.1.
"""

from __future__ import annotations

import os
from pathlib import Path

from kukuri_sidecar.node.storage.durable import sync
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.wire.hashes import content_hash

_HEADER_BYTES, _FRAME_HEADER_BYTES = 32, 24


def flush(log: Path) -> None:
    """Put the commits on the disk itself. Any thread may call this."""
    with log.open("r+b", buffering=0) as file:  # Windows flushes only what is open for writing.
        sync(file.fileno(), log.name)


def mark(sql: sqlite3.Connection, log: Path) -> bool:
    """Return False if the mark is not at the file's end, as SQLite is overwriting older frames."""
    sql.executescript(f"PRAGMA application_id = {_hash(log, more_frames=1)}")
    return is_marked(sql, log)


def is_marked(sql: sqlite3.Connection, log: Path) -> bool:
    """Return whether the log ends with a mark."""
    return sql.execute("PRAGMA application_id").fetchall() == [(_hash(log, more_frames=0),)]


def _hash(log: Path, *, more_frames: int) -> int:
    with log.open("rb", buffering=0) as file:
        header, size = file.read(_HEADER_BYTES), file.seek(0, os.SEEK_END)
    size += more_frames * (_FRAME_HEADER_BYTES + int.from_bytes(header[8:12]))
    return int.from_bytes(content_hash(header + size.to_bytes(8))[:4]) >> 1
