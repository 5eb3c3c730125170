"""Finds out which of the host's files still has a blob's content. This blocks, and any thread may call it."""

from __future__ import annotations

import stat
import sys
import threading
from contextlib import suppress
from pathlib import Path

from kukuri_sidecar.rooms.blobs.files import hash_of
from kukuri_sidecar.rooms.blobs.records import Held, HostFile
from kukuri_sidecar.wire.ids import BlobHash

# Windows has no change time in `stat`, so there files up to this size are hashed whenever they are served.
ALWAYS_HASHED_BYTES = 16 << 20 if sys.platform == "win32" else -1


def host_file(path: Path) -> HostFile:
    """Return a file with its present times."""
    status = path.stat()
    return HostFile(str(path), status.st_mtime_ns, status.st_ctime_ns)


class HostFiles:
    """Trusts a file while its times are those of the record, and hashes it once after each change."""

    def __init__(self) -> None:
        self._verdicts: dict[BlobHash, dict[str, tuple[HostFile, bool]]] = {}
        self._hashing = threading.Lock()

    def find(self, blob_hash: BlobHash, held: Held, *, to_serve: bool = False) -> HostFile | None:
        """Return the latest file that has the content, with its present times."""
        is_doubted = to_serve and held.size <= ALWAYS_HASHED_BYTES
        for recorded in held.files:
            with suppress(OSError):
                status = Path(recorded.path).stat()
                now = HostFile(recorded.path, status.st_mtime_ns, status.st_ctime_ns)
                is_possible = stat.S_ISREG(status.st_mode) and status.st_size == held.size
                if is_possible and self.has_content(blob_hash, recorded, now, is_doubted=is_doubted):
                    return now
        return None

    def forget(self, blob_hash: BlobHash) -> None:
        """Drop what is known of a blob's files."""
        self._verdicts.pop(blob_hash, None)

    def has_content(
        self, blob_hash: BlobHash, recorded: HostFile, now: HostFile, *, is_doubted: bool
    ) -> bool:
        """Return whether a regular file of the right size has the content. Raises OSError."""
        if not is_doubted:
            if (verdict := self._verdict(blob_hash, now)) is not None:
                return verdict
            if now.modified_ns == recorded.modified_ns and recorded.changed_ns in (0, now.changed_ns):
                return True
        with self._hashing:  # Several requests for one large file must not each hash it.
            if is_doubted or (verdict := self._verdict(blob_hash, now)) is None:
                verdict = hash_of(Path(now.path)) == blob_hash
                self._verdicts.setdefault(blob_hash, {})[now.path] = now, verdict
            return verdict

    def _verdict(self, blob_hash: BlobHash, now: HostFile) -> bool | None:
        judged, verdict = self._verdicts.get(blob_hash, {}).get(now.path, (None, None))
        return verdict if judged == now else None
