"""The tar archive of a backup: a manifest, the files, and a checksum of all that comes before it."""

from __future__ import annotations

import os
import tarfile
import time
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import Annotated, NamedTuple

import msgspec
from blake3 import blake3

from kukuri_sidecar.errors import BackupDamaged, BackupTooNew
from kukuri_sidecar.node.storage.format import FORMAT
from kukuri_sidecar.node.storage.profile import FILE_MODE
from kukuri_sidecar.rooms.backup.amounts import Amount
from kukuri_sidecar.rooms.backup.contents import is_allowed
from kukuri_sidecar.rooms.backup.encryption import DAMAGED, PIECE_BYTES, TOO_NEW

MANIFEST, CHECKSUM = "kukuri-backup.json", "kukuri-backup.blake3"
SMALL_BYTES = 16 << 10  # The most that a name or the manifest may take.
MAX_TOPICS = 1_024  # The manifest names only so many, as no version reads a larger one.
_END = bytes(2 * tarfile.BLOCKSIZE)


class Member(NamedTuple):
    """A file. Its ``chunks`` must be read before the next member is."""

    name: str
    size: int
    chunks: Iterable[bytes]


class KeeperLimits(msgspec.Struct, frozen=True, omit_defaults=True):
    """A keeper's saved ``--files`` and ``--expire``. Earlier releases would refuse their files as members."""

    files: Annotated[int, msgspec.Meta(ge=0, lt=10**18)] | None = None
    expire: Annotated[int, msgspec.Meta(ge=0, lt=10**18)] | None = None


class Summary(msgspec.Struct, omit_defaults=True):
    """The state of the profile when it was backed up. docs/reference/profile.md explains the fields."""

    endpoint_id: str | None
    lists: list[str]
    topics: dict[str, int]
    damaged: list[str]
    repairs: list[str]
    host_id: str | None = None
    amounts: dict[str, Amount] | None = None
    keeper_limits: KeeperLimits | None = None

    @property
    def may_be_cut(self) -> bool:
        """Whether the backup with this manifest may have further topics."""
        return len(self.topics) >= MAX_TOPICS


class _Version(msgspec.Struct):
    version: int


class _Manifest(_Version):
    profile: Summary | None = None


def packed(members: Iterable[Member], summary: Summary | None = None) -> Iterator[bytes]:
    """Yield the chunks of an archive."""
    if summary:
        summary = msgspec.structs.replace(summary, topics=dict(islice(summary.topics.items(), MAX_TOPICS)))
    hasher, manifest = blake3(), msgspec.json.encode(_Manifest(FORMAT, summary))
    if summary and len(manifest) > SMALL_BYTES:  # The next backup then counts them in the archive.
        manifest = msgspec.json.encode(_Manifest(FORMAT, msgspec.structs.replace(summary, amounts=None)))
    for member in chain([Member(MANIFEST, len(manifest), [manifest])], members):
        for chunk in _blocks(member):
            hasher.update(chunk)
            yield chunk
    checksum = hasher.hexdigest().encode()
    yield from _blocks(Member(CHECKSUM, len(checksum), [checksum]))
    yield _END


def unpacked(chunks: Iterator[bytes]) -> tuple[Summary | None, Iterator[Member]]:
    """Return the summary and the files of an archive. They are known to be intact only after the last one."""
    source = _Source(chunks)
    if not source.starts_with(MANIFEST.encode()):
        raise BackupDamaged(
            "this file is not a backup of kukuri-sidecar; if it is compressed, unpack it first"
        )
    try:
        if msgspec.json.decode(manifest := _whole(source.member()), type=_Version).version > FORMAT:
            raise BackupTooNew(TOO_NEW)
        return msgspec.json.decode(manifest, type=_Manifest).profile, _members(source, chunks)
    except (ValueError, msgspec.DecodeError, RecursionError):
        raise BackupDamaged(DAMAGED) from None


def _members(source: _Source, chunks: Iterator[bytes]) -> Iterator[Member]:
    while True:
        checksum, member = source.hasher.hexdigest().encode(), source.member()
        if member.name == CHECKSUM:
            break
        if not is_allowed(member.name):
            raise BackupDamaged("the backup contains a file name that is not allowed in a profile")
        yield member
    if _whole(member) != checksum or source.read(len(_END)) != _END or any(chunks):
        raise BackupDamaged(DAMAGED)


def _blocks(member: Member) -> Iterator[bytes]:
    info = tarfile.TarInfo(member.name)
    info.size, info.mode, info.mtime = member.size, FILE_MODE, int(time.time())
    yield info.tobuf(tarfile.GNU_FORMAT)
    yield from member.chunks
    yield bytes(-member.size % tarfile.BLOCKSIZE)


def _whole(member: Member) -> bytes:
    if member.size > SMALL_BYTES:
        raise BackupDamaged(DAMAGED)
    return b"".join(member.chunks)


class _Source:
    """Reads plain files only. ``TarFile`` would keep every header, and read extensions of any size."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self.hasher = blake3()
        self._chunks = chunks
        self._rest = next(chunks, b"")

    def starts_with(self, prefix: bytes) -> bool:
        return self._rest.startswith(prefix)

    def read(self, size: int) -> bytes:
        while len(self._rest) < size:
            if not (chunk := next(self._chunks, b"")):
                raise BackupDamaged(DAMAGED)
            self._rest += chunk
        data, self._rest = self._rest[:size], self._rest[size:]
        self.hasher.update(data)
        return data

    def member(self, name: str | None = None) -> Member:
        try:
            info = tarfile.TarInfo.frombuf(self.read(tarfile.BLOCKSIZE), "utf-8", "surrogateescape")
            member = Member(name or info.name, info.size, self._content(info.size))
            if info.type == tarfile.GNUTYPE_LONGNAME and name is None:
                return self.member(os.fsdecode(_whole(member).rstrip(b"\0")))
        except (tarfile.TarError, UnicodeError):
            raise BackupDamaged(DAMAGED) from None
        if info.type != tarfile.REGTYPE or info.size < 0:
            raise BackupDamaged(DAMAGED)
        return member

    def _content(self, size: int) -> Iterator[bytes]:
        for at in range(0, size, PIECE_BYTES):
            yield self.read(min(PIECE_BYTES, size - at))
        self.read(-size % tarfile.BLOCKSIZE)
