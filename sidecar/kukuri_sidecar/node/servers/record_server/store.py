"""Stores signed pkarr packets in an SQLite file. A relay and several DNS servers may share the file.

Every call blocks on disk I/O, so make it from a worker thread.
"""

from __future__ import annotations

import sqlite3
import threading
from pathlib import Path

from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.pkarr import SignedPacket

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


class PacketStore:
    """Stores the newest packet for each public key. A full store evicts the least recently written."""

    def __init__(self, path: Path | None, wall_ms: WallMs, max_packets: int = MAX_PACKETS) -> None:
        """Open or create the database. If ``path`` is None, keep it in memory. Raises sqlite3.Error."""
        self._wall_ms = wall_ms
        self._max_packets = max_packets
        self._lock = threading.Lock()
        self._db = sqlite3.connect(path or ":memory:", check_same_thread=False, isolation_level=None)
        # With these settings a power failure may lose the last writes. That is acceptable, because endpoints
        # republish within minutes.
        self._db.executescript("PRAGMA journal_mode=WAL; PRAGMA synchronous=NORMAL;" + _SCHEMA)
        self._count: int
        (self._count,) = self._db.execute("SELECT count(*) FROM packets").fetchone()

    def get(self, key: EndpointId) -> SignedPacket | None:
        """Return the packet stored under ``key``, or None if it is missing or has expired."""
        query = "SELECT signature, timestamp_us, dns FROM packets WHERE key = ? AND put_ms > ?"
        with self._lock:
            row = self._db.execute(query, (key, self._wall_ms() - KEPT_MS)).fetchone()
        return SignedPacket(key, *row) if row else None

    def put(self, packet: SignedPacket, expected_us: int | None = None) -> bool:
        """Store ``packet`` unless the store has a newer packet for the same key.

        ``expected_us`` makes this a compare-and-swap. If the stored timestamp differs, the call changes
        nothing and returns False.
        """
        with self._lock, self._db:
            self._db.execute("BEGIN IMMEDIATE")
            found = self._db.execute(
                "SELECT signature, timestamp_us, dns FROM packets WHERE key = ?", (packet.public_key,)
            ).fetchone()
            present = SignedPacket(packet.public_key, *found) if found else None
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

    def _forget(self) -> None:
        gone = self._db.execute(
            "DELETE FROM packets WHERE put_ms <= ?", (self._wall_ms() - KEPT_MS,)
        ).rowcount
        self._count -= gone
        if self._count > self._max_packets:
            oldest = "SELECT key FROM packets ORDER BY put_ms LIMIT ?"
            too_many = self._count - self._max_packets
            self._db.execute(f"DELETE FROM packets WHERE key IN ({oldest})", (too_many,))  # noqa: S608
            self._count = self._max_packets
