"""A download so far: its groups and their tree in two files beside the target, or one group in memory."""

from __future__ import annotations

import os
import sys
from contextlib import closing
from io import BufferedWriter, FileIO
from pathlib import Path

from anyio import to_thread
from blake3 import blake3

from kukuri_sidecar.node.storage.profile import FILE_MODE
from kukuri_sidecar.rooms.blobs.directory import PARTIAL_SUFFIX, TREE_SUFFIX
from kukuri_sidecar.rooms.blobs.files import Source, inherit_access, require_space
from kukuri_sidecar.rooms.blobs.hashing import first_false, hash_up_to
from kukuri_sidecar.wire.bao import GROUP_BYTES
from kukuri_sidecar.wire.chaining_values import PAIR_BYTES
from kukuri_sidecar.wire.ids import BlobHash

NAME_CHARS = 48  # With this much of the target's name, ours stays below 255 bytes.
_NO_LINK = getattr(os, "O_NOFOLLOW", 0)  # In a shared folder, somebody may have put a link at our name.


def partial_path(target: Path, blob_hash: BlobHash, audience: str) -> Path:
    """Return where a download is written. Another audience must not get what one has supplied."""
    mark = blake3(blob_hash + audience.encode() + os.fsencode(target.name)).hexdigest(6)
    return target.with_name(f"{target.name[:NAME_CHARS]}.{mark}{PARTIAL_SUFFIX}")


class Partial:
    """Grows by whole groups. Its data is unverified until ``verify`` has returned None."""

    def __init__(self, path: Path, blob_hash: BlobHash, size: int, *, is_in_store: bool) -> None:
        """Open or create the files. This blocks."""
        self.path, self.tree_path = path, Path(f"{path}{TREE_SUFFIX}")
        self.size = size
        self._hash = blob_hash
        self._hasher = blake3()
        self._data = _open(path, FILE_MODE if is_in_store else 0o666)  # The host's file follows the umask.
        try:
            self._tree = _open(self.tree_path, FILE_MODE)
        except OSError:
            self._data.close()
            raise
        groups = min(
            self._data.seek(0, os.SEEK_END) // GROUP_BYTES,
            self._tree.seek(0, os.SEEK_END) // PAIR_BYTES,
            max(0, size - 1) // GROUP_BYTES,
        )
        self.written = groups * GROUP_BYTES
        self._is_resumed = bool(groups)

    def close(self) -> None:
        """Close the files, which stay."""
        self._data.close()
        self._tree.close()

    async def go_on_at(self, offset: int) -> None:
        """Drop all from ``offset`` on, which is the start of a group."""

        def cut() -> Source:
            for file, size in ((self._data, offset), (self._tree, offset // GROUP_BYTES * PAIR_BYTES)):
                file.truncate(size)
                file.seek(size)
            return Source(self.path)

        with closing(await to_thread.run_sync(cut)) as source:
            self._hasher = await hash_up_to(source, offset)
        self.written = offset

    def append(self, data: bytes, tree: bytes) -> None:
        """Write the next groups. This blocks."""
        for file, more in ((self._tree, tree), (self._data, data)):
            rest = memoryview(more)
            while rest:
                rest = rest[file.write(rest) :]
        self._hasher.update(data)
        if sys.platform == "linux":  # This starts the disk's work now, so the last flush has little left.
            os.posix_fadvise(self._data.fileno(), self.written, len(data), os.POSIX_FADV_DONTNEED)
        self.written += len(data)

    async def verify(self) -> int | None:
        """Return the offset of the first false group of the complete file, if it has one."""
        has_false_data = self._hasher.digest() != self._hash
        if not (has_false_data or self._is_resumed):  # A crash may have damaged the tree alone.
            return None
        with (
            closing(await to_thread.run_sync(Source, self.path)) as source,
            await to_thread.run_sync(self.tree_path.open, "rb") as tree,
        ):
            offset = await first_false(self._hash, source, tree, has_false_data=has_false_data)
        return (offset or 0) if has_false_data else offset

    def flush(self) -> None:
        """Write the verified file through to the disk, and close it. This blocks."""
        os.fsync(self._data.fileno())
        self.close()


class InMemory:
    """Stands for a ``Partial`` of at most ``GROUP_BYTES``, which has no tree and nothing to resume."""

    def __init__(self, blob_hash: BlobHash, size: int) -> None:
        self.size = size
        self._hash = blob_hash
        self._data = b""

    @property
    def written(self) -> int:
        """How many bytes have come."""
        return len(self._data)

    async def go_on_at(self, offset: int) -> None:
        """Drop all from ``offset`` on."""
        self._data = self._data[:offset]

    def append(self, data: bytes, _tree: bytes) -> None:
        """Take the group."""
        self._data += data

    async def verify(self) -> int | None:
        """Return 0, the offset of the group, if it is false."""
        return None if blake3(self._data).digest() == self._hash else 0

    def save(self, path: Path, target: Path | None) -> None:
        """Write the verified data through to a file in the store, or beside a ``target``. This blocks."""
        require_space(path.parent, self.size)
        with BufferedWriter(_open(path, 0o666 if target else FILE_MODE)) as file:
            if target:
                inherit_access(path, target, is_partial=True)
            file.write(self._data)
            file.truncate()
            file.flush()
            os.fsync(file.fileno())


def _open(path: Path, mode: int) -> FileIO:
    """Open without a buffer, so that a full disk shows at the write and not at the close."""
    return open(path, "r+b", 0, opener=lambda name, flags: os.open(name, flags | os.O_CREAT | _NO_LINK, mode))
