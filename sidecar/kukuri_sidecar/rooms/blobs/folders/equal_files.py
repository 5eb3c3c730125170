"""Finds the files that a download need not replace. Everything here blocks."""

from __future__ import annotations

import errno
import os
from collections.abc import Container
from contextlib import closing, suppress
from pathlib import Path

from anyio import from_thread
from blake3 import blake3

from kukuri_sidecar.errors import SourceChanged
from kukuri_sidecar.rooms.blobs.files import Source, Stamp, naming, stamp_of
from kukuri_sidecar.rooms.blobs.folders.folder import Listing, joined
from kukuri_sidecar.rooms.blobs.hashing import STEP_BYTES
from kukuri_sidecar.wire.ids import BlobHash


class EqualFiles:
    """The files at ``target`` that already have the listed content, unless that is ``secret``."""

    def __init__(self, listing: Listing, target: Path, secret: Container[BlobHash]) -> None:
        self.stamps: dict[int, Stamp] = {}
        self._listing = listing
        self._top = str(target)
        self._secret = secret

    def size_if_equal(self, index: int, claimed: int) -> int | None:
        """Note a file that is equal, and return its size. The ``claimed`` size is 0 if it is unknown."""
        file, blob_hash, hasher = self.file_of(index), self._listing.hash_at(index), blake3()
        if blob_hash in self._secret or os.path.islink(file):
            return None
        with suppress(OSError, SourceChanged), closing(Source(file)) as source:
            if claimed not in (0, source.size):
                return None
            for start in range(0, source.size, STEP_BYTES):
                from_thread.check_cancelled()
                hasher.update(source.read(start, STEP_BYTES))
            if hasher.digest() == blob_hash:
                self.stamps[index] = source.stamp
                return source.size
        return None

    def file_of(self, index: int) -> Path:
        """Return the path of a file."""
        return Path(joined(self._top, self._listing.below(index)))

    def require_unchanged(self) -> None:
        """Raise OSError if a file is no longer as it was found."""
        for index, stamp in self.stamps.items():
            with naming(self._listing.name_at(index)):
                if stamp_of(self.file_of(index).lstat()) != stamp:
                    raise OSError(errno.EBUSY, "it was changed during the download")
