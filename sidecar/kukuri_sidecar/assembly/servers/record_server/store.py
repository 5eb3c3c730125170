"""Stores signed pkarr packets in an SQLite file. A relay and several DNS servers may share the file.

Every call blocks on disk I/O, so make it from a worker thread.
"""

from __future__ import annotations

import logging
import os
import threading
from contextlib import closing, suppress
from functools import lru_cache
from pathlib import Path

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.node.storage.profile import backup_path
from kukuri_sidecar.node.storage.sqlite_damage import check_pages, is_damage, readable_rows
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.pkarr import SignedPacket, decode_signed_packet

MAX_PACKETS = 1_000_000  # This is pkarr-relay's default capacity; a full store takes about 700 MB.
# Packets expire after a week, as in iroh-dns-server; a running endpoint republishes every few minutes.
KEPT_MS = 7 * 86_400_000

_SCHEMA = """
CREATE TABLE IF NOT EXISTS packets (
    key BLOB PRIMARY KEY, signature BLOB NOT NULL, timestamp_us INTEGER NOT NULL, dns BLOB NOT NULL,
    put_ms INTEGER NOT NULL
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS packets_by_put ON packets (put_ms);
"""
# Corruption can change the type of a stored value. The casts let us read such a row without an error.
_SELECT = """
SELECT CAST(signature AS BLOB), CAST(timestamp_us AS INTEGER), CAST(dns AS BLOB)
FROM packets WHERE key = ? AND put_ms > ?
"""

_log = logging.getLogger(__name__)


class PacketStore:
    """Stores the newest pkarr record ("signed packet") for each public key.

    A full store evicts the least recently written record.
    """

    def __init__(self, path: Path | None, wall_ms: WallMs, max_packets: int = MAX_PACKETS) -> None:
        """Open, create or repair the database; it is in memory if ``path`` is None. Raises sqlite3.Error."""
        self._wall_ms = wall_ms
        self.max_packets = max_packets
        self._lock = threading.Lock()
        try:
            self._db = _connect(path)
        except sqlite3.DatabaseError as exc:
            if path is None or not is_damage(exc) or not _repair(path):
                raise
            self._db = _connect(path)
        self.is_failing = False  # Whether the last write has failed.
        self._count: int
        (self._count,) = self._db.execute("SELECT count(*) FROM packets").fetchone()

    def get(self, key: EndpointId) -> SignedPacket | None:
        """Return the packet stored under ``key``, or None if it is missing, expired or damaged."""
        with self._lock:
            return self._read(key, self._wall_ms() - KEPT_MS)

    def put(self, packet: SignedPacket, expected_us: int | None = None) -> bool:
        """Store ``packet`` unless the store has a newer packet for the same key.

        ``expected_us`` requests a compare-and-swap: the existing packet must have this timestamp. Return
        False only if the compare-and-swap fails. Ignoring an outdated ``packet`` counts as success.
        """
        try:
            is_stored = self._put(packet, expected_us)
        except sqlite3.Error:
            self.is_failing = True
            raise
        self.is_failing = False
        return is_stored

    def _put(self, packet: SignedPacket, expected_us: int | None) -> bool:
        with self._lock, self._db:
            self._db.execute("BEGIN IMMEDIATE")
            present = self._read(packet.public_key, -1)
            if expected_us is not None and (present is None or present.timestamp_us != expected_us):
                return False
            if present is None or not present.is_newer_than(packet):
                self._db.execute(
                    "REPLACE INTO packets VALUES (?, ?, ?, ?, ?)",
                    (packet.public_key, packet.signature, packet.timestamp_us, packet.dns, self._wall_ms()),
                )
                if present is None:
                    self._count += 1
                    self._forget()
        return True

    def close(self) -> None:
        """Close the file."""
        with self._lock:
            self._db.close()

    def __len__(self) -> int:
        return self._count

    def _read(self, key: EndpointId, put_after_ms: int) -> SignedPacket | None:
        row = self._db.execute(_SELECT, (key, put_after_ms)).fetchone()
        if row is None:
            return None
        if _is_signed(key, *row):
            return SignedPacket(key, *row)
        _log.warning("store: a damaged record is moved to the table `damaged`")
        self._db.execute("CREATE TABLE IF NOT EXISTS damaged (key, signature, timestamp_us, dns)")
        self._db.execute("INSERT INTO damaged VALUES (?, ?, ?, ?)", (key, *row))
        self._count -= self._db.execute("DELETE FROM packets WHERE key = ?", (key,)).rowcount
        return None

    def _forget(self) -> None:
        gone = self._db.execute(
            "DELETE FROM packets WHERE put_ms <= ?", (self._wall_ms() - KEPT_MS,)
        ).rowcount
        self._count -= gone
        if self._count > self.max_packets:
            oldest = "SELECT key FROM packets ORDER BY put_ms LIMIT ?"
            too_many = self._count - self.max_packets
            self._db.execute(f"DELETE FROM packets WHERE key IN ({oldest})", (too_many,))  # noqa: S608
            self._count = self.max_packets


