"""What the node holds: for each blob a record and its tree, and the data unless the host keeps the file.

All methods that touch the disk block: call them in a thread, one at a time.
"""

from __future__ import annotations

import logging
import os
import shutil
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec import Struct

from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.node.blobs.constants import MAX_BLOBS
from kukuri_sidecar.node.blobs.files import Source, Stamp, stamp_of
from kukuri_sidecar.node.blobs.ownership import BLOB_NAME, PARTIAL_NAME, SCRATCH_NAME, fits_its_name, is_plain
from kukuri_sidecar.node.storage.profile import DIRECTORY_MODE, FILE_MODE, backup_path, with_retries
from kukuri_sidecar.wire.bao import GROUP_BYTES, tree_bytes
from kukuri_sidecar.wire.ids import BlobHash, TopicId

EVERYBODY = "public"  # An audience is this, or the id of a private topic in hex.
PARTIAL_KEPT_S = 86_400.0
MAX_PARTIALS = 64  # Beyond this number of interrupted downloads, the oldest are removed early.
PARTIAL_SUFFIX, TREE_SUFFIX = ".part", ".tree"
_PARTIALS = "partials.json"

_log = logging.getLogger(__name__)


class Held(Struct, frozen=True):
    """The record of a blob. ``path`` is the host's file, or None if the store has the data."""

    size: int
    modified_ns: int
    path: str | None
    audiences: tuple[str, ...]

    @property
    def stored_bytes(self) -> int:
        """What the blob takes of the quota."""
        return tree_bytes(self.size) + (0 if self.path else self.size)


class Unfinished(Struct, frozen=True):
    """The record of a partial file."""

    hash: str
    size: int
    target: str | None
    audience: str


