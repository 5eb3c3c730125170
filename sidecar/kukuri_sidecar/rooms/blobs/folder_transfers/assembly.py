"""Collects the files of one folder from wherever they come, and records it in the store."""

from __future__ import annotations

import logging
import os
import shutil
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

import anyio
from anyio import from_thread, to_thread
from blake3 import blake3

from kukuri_sidecar.errors import BlobTooLarge, DiskFull, FileError, LimitReached, SourceChanged
from kukuri_sidecar.net.quic import Connection
from kukuri_sidecar.node.storage.durable import sync_ahead
from kukuri_sidecar.rooms.blobs.directory import TREE_SUFFIX
from kukuri_sidecar.rooms.blobs.files import Source, bytes_at, require_space, typed_errors
from kukuri_sidecar.rooms.blobs.folders.equal_files import EqualFiles
from kukuri_sidecar.rooms.blobs.folders.folder import (
    FILES_SUFFIX,
    FIRST_FILE,
    Listing,
    Place,
    joined,
    packed,
    tree_starts,
)
from kukuri_sidecar.rooms.blobs.folders.scan import batches, write_trees
from kukuri_sidecar.rooms.blobs.folders.stage import Stage
from kukuri_sidecar.rooms.blobs.hashing import STEP_BYTES
from kukuri_sidecar.rooms.blobs.partial import Partial, partial_path
from kukuri_sidecar.rooms.blobs.progress import Progress
from kukuri_sidecar.rooms.blobs.records import Unfinished, Use
from kukuri_sidecar.rooms.blobs.reservations import Claim
from kukuri_sidecar.rooms.blobs.store_thread import StoreThread
from kukuri_sidecar.rooms.blobs.web_mark import mark_as_downloaded
from kukuri_sidecar.wire.bao import GROUP_BYTES

SMALL_BYTES = 256 << 10  # Up to this size a file is verified in memory, and is not flushed to the disk.

OpenBlob = Callable[[int], Source | None]

_log = logging.getLogger(__name__)


