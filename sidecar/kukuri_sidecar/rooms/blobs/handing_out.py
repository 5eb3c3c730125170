"""Answers ``blob.get`` with a copy of stored data wherever somebody may open and save the result."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

from anyio import from_thread, to_thread

from kukuri_sidecar.errors import DiskFull, FileError, UnknownBlob
from kukuri_sidecar.node.storage.profile import DIRECTORY_MODE, with_retries
from kukuri_sidecar.rooms.blobs import aliases
from kukuri_sidecar.rooms.blobs.failures import REMOVED
from kukuri_sidecar.rooms.blobs.files import require_space
from kukuri_sidecar.rooms.blobs.folders.folder import Folder, joined
from kukuri_sidecar.rooms.blobs.store import Store
from kukuri_sidecar.rooms.blobs.store_thread import StoreThread
from kukuri_sidecar.rooms.blobs.wanted import Wanted
from kukuri_sidecar.wire.ids import BlobHash

STEP_BYTES = 1 << 20

_log = logging.getLogger(__name__)


async def hand_out(thread: StoreThread, wanted: Wanted, path: Path) -> Path:
    """Return what the host gets for a file or folder at ``path``. Its own files stay as they are."""
    store, folder = thread.store, thread.store.folders.held.get(wanted.hash)
    try:
        if folder and path == folder.stored_path:
            return await _copy_folder(thread, folder)
        if path == await thread.run(store.data_file, wanted.hash):
            await to_thread.run_sync(aliases.protect, path)
            if wanted.extension and not store.is_encrypted(wanted.hash):
                return await copy_of(thread, wanted.hash, wanted.extension, None, _copy_file)
    except (OSError, DiskFull, FileError) as exc:
        _log.warning("a stored file cannot be copied, so the host gets the original: %s", type(exc).__name__)
    return path


async def copy_of(
    thread: StoreThread,
    blob_hash: BlobHash,
    extension: str,
    size: int | None,
    write: Callable[[Path, Path], None],
) -> Path:
    """Return the copy of a blob's data, which ``write`` makes if need be. Raises UnknownBlob, and OSError."""
    store, extension = thread.store, aliases.safe_extension(extension)
    data = await thread.run(store.data_file, blob_hash)
    copies = await to_thread.run_sync(
        lambda: [one for one in aliases.of(data) if aliases.is_fresh(one, data, size)]
    )
    if ready := [one for one in copies if one.suffix == f".{extension}"]:
        return ready[0]

    def fill() -> None:
        with suppress(
            OSError, IndexError
        ):  # Whoever names a file with many extensions must not fill the disk.
            twin = copies[0]
            scratch.unlink()
            return os.link(twin, scratch)
        write(data, scratch)
        return aliases.finish(scratch, data)

    def place() -> Path:
        if blob_hash not in store.held:
            raise UnknownBlob(REMOVED, providers={})
        copy = store.directory.alias(f"{data.stem}.{extension}")
        with_retries(lambda: scratch.replace(copy))
        return copy

    with ExitStack() as stack:
        scratch = await thread.scratch(stack)
        await to_thread.run_sync(fill)
        return await thread.run(place)


def _copy_file(data: Path, copy: Path) -> None:
    require_space(copy.parent, data.stat().st_size)
    # "wb" would truncate the empty file, which ext4 then writes out at once and is slow to delete.
    with data.open("rb") as source, copy.open("ab") as file:
        while piece := source.read(STEP_BYTES):
            from_thread.check_cancelled()
            file.write(piece)


async def _copy_folder(thread: StoreThread, folder: Folder) -> Path:
    store, names = thread.store, [folder.listing.below(index) for index in folder.listing.indices]

    def begin() -> Path:
        top = store.directory.alias(folder.stored_path.name)
        if names != [""]:
            top.mkdir(DIRECTORY_MODE, exist_ok=True)
        return top

    top = await thread.run(begin)
    try:
        await to_thread.run_sync(_renew_all, store, folder.stored_path, top, names)
    finally:
        if folder.listing.hash not in store.folders.held:
            await thread.run(aliases.delete, [top])
    return top


def _renew_all(store: Store, stored: Path, top: Path, names: list[str]) -> None:
    pairs = [(Path(joined(str(stored), name)), Path(joined(str(top), name))) for name in names]
    stale = [(data, copy) for data, copy in pairs if not aliases.is_fresh(copy, data)]
    for data, _ in stale:
        aliases.protect(data)
    require_space(top.parent, sum(data.stat().st_size for data, _ in stale))
    for data, copy in stale:
        scratch = store.directory.scratch()
        try:
            _copy_file(data, scratch)
            aliases.finish(scratch, data)
            copy.parent.mkdir(DIRECTORY_MODE, parents=True, exist_ok=True)
            scratch.replace(copy)
        finally:
            scratch.unlink(missing_ok=True)
