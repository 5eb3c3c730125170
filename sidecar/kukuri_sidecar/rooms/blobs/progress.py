"""Reports the progress of one transfer, a few times a second."""

from __future__ import annotations

import anyio

from kukuri_sidecar.events import BlobProgressEvent, BlobTask, Emit
from kukuri_sidecar.net.quic import Connection
from kukuri_sidecar.wire.ids import BlobHash

INTERVAL_S = 0.2
NO_HASH = BlobHash(bytes(32))  # A file that is being added has its hash only at the end.
RequestId = str | int | float | None


class Progress:
    """Emits ``blob.progress``: at most once per ``INTERVAL_S``, and at the end."""

    def __init__(self, emit: Emit, task: BlobTask, blob_hash: BlobHash, request_id: RequestId = None) -> None:
        self._emit = emit
        self._task = task
        self._hash = blob_hash.hex()
        self._request_id = request_id if isinstance(request_id, str | int) else None
        self._at, self._done = anyio.current_time(), 0

    def begin(self, done: int) -> None:
        """Count the rate from here."""
        self._at, self._done = anyio.current_time(), done

    def finish(self, blob_hash: BlobHash, size: int) -> None:
        """Report the end of an add, with the hash that has come out."""
        self._hash = blob_hash.hex()
        self.note(size, size)

    def note(self, done: int, size: int, connection: Connection | None = None) -> None:
        """Report that ``done`` of ``size`` bytes are through."""
        now = anyio.current_time()
        if done < size and now < self._at + INTERVAL_S:
            return
        rate = round((done - self._done) / max(now - self._at, 1e-3))
        self._at, self._done = now, done
        peer, path = (connection.peer.hex(), connection.path) if connection else (None, None)
        self._emit(BlobProgressEvent(self._task, self._request_id, self._hash, done, size, rate, peer, path))
