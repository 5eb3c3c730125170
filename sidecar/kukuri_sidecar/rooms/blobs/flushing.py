"""Makes a held blob or folder survive a power cut, before a peer is told that it is safe. This blocks."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from anyio import from_thread

from kukuri_sidecar.errors import SourceChanged
from kukuri_sidecar.node.storage.durable import sync_all
from kukuri_sidecar.rooms.blobs.directory import TREE_SUFFIX
from kukuri_sidecar.rooms.blobs.folders.folder import RECORD_SUFFIX, Folder, Place
from kukuri_sidecar.rooms.blobs.store import Store
from kukuri_sidecar.wire.ids import BlobHash


def flush(store: Store, blob_hash: BlobHash, is_new: bool = False) -> None:
    """Flush the data, the tree and the record, with their names. Raises SourceChanged and OSError.

    A blob ``is_new`` if this process has taken it into the store, which has flushed its data and its tree.
    """
    if (folder := store.folders.held.get(blob_hash)) and (place := store.intact_folder(folder)):
        files, folders = _files_of(folder, place), _folders_of(folder, place)
        flushed = folder.flushed_files(place)
    elif not folder and (held := store.intact(blob_hash)):
        record = store.directory.file(f"{blob_hash.hex()}.json")
        trees = [record.with_suffix(TREE_SUFFIX)] if store.has_tree(blob_hash) else []
        data = store.path_of(blob_hash, held)
        files, folders = iter([record] if is_new and held.path is None else [data, *trees, record]), []
        # The store flushes its data as it takes it, and on Windows the record's flush also saves that name.
        flushed = {data} if held.path is None or held.files[0] in held.flushed else set()
    else:
        raise SourceChanged("the file has changed: add it again")
    if not store.directory.is_temporary:
        top = store.directory.file("")
        sync_all(files, [*folders, top, top.parent], flushed)


def _files_of(folder: Folder, place: Place) -> Iterator[Path]:
    for index in folder.listing.indices:
        from_thread.check_cancelled()
        yield Path(folder.file_of(place, index))
    yield from (folder.trees_path, folder.trees_path.with_suffix(RECORD_SUFFIX))


def _folders_of(folder: Folder, place: Place) -> list[Path]:
    """A subfolder may hold only further ones."""
    top = folder.path_of(place)
    parents = {Path(folder.file_of(place, index)).parent for index in folder.listing.indices}
    return [
        *sorted({above for one in parents for above in one.parents if above.is_relative_to(top)}),
        top.parent,
    ]
