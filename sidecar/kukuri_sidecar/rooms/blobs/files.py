"""Opens, reads and renames the files of the host. Everything here blocks: call it in a thread."""

from __future__ import annotations

import errno
import os
import shutil
import stat
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

from blake3 import blake3

from kukuri_sidecar.errors import DiskFull, FileError, FileExists, SourceChanged
from kukuri_sidecar.node.storage.own_databases import refuse_database
from kukuri_sidecar.node.storage.profile import with_retries
from kukuri_sidecar.rooms.blobs.cv_stack import right_edge
from kukuri_sidecar.rooms.blobs.long_paths import LONG_CHARS, extended
from kukuri_sidecar.rooms.blobs.web_mark import mark_as_downloaded
from kukuri_sidecar.wire.bao import GROUP_BYTES, GROUP_CHUNKS, Node, pair_offset, tree_of
from kukuri_sidecar.wire.chaining_values import CHUNK_BYTES, PAIR_BYTES, VALUE_BYTES, chunk_values
from kukuri_sidecar.wire.collection import as_text

Stamp = tuple[int, int]
"""Size and modification time in ns. A file counts as unchanged while it keeps them."""

_NONBLOCK = getattr(os, "O_NONBLOCK", 0)  # Without it, opening a FIFO would hang.


class _NamedError(OSError):
    """Its ``filename`` is a name in a collection."""


@contextmanager
def naming(name: str) -> Iterator[None]:
    """Tell which file of a folder has failed, as the detail ``name`` of SourceChanged or ``typed_errors``."""
    try:
        yield
    except _NamedError:
        raise
    except OSError as exc:
        raise _NamedError(exc.errno, exc.strerror or type(exc).__name__, as_text(name)) from exc
    except SourceChanged as exc:
        exc.details["name"] = as_text(name)
        raise


@contextmanager
def typed_errors(operation: str) -> Iterator[None]:
    """Turn an OSError into DiskFull or FileError. The text has no path, because it may end up in a report."""
    try:
        yield
    except OSError as exc:
        reason = exc.strerror or type(exc).__name__
        if exc.errno in (errno.ENOSPC, errno.EDQUOT):
            raise DiskFull("the disk is full: free some space, then call again to resume") from exc
        named = {"name": exc.filename} if isinstance(exc, _NamedError) else {}
        text = f"cannot {operation} the file: {reason}"
        raise FileError(text, operation=operation, reason=reason, **named) from exc


def stamp_of(status: os.stat_result) -> Stamp:
    """Return the stamp of a file."""
    return status.st_size, status.st_mtime_ns


def hash_of(path: Path) -> bytes:
    """Return the BLAKE3 hash of a file."""
    refuse_database(path)
    hasher = blake3()
    with path.open("rb") as file:
        while data := file.read(1 << 20):
            hasher.update(data)
    return hasher.digest()


def bytes_at(path: Path) -> int:
    """Return the size of a file, or of all in a folder; 0 if it has gone."""
    try:
        is_folder = path.is_dir() and not path.is_symlink()
        return (
            sum(map(bytes_at, Path(extended(path, LONG_CHARS)).iterdir()))
            if is_folder
            else path.lstat().st_size
        )
    except OSError:
        return 0


def free_bytes(folder: Path) -> int:
    """Return the free space of a folder's disk; 0 also if it is unknown."""
    try:
        return shutil.disk_usage(folder).free
    except OSError:
        return 0


def require_space(folder: Path, size: int) -> None:
    """Raise DiskFull if the folder's disk is known to lack ``size`` bytes."""
    if 0 < (free := free_bytes(folder)) < size:  # Some network and FUSE file systems always report 0.
        error = DiskFull(
            f"the disk lacks {size - free} bytes for this file: free some space, then call again"
        )
        error.lacking_bytes, error.folder = size - free, str(folder)
        raise error


def put_in_place(finished: Path, target: Path, *, overwrite: bool) -> None:
    """Give a download its mark and name. Raises FileExists, also if ``target`` has appeared a moment ago."""
    mark_as_downloaded(finished)
    if not overwrite:
        try:
            os.link(finished, target)
        except OSError:  # The target exists, or the file system has no hard links.
            refuse_existing(target)
        else:
            with_retries(finished.unlink)
            return
    inherit_access(finished, target)
    try:
        with_retries(lambda: finished.replace(target))
    except OSError:
        inherit_access(finished, target, is_partial=True)
        raise