class Store:
    """The folder of blobs in the profile. A node without a profile has a temporary folder."""

    def __init__(self, folder: Path | None) -> None:
        self.held: dict[BlobHash, Held] = {}
        self.unfinished: dict[str, Unfinished] = {}  # by the path of the partial file, oldest first
        self.is_loaded = False
        self._folder = folder
        self._is_temporary = folder is None

    @property
    def used_bytes(self) -> int:
        """The size of the stored data and trees, with that which partial files in the store will reach."""
        coming = sum(one.size for one in list(self.unfinished.values()) if one.target is None)
        return coming + sum(one.stored_bytes for one in list(self.held.values()))

    def load(self) -> None:
        """Read the records, and delete what a crash has left without one. A second call does nothing."""
        if self.is_loaded:
            return
        files = sorted(self._folder.iterdir()) if self._folder and self._folder.exists() else []
        for file in files:
            try:
                if file.name == _PARTIALS and file.is_file():
                    self.unfinished = _read_partials(file)
                elif file.suffix == ".json" and BLOB_NAME.fullmatch(file.name) and file.is_file():
                    self.held[BlobHash.from_hex(file.stem)] = _read_held(file)
            except (OSError, msgspec.DecodeError) as exc:
                _log.warning("a file of the blob store is ignored: %s", type(exc).__name__)
        names = {file.name for file in files}
        for file in files:
            with suppress(OSError):  # Some file systems have no modes, and the next load tries again.
                if not (is_plain(file) and self._is_ours(file)):
                    continue
                has_record = file.suffix == ".json" or f"{file.stem}.json" in names
                if has_record or PARTIAL_NAME.fullmatch(file.name):
                    if file.stat().st_mode & 0o077:
                        file.chmod(FILE_MODE)
                else:
                    file.unlink()
        self.is_loaded = True

    def close(self) -> None:
        """Delete a temporary store, except for files that the host has put there."""
        if self._is_temporary and self._folder:
            with suppress(OSError):
                for file in sorted(self._folder.iterdir()):
                    with suppress(OSError):
                        if self._is_ours(file):
                            file.unlink()
                self._folder.rmdir()

    def is_private(self, topic_id: TopicId) -> bool:
        """Return whether a blob or a partial file belongs to a private topic with this id."""
        audience = topic_id.hex()
        is_held = any(audience in one.audiences for one in list(self.held.values()))
        return is_held or any(one.audience == audience for one in list(self.unfinished.values()))

    def file(self, name: str) -> Path:
        """Return a path in the store, whose folder then exists."""
        if self._folder is None:
            self._folder = Path(tempfile.mkdtemp(prefix="kukuri-blobs-"))
        elif not self._folder.exists():
            self._folder.mkdir(DIRECTORY_MODE)
        return self._folder / name

    def scratch(self) -> Path:
        """Return a new, empty file in the store, which is renamed or deleted later."""
        path = self.file(f"{os.urandom(8).hex()}.new")
        path.touch(FILE_MODE, exist_ok=False)
        return path

    def make_way(self, name: str) -> Path:
        """Return a path in the store that may be replaced. A damaged or foreign file there is moved aside."""
        file = self.file(name)
        if os.path.lexists(file) and not self._is_ours(file):
            backup = backup_path(file)
            with_retries(lambda: file.rename(backup))
            _log.warning("a damaged or foreign file in the blob store is kept as *%s", backup.suffix)
        return file

    def path_of(self, blob_hash: BlobHash, held: Held) -> Path:
        """Return the file that has the data."""
        return Path(held.path) if held.path else self.file(f"{blob_hash.hex()}.data")

    def open(self, blob_hash: BlobHash, held: Held) -> Source:
        """Open a blob for reading."""
        # A copy of the profile has new modification times, and nobody else writes to the store.
        stamp = (held.size, held.modified_ns) if held.path else None
        return Source(self.path_of(blob_hash, held), stamp, self.file(blob_hash.hex() + TREE_SUFFIX))

    def intact(self, blob_hash: BlobHash) -> Held | None:
        """Return the record of a blob whose file is still there and unchanged."""
        if held := self.held.get(blob_hash):
            with suppress(OSError):
                size, modified_ns = stamp_of(self.path_of(blob_hash, held).stat())
                if size == held.size and (held.path is None or modified_ns == held.modified_ns):
                    return held
        return None

    def has_tree(self, blob_hash: BlobHash) -> bool:
        """Return whether the blob's tree is already there."""
        return blob_hash in self.held and self.file(blob_hash.hex() + TREE_SUFFIX).exists()

    def require_room(self, blob_hash: BlobHash, size: int, quota: int, *, has_data: bool) -> None:
        """Raise LimitReached unless the store can take the blob."""
        held = self.held.get(blob_hash)
        advice = "remove some with `blob.remove`"
        if held is None and len(self.held) >= MAX_BLOBS:
            text = f"the store has {MAX_BLOBS} blobs: {advice}"
            raise LimitReached(text, limit="blobs", max=MAX_BLOBS, retry_at_ms=None)
        more = tree_bytes(size) + (size if has_data else 0) - (held.stored_bytes if held else 0)
        if more > 0 and self.used_bytes + more > quota:
            text = f"the store of blobs is full: {advice}, or raise `limits.blob_store_bytes`"
            raise LimitReached(text, limit="blob_store_bytes", max=quota, retry_at_ms=None)

    def keep(
        self, blob_hash: BlobHash, stamp: Stamp, path: Path | None, audience: str, tree: Path | None
    ) -> Held:
        """Record a blob, and move its ``tree`` into the store. Data in the store stays there."""
        before = self.held.get(blob_hash)
        if tree:
            stored = self.scratch()
            shutil.move(tree, stored)
            with suppress(OSError):  # An older sidecar may have begun the download.
                stored.chmod(FILE_MODE)
            self._replace(stored, blob_hash.hex() + TREE_SUFFIX)
        if before and before.path is None and self.intact(blob_hash):
            path = None
        elif before and before.path is None and path and path != self.path_of(blob_hash, before):
            with suppress(OSError):  # The damaged copy would stay for good, as no record names it any more.
                self.path_of(blob_hash, before).unlink()
        audiences = tuple(dict.fromkeys((*(before.audiences if before else ()), audience)))
        held = Held(*stamp, str(path) if path else None, audiences)
        self.write(f"{blob_hash.hex()}.json", msgspec.json.encode(held))
        self.held[blob_hash] = held
        return held

    def remove(self, blob_hash: BlobHash) -> bool:
        """Forget a blob and its partial files; return whether there was any. The host's file stays."""
        partials = [path for path, one in self.unfinished.items() if one.hash == blob_hash.hex()]
        for path in partials:
            self.forget_partial(path)
        if (held := self.held.pop(blob_hash, None)) is None:
            return bool(partials)
        with_retries(lambda: self.file(f"{blob_hash.hex()}.json").unlink(missing_ok=True))
        for suffix in _stored_suffixes(held):
            with suppress(OSError):  # Windows keeps a file that is being served; the next load deletes it.
                self.file(blob_hash.hex() + suffix).unlink()
        with suppress(OSError):
            if (tree := self.file(blob_hash.hex() + TREE_SUFFIX)).exists() and self._is_ours(tree):
                tree.unlink()
        return True

    def note_partial(self, path: Path, record: Unfinished) -> None:
        """Record a partial file, so that it can be listed and expires."""
        self.unfinished.pop(str(path), None)
        self.unfinished[str(path)] = record
        self.write(_PARTIALS, msgspec.json.encode(self.unfinished))
        for old in list(self.unfinished)[:-MAX_PARTIALS]:
            self.forget_partial(old)

    def forget_partial(self, path: str) -> None:
        """Delete a partial file, if it still exists, and its record."""
        for name in (path, path + TREE_SUFFIX) if path.endswith(PARTIAL_SUFFIX) else ():
            with suppress(OSError):
                os.unlink(name)
        if self.unfinished.pop(path, None):
            self.write(_PARTIALS, msgspec.json.encode(self.unfinished))

    def expire(self, now_s: float) -> None:
        """Delete the partial files that have not grown for ``PARTIAL_KEPT_S``."""
        for path in list(self.unfinished):
            if not os.path.exists(path) or os.path.getmtime(path) + PARTIAL_KEPT_S <= now_s:
                self.forget_partial(path)

    def write(self, name: str, data: bytes) -> None:
        """Replace a file of the store atomically."""
        scratch = self.scratch()
        try:
            scratch.write_bytes(data)
            self._replace(scratch, name)
        finally:
            scratch.unlink(missing_ok=True)

    def _replace(self, scratch: Path, name: str) -> None:
        if not self._is_temporary:
            with scratch.open("r+b") as file:
                os.fsync(file.fileno())
            if sys.platform == "win32":
                from kukuri_sidecar.node.storage.windows import close_to_others

                with suppress(OSError):  # Some file systems have no access lists.
                    close_to_others(scratch)
        target = self.make_way(name)
        with_retries(lambda: scratch.replace(target))

    def _is_ours(self, file: Path) -> bool:
        """Return whether the store has made a file. Its name is not enough: a record or its content tells."""
        name = file.name
        if SCRATCH_NAME.fullmatch(name) or PARTIAL_NAME.fullmatch(name):
            return is_plain(file)
        if name == _PARTIALS:
            try:
                return file.is_file() and _read_partials(file) is not None
            except msgspec.DecodeError:
                return False
        if not BLOB_NAME.fullmatch(name):
            return False
        held = self.held.get(BlobHash.from_hex(file.stem))
        if file.suffix == ".json":
            return held is not None
        if held and file.suffix in _stored_suffixes(held):
            return True
        is_the_hosts = held is not None and file.suffix == ".data"
        return not is_the_hosts and is_plain(file) and fits_its_name(file)


def _stored_suffixes(held: Held) -> list[str]:
    """Return the files that a record proves to be ours. A blob of one group need not have a tree."""
    return [*([] if held.path else [".data"]), *([TREE_SUFFIX] if held.size > GROUP_BYTES else [])]


def _read_held(file: Path) -> Held:
    return msgspec.json.decode(file.read_bytes(), type=Held)


def _read_partials(file: Path) -> dict[str, Unfinished]:
    return msgspec.json.decode(file.read_bytes(), type=dict[str, Unfinished])