class Assembly:
    """The ``sizes`` of the ``missing`` files are only claims. Without a ``target`` it goes into the store."""

    stage: Stage

    def __init__(
        self,
        thread: StoreThread,
        listing: Listing,
        use: Use,
        claim: Claim,
        target: Path | None,
        progress: Progress,
        equal: EqualFiles | None = None,
    ) -> None:
        self.listing = listing
        self.target = target
        self.sizes = [*map(len, listing.head), *(0 for _ in listing.indices)]
        self.missing = dict.fromkeys(listing.indices)
        self.size = self.done_bytes = 0
        self.is_open = False
        self.skipped = equal.stamps if equal else {}  # the files that stay as they are at the target
        self._equal = equal
        self._thread = thread
        self._use = use
        self._claim = claim
        self._progress = progress
        self._with_tree: set[int] = set()

    async def open(self, sizes: Sequence[int], max_bytes: int) -> None:
        """Take the sizes of the files, and keep what the target has or an earlier call has left.

        Raises BlobTooLarge, LimitReached or DiskFull before anything is written.
        """
        for index in self.missing:
            self.sizes[index] = sizes[index - FIRST_FILE]
        self.require_within(max_bytes)
        if (equal := self._equal) and not self.is_open:
            await self._each(lambda index: equal.size_if_equal(index, self.sizes[index]))
        await self._thread.run(self._open)
        was_open, self.is_open = self.is_open, True
        if self.stage.is_resumed and not was_open:
            await self._each(self.stage.size_if_complete)

    def require_within(self, max_bytes: int) -> None:
        """Raise BlobTooLarge if the sizes add up to more."""
        self.size = sum(self.sizes[FIRST_FILE:])
        if self.size > max_bytes:
            text = f"the folder has {self.size} bytes: raise `max_bytes` to fetch it"
            raise BlobTooLarge(text, size=self.size, limit=max_bytes)

    async def copy_all(self, open_blob: OpenBlob) -> None:
        """Copy the missing files that ``open_blob`` has."""
        await self._each(partial(self.copy, open_blob))

    def copy(self, open_blob: OpenBlob, index: int) -> int | None:
        """Copy a file and return its size; None if it is not there or false. This blocks."""
        try:
            source = open_blob(index)
        except (SourceChanged, OSError):
            return None
        if source is None:
            return None
        hasher, is_true = blake3(), False
        with closing(source):
            descriptor = self.stage.create(index)
            try:
                with suppress(SourceChanged), open(descriptor, "wb") as file:
                    for start in range(0, source.size, STEP_BYTES):
                        from_thread.check_cancelled()
                        hasher.update(data := source.read(start, STEP_BYTES))
                        file.write(data)
                is_true = hasher.digest() == self.listing.hash_at(index)
            finally:
                if not is_true:
                    os.unlink(self.stage.file_of(index))
        return source.size if is_true else None

    def write(self, index: int, data: bytes) -> None:
        """Write a small file that is verified. This blocks."""
        descriptor, rest = self.stage.create(index), memoryview(data)
        try:
            while rest:
                rest = rest[os.write(descriptor, rest) :]
        finally:
            os.close(descriptor)
        self.arrived(index, len(data))

    def open_partial(self, index: int) -> Partial:
        """Open the partial file of a large file. This blocks."""
        path, blob_hash = self.stage.partial_of(index), self.listing.hash_at(index)
        return Partial(path, blob_hash, self.sizes[index], is_in_store=self.stage.is_in_store)

    def take_partial(self, index: int, verified: Partial) -> None:
        """Give a large file its name. This blocks."""
        verified.close()
        os.close(self.stage.create(index))
        os.replace(verified.path, self.stage.file_of(index))
        self._with_tree.add(index)
        self.arrived(index, verified.size)

    def arrived(self, index: int, size: int) -> None:
        """Note that a file is verified, and in the stage or skipped."""
        del self.missing[index]
        self.size += size - self.sizes[index]
        self.sizes[index] = size
        self.done_bytes += size

    def report(self, done: int, connection: Connection | None = None) -> None:
        """Report progress. The full size is reported only by ``finish``."""
        if self.size:
            self._progress.note(min(done, self.size - 1), self.size, connection)

    async def finish(
        self, *, overwrite: bool, is_download: bool, connection: Connection | None = None
    ) -> bool:
        """Put the complete folder in its place; return whether it is served from now on."""
        await to_thread.run_sync(self._seal, is_download)
        await self._write_trees(trees := self.stage.path / "trees")
        store, is_served, is_flushed = self._thread.store, True, False
        with anyio.CancelScope(shield=True):
            if self.target:
                await to_thread.run_sync(
                    partial(self.stage.put_in_place, self.target, self.skipped, overwrite=overwrite)
                )
                if self._use.topic:  # Elsewhere nobody asks for a receipt, and many small files take long.
                    top, names = str(self.target), map(self.listing.below, self.listing.indices)
                    is_flushed = await to_thread.run_sync(
                        sync_ahead, (Path(joined(top, one)) for one in names)
                    )
            try:
                await self._thread.run(self._keep, trees, is_flushed)
            except (DiskFull, FileError, LimitReached) as exc:
                if not self.target:
                    raise
                _log.warning("a fetched folder is not served on: %s", exc.message)
                is_served = False
            await self._thread.run(store.forget_partial, str(self.stage.path))
        self._progress.note(self.size, self.size, connection)
        return is_served

    def _open(self) -> None:
        store, use, name = self._thread.store, self._use, self.listing.hash.hex()
        path = partial_path(
            self.target or store.directory.file(name + FILES_SUFFIX), self.listing.hash, use.audience
        )
        store.reservations.claim(path, self._claim)
        if not self.target:
            store.require_folder_room(self.listing, self.sizes, use, path)
        present = bytes_at(path) + sum(self.sizes[index] for index in self.skipped)
        require_space(path.parent, self.size + 2 * tree_starts(self.sizes)[-1] - present)
        if not self.is_open:
            with typed_errors("write"):
                self.stage = Stage(path, self.listing, is_in_store=not self.target)
        target = str(self.target) if self.target else None
        store.note_partial(path, Unfinished.of(name, self.size, target, use, self.listing.files))

    def _keep(self, trees: Path, is_flushed: bool) -> None:
        store, listing, top = self._thread.store, self.listing, str(self.target or self.stage.files)
        times = packed(
            self.skipped[index][1]
            if index in self.skipped
            else os.stat(joined(top, listing.below(index))).st_mtime_ns
            for index in listing.indices
        )
        place = Place(top if self.target else None, times, is_flushed=is_flushed)
        store.keep_folder(
            listing, self.sizes, self._use, place, trees, None if self.target else self.stage.files
        )

    async def _each(self, find: Callable[[int], int | None]) -> None:
        def take(batch: list[int]) -> None:
            for index in batch:
                if (size := find(index)) is not None:
                    self.arrived(index, size)

        for batch in list(batches(self.missing, self.sizes, STEP_BYTES, STEP_BYTES)):
            before = self.done_bytes
            await to_thread.run_sync(take, batch)
            if self.done_bytes > before:
                self.report(self.done_bytes)

    def _seal(self, is_download: bool) -> None:
        if self._equal:
            self._equal.require_unchanged()
        for index in self.listing.indices:
            from_thread.check_cancelled()
            if index in self.skipped:
                continue
            if is_download:
                mark_as_downloaded(Path(self.stage.file_of(index)))
            if self.sizes[index] > SMALL_BYTES:
                with open(self.stage.file_of(index), "r+b") as file:
                    os.fsync(file.fileno())

    async def _write_trees(self, path: Path) -> None:
        def open_blob(index: int) -> Source:
            if self._equal and index in self.skipped:
                return Source(self._equal.file_of(index), self.skipped[index])
            return self.listing.open(index) if index < FIRST_FILE else Source(Path(self.stage.file_of(index)))

        def copy_received() -> None:
            starts = tree_starts(self.sizes)
            for index in sorted(self._with_tree):
                trees.seek(starts[index])
                with open(f"{self.stage.partial_of(index)}{TREE_SUFFIX}", "rb") as tree:
                    shutil.copyfileobj(tree, trees)

        others = [
            at for at, size in enumerate(self.sizes) if size > GROUP_BYTES and at not in self._with_tree
        ]
        with await to_thread.run_sync(path.open, "wb") as trees:
            await to_thread.run_sync(copy_received)
            await write_trees(trees, self.sizes, others, open_blob, self.listing.name_at)
