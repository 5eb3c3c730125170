"""The folders of the store: one record and one file of trees each, however many files they have.

The record is written first and deleted last, so it proves that the two other names are ours. This blocks.
"""

from __future__ import annotations

import logging
import os
import re
import shutil
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec.structs import replace

from kukuri_sidecar.errors import DecodeError, LimitReached
from kukuri_sidecar.node.storage.profile import DIRECTORY_MODE, with_retries
from kukuri_sidecar.proto.pins import PinKind
from kukuri_sidecar.rooms.blobs import aliases
from kukuri_sidecar.rooms.blobs.constants import MAX_FOLDERS, MAX_LISTED_BYTES
from kukuri_sidecar.rooms.blobs.directory import FOLDERS, Directory
from kukuri_sidecar.rooms.blobs.folders.folder import (
    FILES_SUFFIX,
    RECORD_SUFFIX,
    TREES_SUFFIX,
    Folder,
    Listing,
    Place,
    Record,
    listed_bytes,
    packed,
)
from kukuri_sidecar.rooms.blobs.long_paths import LONG_CHARS, extended
from kukuri_sidecar.rooms.blobs.records import MAX_PATHS, Held, Use
from kukuri_sidecar.wire.ids import BlobHash

# The last release deletes every file in the store that it does not know, but no directory.
SUBFOLDER = FOLDERS

_RECORD_NAME = re.compile(r"[0-9a-f]{64}" + re.escape(RECORD_SUFFIX))
_log = logging.getLogger(__name__)


class FolderStore:
    """Records folders, and finds their blobs by hash."""

    def __init__(self, directory: Directory) -> None:
        self.held: dict[BlobHash, Folder] = {}
        self.stored_bytes = self.listed_bytes = 0
        self._directory = directory

    def load(self) -> None:
        """Read the records."""
        home = self._directory.subfolder(SUBFOLDER)
        for file in sorted(home.iterdir()) if home else ():
            if not (_RECORD_NAME.fullmatch(file.name) and file.is_file()):
                continue
            try:
                folder = Folder(msgspec.msgpack.decode(file.read_bytes(), type=Record), file)
                if folder.listing.hash.hex() != file.stem:
                    raise DecodeError("folder", 0, "the record is damaged")
                self._note(folder.listing.hash, folder)
            except (OSError, msgspec.DecodeError, DecodeError, UnicodeDecodeError) as exc:
                _log.warning("a file of the blob store is ignored: %s", type(exc).__name__)

    def find(self, blob_hash: BlobHash) -> Iterator[tuple[Folder, int]]:
        """Yield each folder that has a blob, with its first index. This does not block."""
        for folder in list(self.held.values()):
            if (index := folder.listing.index_of(blob_hash)) is not None:
                yield folder, index

    def require_room(self, listing: Listing, *, is_cache: bool) -> None:
        """Raise LimitReached unless there is room for the record. Caches leave half of it to the host."""
        if listing.hash in self.held:
            return
        text = "the store has too many folders, or too many files in them: remove some with `blob.remove`"
        if len(self.held) >= MAX_FOLDERS >> is_cache:
            raise LimitReached(text, limit="folders", max=MAX_FOLDERS, retry_at_ms=None)
        if self.listed_bytes + listed_bytes(listing) > MAX_LISTED_BYTES >> is_cache:
            raise LimitReached(text, limit="folder_listed_bytes", max=MAX_LISTED_BYTES, retry_at_ms=None)

    def keep(
        self, listing: Listing, sizes: Sequence[int], use: Use, place: Place, trees: Path, files: Path | None
    ) -> None:
        """Record a folder at one more place, and move its ``trees`` and any ``files`` into the store."""
        before, name = self.held.get(listing.hash), f"{SUBFOLDER}/{listing.hash.hex()}"
        if not self._directory.file(SUBFOLDER).is_dir():
            self._directory.make_way(SUBFOLDER).mkdir(DIRECTORY_MODE)
        earlier = [one for one in before.record.places if one.path != place.path] if before else []
        # The store's copy comes first, so that it is never the one to be forgotten.
        places = tuple(sorted([place, *earlier], key=lambda one: one.path is not None)[:MAX_PATHS])
        uses = (before.uses if before else Held(0, 0, None, (use.audience,))).with_use(use)
        if not before:
            self._directory.make_way(name + TREES_SUFFIX)
        if files and not (before and before.has_data):
            self._directory.make_way(name + FILES_SUFFIX)
        folder = self._write(Record(*listing.head, packed(sizes), uses.stored(), places), listing)
        try:
            self._directory.take(trees, name + TREES_SUFFIX, is_ours=True)
            if files:
                delete_tree(folder.stored_path)
                with_retries(lambda: files.rename(folder.stored_path))
        finally:
            self._note(listing.hash, folder)

    def remove(self, blob_hash: BlobHash, topic: str | None = None, kinds: PinKind = PinKind.ANY) -> bool:
        """Remove such pins of a folder; return whether it had any. The host's files stay."""
        if (folder := self.held.get(blob_hash)) is None or not folder.uses.has(topic, kinds):
            return False
        if rest := folder.uses.without(lambda pin: pin.is_in(topic, kinds)):
            self.set_uses(folder, rest)
            return True
        self._note(blob_hash, None)
        if folder.has_data:
            delete_tree(folder.stored_path)
            if aliases.is_home(home := self._directory.file(aliases.SUBFOLDER)):
                aliases.delete([home / folder.stored_path.name])
        delete_tree(folder.trees_path)
        with_retries(lambda: folder.trees_path.with_suffix(RECORD_SUFFIX).unlink(missing_ok=True))
        with suppress(OSError):  # It goes with the last folder.
            folder.trees_path.parent.rmdir()
        return True

    def set_uses(self, folder: Folder, uses: Held) -> None:
        """Replace the uses of a held folder."""
        if uses != folder.uses:
            self._note(
                folder.listing.hash, self._write(replace(folder.record, uses=uses.stored()), folder.listing)
            )

    def _write(self, record: Record, listing: Listing) -> Folder:
        name = f"{SUBFOLDER}/{listing.hash.hex()}{RECORD_SUFFIX}"
        self._directory.write(name, msgspec.msgpack.encode(record), is_ours=listing.hash in self.held)
        return Folder(record, self._directory.file(name), listing)

    def _note(self, blob_hash: BlobHash, folder: Folder | None) -> None:
        before = self.held.get(blob_hash)
        for sign, one in ((-1, before), (1, folder)):
            if one:
                self.stored_bytes += sign * one.stored_bytes
                self.listed_bytes += sign * listed_bytes(one.listing)
        if folder:
            self.held[blob_hash] = folder
        else:
            del self.held[blob_hash]


def delete_tree(path: Path | str) -> None:
    """Delete a file, or a folder with all that can be deleted. No link is followed."""
    shutil.rmtree(extended(path, LONG_CHARS), ignore_errors=True)
    with suppress(OSError):
        os.unlink(path)