def inherit_access(file: Path, replaced: Path, *, is_partial: bool = False) -> None:
    """Give a file the mode of the one that it will replace, and its group and owner where we may."""
    if sys.platform != "win32":
        with suppress(OSError):  # Nothing is replaced, or the file system has no modes.
            if not stat.S_ISREG((old := replaced.lstat()).st_mode):
                return
            # What a peer has sent never becomes setuid, and a download must be able to resume.
            mode = old.st_mode & 0o666 | 0o600 if is_partial else old.st_mode & 0o777
            descriptor = os.open(file, os.O_RDONLY | os.O_NOFOLLOW | _NONBLOCK)
            try:
                try:
                    os.fchown(descriptor, -1, old.st_gid)
                except OSError:  # Another group gets no more than everybody.
                    mode &= 0o707 | (mode & 0o007) << 3
                os.fchmod(descriptor, mode)
                if not is_partial:
                    os.fchown(descriptor, old.st_uid, -1)
            finally:
                os.close(descriptor)


def refuse_existing(target: Path) -> None:
    """Raise FileExists if anything has this path."""
    if os.path.lexists(target):
        raise FileExists("the file exists: choose another path, or pass `overwrite`")


class Source:
    """An open file whose reads raise SourceChanged once it differs from its ``stamp``."""

    def __init__(self, path: Path, stamp: Stamp | None = None, tree: Path | None = None) -> None:
        if not stat.S_ISREG(path.stat().st_mode):
            raise OSError(errno.EINVAL, "it is not a regular file")
        refuse_database(path)
        self._file = open(path, "rb", opener=lambda name, flags: os.open(name, flags | _NONBLOCK))  # noqa: SIM115
        self.stamp = stamp or stamp_of(os.fstat(self._file.fileno()))
        self.size = self.stamp[0]
        self._tree_path = tree
        self._tree: BinaryIO | None = None

    def close(self) -> None:
        """Close the file and its tree."""
        self._file.close()
        if self._tree:
            self._tree.close()

    def read(self, start: int, size: int) -> bytes:
        """Return up to ``size`` bytes."""
        self._file.seek(start)
        data = self._file.read(size)
        is_whole = len(data) == max(0, min(size, self.size - start))
        if not is_whole or stamp_of(os.fstat(self._file.fileno())) != self.stamp:
            raise SourceChanged("the file has changed: add it again")
        return data

    def respond(self, nodes: Sequence[Node]) -> bytes:
        """Return a part of a response. The data of its ``nodes`` must lie close together."""
        inner = [node for node in nodes if node[2] - node[0] <= GROUP_CHUNKS]
        first = inner[0][0] // GROUP_CHUNKS * GROUP_CHUNKS if inner else 0
        groups = -(-(inner[-1][2] - first) // GROUP_CHUNKS) if inner else 0
        data = memoryview(self.read(first * CHUNK_BYTES, groups * GROUP_BYTES))
        parts: list[bytes | memoryview] = []
        values, values_from = b"", 0
        edge: dict[int, bytes] = {}
        if any(cut < end and end * CHUNK_BYTES >= self.size for _, cut, end in inner):
            last = (self.size - 1) // GROUP_BYTES * GROUP_BYTES
            edge = right_edge(bytes(data[last - first * CHUNK_BYTES :]), last)
        for start, cut, end in nodes:
            if cut == end:
                parts.append(data[(start - first) * CHUNK_BYTES : (end - first) * CHUNK_BYTES])
            elif end - start > GROUP_CHUNKS:
                parts.append(self._pair(cut))
            elif cut in edge:  # sendme asks for the last chunk of every file in a folder.
                parts.append(edge[cut])
            else:  # The tree has no pairs inside a group.
                if start >= values_from + len(values) // VALUE_BYTES:
                    chunks = data[(start - first) * CHUNK_BYTES : (end - first) * CHUNK_BYTES]
                    values, values_from = chunk_values(bytes(chunks), start), start
                for low, high in (
                    (start - values_from, cut - values_from),
                    (cut - values_from, end - values_from),
                ):
                    parts.append(tree_of(values[low * VALUE_BYTES : high * VALUE_BYTES])[1])
        return b"".join(parts)

    def _pair(self, cut: int) -> bytes:
        assert self._tree_path is not None  # noqa: S101 - whoever serves a file passes its tree
        self._tree = self._tree or self._tree_path.open("rb")
        self._tree.seek(pair_offset(cut))
        return self._tree.read(PAIR_BYTES)
