"""A folder that the node holds, and its blobs.

They are numbered as in a request: 0 is the sequence of hashes, 1 the names, and the files follow.
"""

from __future__ import annotations

import io
import os
import stat
from array import array
from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import accumulate
from pathlib import Path

from blake3 import blake3
from msgspec import Struct
from msgspec.structs import replace

from kukuri_sidecar.errors import DecodeError, SourceChanged
from kukuri_sidecar.rooms.blobs.files import Source, Stamp, stamp_of
from kukuri_sidecar.rooms.blobs.host_files import HostFiles
from kukuri_sidecar.rooms.blobs.long_paths import extended, is_same
from kukuri_sidecar.rooms.blobs.records import Held, HostFile, Stored
from kukuri_sidecar.wire.bao import GROUP_CHUNKS, tree_bytes
from kukuri_sidecar.wire.chaining_values import PAIR_BYTES
from kukuri_sidecar.wire.collection import count_files, decode_names, top_name
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash

FIRST_FILE = 2
RECORD_SUFFIX, TREES_SUFFIX, FILES_SUFFIX = ".folder", ".trees", ".files"


class Listing:
    """The first two blobs of a collection. It keeps no object for each file, to save memory."""

    def __init__(self, hashes: bytes, names: bytes) -> None:
        """Raises DecodeError."""
        self.hash = BlobHash(blake3(hashes).digest())
        self.head = hashes, names
        self.files = count_files(len(hashes))
        self.indices = range(FIRST_FILE, FIRST_FILE + self.files)
        listed = self.names()
        self.name = top_name(listed)
        self.is_one_file = listed == [self.name]
        start = len(self.name) + 1 if self.name else 0
        self._below, self._starts = bytearray(), array("I", [0])
        for name in listed:
            self._below += name[start:].encode()
            self._starts.append(len(self._below))

    def names(self) -> list[str]:
        """Return the names as the author has written them."""
        return decode_names(self.head[1], self.files)

    def hash_at(self, index: int) -> BlobHash:
        """Return the hash of a blob."""
        return BlobHash(self.head[0][(index - 1) * ID_BYTES : index * ID_BYTES]) if index else self.hash

    def index_of(self, blob_hash: BlobHash, start: int = 0) -> int | None:
        """Return the first index from ``start`` on that has this hash."""
        if start == 0 and blob_hash == self.hash:
            return 0
        at = self.head[0].find(blob_hash, max(0, start - 1) * ID_BYTES)
        while at > 0 and at % ID_BYTES:
            at = self.head[0].find(blob_hash, at + ID_BYTES - at % ID_BYTES)
        return at // ID_BYTES + 1 if at >= 0 else None

    def open(self, index: int, trees: Path | None = None, tree_start: int = 0) -> Source:
        """Open the hashes or the names."""
        return _Head(self.head[index], trees, tree_start)

    def name_at(self, index: int) -> str:
        """Return the name of a file as the author has written it; for the first two blobs, the folder's."""
        return "/".join(filter(None, (self.name, self.below(index) if index >= FIRST_FILE else "")))

    def below(self, index: int) -> str:
        """Return the path of a file within the folder; it is empty if the collection is one file."""
        return self._below[self._starts[index - FIRST_FILE] : self._starts[index - FIRST_FILE + 1]].decode()


class Place(Struct, frozen=True):
    """Where the files lie: at the host's ``path``, or in the store."""

    path: str | None
    modified_ns: bytes  # of each file, packed
    spellings: dict[int, bytes] = {}  # the paths of files that are not UTF-8 on disk
    is_flushed: bool = False  # The files that still have these times are known to be on the disk itself.


class Record(Struct, frozen=True):
    """What ``<hash>.folder`` holds."""

    hashes: bytes
    names: bytes
    sizes: bytes  # of each blob, packed
    uses: Stored  # for its audiences and pins
    places: tuple[Place, ...]


