"""Lists and hashes the files of a folder of the host, and builds their trees."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from pathlib import Path
from typing import BinaryIO, NamedTuple, cast

from anyio import to_thread
from blake3 import blake3

from kukuri_sidecar.common_types import MAX_BLOB_BYTES
from kukuri_sidecar.errors import BlobTooLarge, FileError
from kukuri_sidecar.node.storage.own_databases import is_database
from kukuri_sidecar.rooms.blobs.cv_stack import group_hasher
from kukuri_sidecar.rooms.blobs.files import Source, naming, stamp_of
from kukuri_sidecar.rooms.blobs.folders.folder import FIRST_FILE, Listing, Place, joined, packed, tree_starts
from kukuri_sidecar.rooms.blobs.hashing import STEP_BYTES, write_tree
from kukuri_sidecar.rooms.blobs.long_paths import extended
from kukuri_sidecar.rooms.blobs.progress import Progress
from kukuri_sidecar.wire.bao import GROUP_BYTES, root_of, tree_of
from kukuri_sidecar.wire.collection import (
    MAX_DEPTH,
    MAX_ENTRIES,
    MAX_NAMES_BYTES,
    as_text,
    encode_names,
    refusal,
)
from kukuri_sidecar.wire.ids import ID_BYTES

BATCH_FILES = 256  # for one call of a thread, which cannot be cancelled
_MAC_ICONS = ("Icon\r", "._Icon\r")  # The Finder hides these, so that nobody could rename them.
_JUNCTION = 0xA000_0003  # IO_REPARSE_TAG_MOUNT_POINT, Windows' other link to a folder


class Scanned(NamedTuple):
    """A folder as it was read. ``skipped`` counts what is not part of it."""

    listing: Listing
    sizes: list[int]
    place: Place
    skipped: int


class _Found(NamedTuple):
    below: str
    size: int
    modified_ns: int


def is_folder(status: os.stat_result) -> bool:
    """Return whether the result of ``lstat`` is that of a folder, and not of a link to one."""
    return stat.S_ISDIR(status.st_mode) and getattr(status, "st_reparse_tag", 0) != _JUNCTION


def too_many(operation: str) -> FileError:
    """Return the error for a folder beyond ``MAX_ENTRIES`` or ``MAX_NAMES_BYTES``."""
    reason = f"it has more than {MAX_ENTRIES} files and subfolders, or {MAX_NAMES_BYTES} bytes of names"
    text = f"the folder is refused, as {reason}: its author must split it, or send an archive"
    return FileError(text, operation=operation, reason=reason)


def require_safe(names: Sequence[str], operation: str) -> None:
    """Raise FileError, with the ``name``, unless every system can take these names as paths."""
    if refused := refusal(names):
        name, reason = refused[0][:1_024], f"a name {refused[1]}"
        text = f"the folder is refused, as {reason}: its author must rename that file"
        raise FileError(text, operation=operation, reason=reason, name=name)


async def scan(
    top: Path, profile: Path | None, trees: BinaryIO, progress: Progress, *, skip_links: bool = False
) -> Scanned:
    """Read a folder, or a single file as a collection. The ``profile`` is left out, as it has the keys."""
    found, skipped = await to_thread.run_sync(_list, top, profile, skip_links)
    names = await to_thread.run_sync(_names, top, found)
    if (size := sum(one.size for one in found)) > MAX_BLOB_BYTES:
        raise BlobTooLarge("the folder is too large: split it", size=size, limit=MAX_BLOB_BYTES)
    sizes = [(len(found) + 1) * ID_BYTES, len(names), *(one.size for one in found)]

    def open_file(index: int) -> Source:
        one = found[index - FIRST_FILE]
        return Source(Path(joined(str(top), one.below)), (one.size, one.modified_ns))

    def name_at(index: int) -> str:
        return _name(top, found[index - FIRST_FILE].below)

    def on_progress(done: int) -> None:
        if done < size:
            progress.note(done, size)

    hashes = await write_trees(trees, sizes, range(FIRST_FILE, len(sizes)), open_file, name_at, on_progress)
    listing = await to_thread.run_sync(Listing, blake3(names).digest() + hashes, names)
    await write_trees(trees, sizes, range(FIRST_FILE), listing.open, listing.name_at)
    spellings = {
        index: os.fsencode(one.below)
        for index, one in enumerate(found, FIRST_FILE)
        if one.below != listing.below(index)
    }
    place = Place(str(top), packed(one.modified_ns for one in found), spellings)
    return Scanned(listing, sizes, place, skipped)


async def write_trees(
    trees: BinaryIO,
    sizes: Sequence[int],
    indices: Iterable[int],
    open_blob: Callable[[int], Source],
    name_at: Callable[[int], str],
    on_progress: Callable[[int], None] = lambda _: None,
) -> bytes:
    """Write the trees of the blobs with these ``indices`` to their places; return their hashes."""
    starts, hashes, done = tree_starts(sizes), bytearray(), 0

    def take_small(batch: list[int]) -> list[int]:
        """Return the blobs that are left for ``write_tree``, which needs a thread several times for each."""
        for at, index in enumerate(batch):
            with naming(name_at(index)), closing(open_blob(index)) as source:
                data = source.read(0, sizes[index])
            digest = blake3(data).digest()
            if len(data) > GROUP_BYTES:
                fast = group_hasher(len(data))
                if not fast or root_of(tree := tree_of(fast.take(data))[0]) != digest:
                    return batch[at:]
                trees.seek(starts[index])
                trees.write(tree)
            hashes.extend(digest)
        return []

    for batch in batches(indices, sizes, STEP_BYTES, STEP_BYTES):
        left = batch if sizes[batch[0]] > STEP_BYTES else await to_thread.run_sync(take_small, batch)
        for index in left:
            with naming(name_at(index)), closing(await to_thread.run_sync(open_blob, index)) as source:
                part = cast("BinaryIO", _Shifted(trees, starts[index]))
                hashes += await write_tree(source, part, lambda more: on_progress(done + more))
        on_progress(done := done + sum(sizes[index] for index in batch))
    await to_thread.run_sync(trees.flush)
    return bytes(hashes)


def batches(indices: Iterable[int], sizes: Sequence[int], small: int, most: int) -> Iterator[list[int]]:
    """Group small blobs up to about ``most`` bytes, in their order. Each larger one comes alone."""
    batch, total = list[int](), 0
    for index in indices:
        is_large = sizes[index] > small
        if batch and (is_large or total >= most or len(batch) >= BATCH_FILES):
            yield batch
            batch, total = [], 0
        batch.append(index)
        total += most if is_large else sizes[index]
    if batch:
        yield batch


class _Shifted:
    """The part of a file from ``start`` on, for writing."""

    def __init__(self, file: BinaryIO, start: int) -> None:
        self._file, self._start = file, start
        self.write, self.flush = file.write, file.flush
        file.seek(start)

    def seek(self, offset: int) -> None:
        self._file.seek(self._start + offset)


def _list(top: Path, profile: Path | None, skip_links: bool) -> tuple[list[_Found], int]:
    """Return the regular files by name, and how much else there is. Links are never followed."""
    if not top.is_dir():
        return [_Found("", *stamp_of(top.stat()))], 0
    found, folders, entries, skipped = list[_Found](), [""], 0, 0
    hidden = os.path.realpath(profile) if profile and profile.exists() else None
    while folders:
        below = folders.pop()
        path, before = joined(str(top), below), entries + skipped
        if hidden and os.path.samefile(path, hidden):
            skipped += 1
            continue
        with naming(_name(top, below)), os.scandir(path) as listed:
            for entry in listed:
                own = f"{below}/{entry.name}".lstrip("/")
                # On Windows the entry itself has the size and time of the last close, which may be stale.
                with naming(_name(top, own)):
                    status = os.lstat(file := extended(entry.path))
                is_file = stat.S_ISREG(status.st_mode) and entry.name not in _MAC_ICONS
                if is_file and not (status.st_nlink > 1 and is_database(Path(file))):
                    found.append(_Found(own, *stamp_of(status)))
                elif is_folder(status):
                    folders.append(own)
                elif not skip_links and (stat.S_ISLNK(status.st_mode) or stat.S_ISDIR(status.st_mode)):
                    raise _has_link(_name(top, own))  # Such a folder is a junction of Windows.
                else:
                    skipped += 1
                    continue
                if own.count("/") >= MAX_DEPTH:
                    require_safe([own], "read")
                if (entries := entries + 1) >= MAX_ENTRIES:  # The folder itself is one more.
                    raise too_many("read")
        skipped += bool(below) and entries + skipped == before  # A collection has no empty folders.
    if not found:
        reason = "it has no files"
        raise FileError(f"cannot read the folder: {reason}", operation="read", reason=reason)
    return sorted(found, key=lambda one: as_text(one.below)), skipped


def _has_link(name: str) -> FileError:
    reason = "it has a symbolic link"
    remedy = "share an archive, or pass `skip_links` (`skipLinks`, `--skip-links`)"
    text = f"the folder is refused, as {reason}: {remedy}"
    return FileError(text, operation="read", reason=reason, name=as_text(name)[:1_024])


def _name(top: Path, below: str) -> str:
    return f"{top.name}/{below}" if below else top.name


def _names(top: Path, found: list[_Found]) -> bytes:
    """Return the blob of names, if a getter will take it."""
    names = [as_text(_name(top, one.below)) for one in found]
    if len(encoded := encode_names(names)) > MAX_NAMES_BYTES:
        raise too_many("read")
    require_safe(names, "read")
    return encoded