def _connect(path: Path | None) -> sqlite3.Connection:
    database = sqlite3.connect(path or ":memory:", check_same_thread=False, isolation_level=None)
    try:
        # With these settings a power failure may lose the last writes. That is acceptable, because endpoints
        # republish within minutes.
        database.executescript("PRAGMA journal_mode=WAL; PRAGMA synchronous=NORMAL;" + _SCHEMA)
        check_pages(database)
        # Run a trial query to detect corrupt column names in the schema.
        database.execute(_SELECT, (b"", 0))
    except sqlite3.Error:
        database.close()
        raise
    except UnicodeError as exc:
        # SQLite's error message can quote corrupt schema bytes, which Python then fails to decode.
        database.close()
        raise sqlite3.DatabaseError("the schema is damaged") from exc
    return database


# Results are cached, because verifying a signature is much slower than reading a row.
@lru_cache(maxsize=1024)
def _is_signed(*columns: object) -> bool:
    """Verify a row's signature, because SQLite does not detect damage inside a value."""
    match columns:
        case (bytes(key), bytes(signature), int(timestamp_us), bytes(dns)) if timestamp_us >= 0:
            with suppress(DecodeError):
                return columns == decode_signed_packet(key + signature + timestamp_us.to_bytes(8) + dns)
    return False


def _repair(path: Path) -> bool:
    """Back up a corrupt database, then rebuild the database from its intact rows.

    Return False, and change nothing, if the file does not look like one of our packet databases.
    """
    from shutil import copy

    with closing(sqlite3.connect("")) as rebuilt:  # An empty name selects a temporary file.
        rebuilt.executescript(_SCHEMA)
        intact = (
            row
            for row in readable_rows(path, "packets", "1")
            if _is_signed(*row[:-1]) and row[-1] is not None
        )
        rebuilt.executemany("REPLACE INTO packets VALUES (?, ?, ?, ?, ?)", intact)
        rebuilt.commit()
        (count,) = rebuilt.execute("SELECT count(*) FROM packets").fetchone()
        with path.open("rb") as file:
            if not count and b"packets_by_put" not in file.read(4096):
                return False
        backup = copy(path, backup_path(path))
        # Write the rebuilt database into the existing file instead of replacing the file. Other servers may
        # have it open and must see the repaired data.
        try:
            _copy_database(rebuilt, path)
        except sqlite3.DatabaseError as exc:
            # SQLite cannot write to a file with a corrupt header, so empty the file and retry.
            if not is_damage(exc):
                raise
            os.truncate(path, 0)
            _copy_database(rebuilt, path)
    _log.warning("store: the file is damaged and is kept as %s; %d intact records are used", backup, count)
    return True


def _copy_database(source: sqlite3.Connection, path: Path) -> None:
    with closing(sqlite3.connect(path)) as target:
        source.backup(target)
