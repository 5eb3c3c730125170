"""Finds out which of a group's files this device holds, and whether it can still read them. This blocks."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from functools import partial

from anyio import from_thread

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.proto.pins import PinKind
from kukuri_sidecar.rooms.blobs.files import Source
from kukuri_sidecar.rooms.blobs.records import EVERYBODY
from kukuri_sidecar.rooms.blobs.store import Store
from kukuri_sidecar.wire.collection import MAX_HASHES_BYTES
from kukuri_sidecar.wire.file_list import Holding
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash
from kukuri_sidecar.wire.room_files import name_of

STEP_FILES = 256  # Ours: the event loop looks so many up in a millisecond or two.


def holdings(store: Store, topic: str, names: Sequence[bytes]) -> dict[bytes, Holding]:
    """Return what we have of each file, and which files of a folder we cannot read."""
    found: dict[bytes, Holding] = {}
    for name, is_held in _with_held(store, topic, names):
        blob_hash, is_folder = BlobHash(name[:ID_BYTES]), name[ID_BYTES]
        if not is_held:
            found.setdefault(name, Holding.NOTHING)
        elif not is_folder:
            found[name] = Holding.READABLE if _opens(partial(store.open, blob_hash)) else Holding.UNREADABLE
        else:
            lost = [name_of(one, is_collection=False) for one in _lost_of_folder(store, blob_hash)]
            found[name] = Holding.UNREADABLE if lost else Holding.READABLE
            found.update(dict.fromkeys(lost, Holding.UNREADABLE))
        held = store.record(blob_hash)
        if (
            found[name] is Holding.READABLE
            and held
            and held.has(topic, PinKind.SPARE)
            and not held.has(topic, PinKind.HOSTS)
        ):
            found[name] = Holding.SPARE
    return found


def _with_held(store: Store, topic: str, names: Sequence[bytes]) -> Iterator[tuple[bytes, bool]]:
    """Yield each file with whether we hold it for the topic, which only the event loop knows."""

    def is_held(name: bytes) -> bool:
        blob_hash = BlobHash(name[:ID_BYTES])
        return bool({topic, EVERYBODY} & {*store.audiences_of(blob_hash), *store.topics_of(blob_hash)})

    for at in range(0, len(names), STEP_FILES):
        step = names[at : at + STEP_FILES]
        yield from zip(step, from_thread.run_sync(list[bool], map(is_held, step)), strict=True)


def _lost_of_folder(store: Store, blob_hash: BlobHash) -> list[BlobHash]:
    if folder := store.folders.held.get(blob_hash):
        blobs = enumerate(folder.blobs())
        doubted = [one for index, (one, _) in blobs if not _opens(partial(folder.open, index))]
    else:  # We hold its blobs one by one, as after an earlier move.
        try:
            with closing(store.open(blob_hash)) as source:
                doubted = split_hashes(source.read(0, min(source.size, MAX_HASHES_BYTES)))
        except (SidecarError, OSError):
            return [blob_hash]
    return [one for one in doubted if not _opens(partial(store.open, one))]


def split_hashes(hashes: bytes) -> list[BlobHash]:
    """Return the blobs that a folder's first blob lists: its names, and then its files."""
    return [BlobHash(hashes[at : at + ID_BYTES]) for at in range(0, len(hashes) - ID_BYTES + 1, ID_BYTES)]


def _opens(open_blob: Callable[[], Source]) -> bool:
    from_thread.check_cancelled()
    try:
        open_blob().close()
    except (SidecarError, OSError):
        return False
    return True
