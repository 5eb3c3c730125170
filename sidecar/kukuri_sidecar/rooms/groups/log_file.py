"""A group's log on the disk: records one after the other, each with its length and a checksum."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.durable import sync
from kukuri_sidecar.node.storage.profile import Profile, backup_path
from kukuri_sidecar.node.storage.trouble import Trouble, trouble_of
from kukuri_sidecar.wire.group_log import MAX_RECORD_BYTES
from kukuri_sidecar.wire.hashes import content_hash

HEADER = b"kukuri-sidecar group log 1\n"
SWEPT = b""  # This entry says that the history has followed the retractions before it.
NOTE = b"\0"  # An entry that begins with this is no record, and stays on this device.
RECEIPT = b"\1"  # The same; a device and the id of a record that it holds follow. See also ``NOBODY``.
SEEN = b"\2"  # The same; the id of an invitation's record and the time at which it was saved follow.
VERSION = b"\3"  # The same; a device and the version of the log that it reads follow.
_LENGTH_BYTES, _CHECK_BYTES = 2, 6


class LogFile:
    """Appends and never rewrites. Both methods block, and are for the storage thread."""

    def __init__(self, profile: Profile, name: str, *, repairs: bool = True) -> None:
        """Unless it ``repairs``, reading neither cuts the file nor reports trouble."""
        self._profile, self._repairs = profile, repairs
        self._name = name
        self._path = profile.path / name
        self._torn_at: int | None = None

    def read(self) -> Iterator[bytes]:
        """Yield the entries up to the first damage, and cut the file there. Members have the rest."""
        try:
            with self._path.open("rb") as file:
                end = len(HEADER) if file.read(len(HEADER)) == HEADER else 0
                while end and (head := file.read(_LENGTH_BYTES)):
                    content = file.read(int.from_bytes(head))
                    if file.read(_CHECK_BYTES) != _checksum(content):
                        break
                    yield content
                    end = file.tell()
                rest = os.fstat(file.fileno()).st_size - end
            if rest and self._repairs:
                self._cut(end, is_torn=bool(end) and rest <= MAX_RECORD_BYTES)
        except FileNotFoundError:
            return
        except (OSError, StorageError) as exc:
            if self._repairs:
                self._profile.report(self._name, trouble_of(exc))

    def append(self, contents: Sequence[bytes]) -> Trouble | None:
        """Put entries on the disk itself; return why that has failed."""
        data = b"".join(len(one).to_bytes(_LENGTH_BYTES) + one + _checksum(one) for one in contents)
        trouble = None
        try:
            if not os.path.lexists(self._path):
                self._profile.write(self._name, HEADER)
            with self._path.open("ab", buffering=0) as file:
                if self._torn_at is not None:  # `read` would drop whatever follows a torn entry.
                    file.truncate(self._torn_at)
                self._torn_at = os.fstat(file.fileno()).st_size
                try:
                    while data:
                        data = data[file.write(data) :]
                    sync(file.fileno(), self._name)
                except OSError:
                    with suppress(OSError):
                        file.truncate(self._torn_at)
                    raise
                self._torn_at = None
        except (OSError, StorageError) as exc:
            trouble = trouble_of(exc)
        self._profile.report(self._name, trouble)
        return trouble

    def _cut(self, end: int, *, is_torn: bool) -> None:
        from shutil import copy

        try:  # Even a short rest may be damage, and have the only copy of a secret.
            copy(self._path, backup_path(self._path))
        except OSError:
            if not is_torn:
                raise
        if end:
            os.truncate(self._path, end)
        else:
            self._profile.remove(self._name)


def without_later_sweeps(data: bytes, size: int) -> bytes:
    """Return a log for a copy of the history that was begun when the log had ``size`` bytes."""
    kept, at = bytearray(data[: len(HEADER)]), len(HEADER)
    while at < len(data):
        length = int.from_bytes(data[at : at + _LENGTH_BYTES])
        end = at + _LENGTH_BYTES + length + _CHECK_BYTES
        if length or end <= size:
            kept += data[at:end]
        at = end
    return bytes(kept)


def is_intact(data: bytes) -> bool:
    """Return whether a log is undamaged. Its last entry may be unfinished, as it is while it is written."""
    at = len(HEADER)
    while True:
        length = int.from_bytes(data[at : (start := at + _LENGTH_BYTES)])
        if (at := start + length + _CHECK_BYTES) > len(data):
            return data.startswith(HEADER) and len(data) - start <= MAX_RECORD_BYTES + _CHECK_BYTES
        if data[start + length : at] != _checksum(data[start : start + length]):
            return False


def _checksum(content: bytes) -> bytes:
    return content_hash(content)[:_CHECK_BYTES]