class Folder:
    """Opens the blobs of a record, whose file is ``path``."""

    def __init__(self, record: Record, path: Path, listing: Listing | None = None) -> None:
        """Raises DecodeError."""
        self.record = record
        self.listing = listing or Listing(record.hashes, record.names)
        lengths = {len(record.sizes) - 8 * FIRST_FILE, *(len(place.modified_ns) for place in record.places)}
        if lengths != {8 * self.listing.files} or not record.places:
            raise DecodeError("folder", 0, "the record is damaged")
        self.uses = record.uses.held()
        self.sizes = memoryview(record.sizes).cast("q")
        self.size = sum(self.sizes[FIRST_FILE:])
        self.trees_path, self.stored_path = path.with_suffix(TREES_SUFFIX), path.with_suffix(FILES_SUFFIX)
        self._tree_starts = tree_starts(self.sizes)
        self._host_files = HostFiles()

    @property
    def has_data(self) -> bool:
        """Whether the store has the files."""
        return any(place.path is None for place in self.record.places)

    @property
    def stored_bytes(self) -> int:
        """What the folder takes of the quota."""
        return 0 if self.uses.is_cache else stored_bytes(self.listing, self.sizes, has_data=self.has_data)

    def as_held(self, place: Place | None = None) -> Held:
        """Return the folder at a place, by default its latest, in the terms of a single blob."""
        return replace(self.uses, size=self.size, path=(place or self.record.places[0]).path)

    def blobs(self) -> list[tuple[BlobHash, int]]:
        """Return hash and size of the sequence of hashes, the names and each file."""
        return [(self.listing.hash_at(index), size) for index, size in enumerate(self.sizes)]

    def path_of(self, place: Place) -> Path:
        """Return the folder, or the only file."""
        return Path(place.path) if place.path else self.stored_path

    def file_of(self, place: Place, index: int) -> str:
        """Return the path of a file."""
        spelling = place.spellings.get(index)
        below = os.fsdecode(spelling) if spelling else self.listing.below(index)
        return joined(place.path or str(self.stored_path), below)

    def intact(self, path: Path | None = None) -> Place | None:
        """Return any place, or that with this ``path``, at which all files are unchanged. This blocks."""
        for place in self.record.places if self.trees_path.exists() else ():
            if (path is None or is_same(path, self.path_of(place))) and all(
                self._stamp(place, index) for index in self.listing.indices
            ):
                return place
        return None

    def open(self, index: int) -> Source:
        """Open a blob for reading. Raises SourceChanged. This blocks."""
        trees = self.trees_path, self._tree_starts[index]
        if index < FIRST_FILE:
            return self.listing.open(index, *trees)
        for place in self.record.places:
            if stamp := self._stamp(place, index):
                return _File(Path(self.file_of(place, index)), stamp if place.path else None, *trees)
        raise changed(self.listing, index)

    def flushed_files(self, place: Place) -> set[Path]:
        """Return the files that are unchanged since they were flushed. Raises OSError. This blocks."""
        files = (Path(self.file_of(place, index)) for index in self.listing.indices)
        times = zip(files, memoryview(place.modified_ns).cast("q"), strict=True) if place.is_flushed else ()
        return {file for file, modified_ns in times if file.stat().st_mtime_ns == modified_ns}

    def _stamp(self, place: Place, index: int) -> Stamp | None:
        """Return the present stamp of a file, or None if it has lost its content."""
        path = self.file_of(place, index)
        recorded_ns = memoryview(place.modified_ns).cast("q")[index - FIRST_FILE]
        with suppress(OSError):
            status = os.stat(path)
            if not stat.S_ISREG(status.st_mode) or status.st_size != self.sizes[index]:
                return None
            # A copy of the profile has new modification times, and nobody else writes to the store.
            if not place.path or status.st_mtime_ns == recorded_ns:
                return stamp_of(status)
            times = HostFile(path, recorded_ns, 0), HostFile(path, status.st_mtime_ns, status.st_ctime_ns)
            if self._host_files.has_content(self.listing.hash_at(index), *times, is_doubted=False):
                return stamp_of(status)
        return None


class _File(Source):
    """A blob whose tree begins at ``tree_start`` in the trees of its folder."""

    def __init__(self, path: Path, stamp: Stamp | None, trees: Path, tree_start: int) -> None:
        super().__init__(path, stamp, trees)
        self._tree_start = tree_start

    def _pair(self, cut: int) -> bytes:
        return super()._pair(cut + self._tree_start // PAIR_BYTES * GROUP_CHUNKS)


class _Head(_File):
    """The hashes or the names, which are in memory."""

    def __init__(self, data: bytes, trees: Path | None, tree_start: int) -> None:
        self._file = io.BytesIO(data)  # type: ignore[assignment]
        self.stamp, self.size = (len(data), 0), len(data)
        self._tree_path, self._tree, self._tree_start = trees, None, tree_start

    def read(self, start: int, size: int) -> bytes:
        self._file.seek(start)
        return self._file.read(size)


def changed(listing: Listing, index: int) -> SourceChanged:
    """Return the error for a file that is no longer what the folder lists."""
    return SourceChanged("a file of the folder has changed: add it again", name=listing.name_at(index))


def joined(top: str, below: str) -> str:
    """Return the path of a file of the folder ``top``."""
    return extended(os.path.join(top, *below.split("/")) if below else top)


def packed(numbers: Iterable[int]) -> bytes:
    """Return 8 bytes for each number. All systems that the program runs on are little-endian."""
    return array("q", numbers).tobytes()


def tree_starts(sizes: Sequence[int]) -> Sequence[int]:
    """Return where ``<hash>.trees`` has the tree of each blob, and its size."""
    return array("q", accumulate(map(tree_bytes, sizes), initial=0))


def stored_bytes(listing: Listing, sizes: Sequence[int], *, has_data: bool) -> int:
    """Return what a folder takes of the quota."""
    return listed_bytes(listing) + sum(map(tree_bytes, sizes)) + (sum(sizes[FIRST_FILE:]) if has_data else 0)


def listed_bytes(listing: Listing) -> int:
    """Return about the size of a record with one place."""
    return sum(map(len, listing.head)) + 16 * listing.files
