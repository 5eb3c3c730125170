"""Encrypts a file for two people before it becomes a blob, and decrypts it for the host.

The plain text is no blob, so nothing can serve it. It is one of the copies of ``aliases.py``.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import BinaryIO
from weakref import WeakValueDictionary

import anyio
from anyio import from_thread, to_thread
from msgspec.structs import replace

from kukuri_sidecar.common_types import MAX_BLOB_BYTES
from kukuri_sidecar.errors import BlobCorrupt, BlobTooLarge, UnknownBlob
from kukuri_sidecar.node.storage.own_databases import refuse_database
from kukuri_sidecar.rooms.blobs import aliases
from kukuri_sidecar.rooms.blobs.adding import Adding
from kukuri_sidecar.rooms.blobs.drafts import Draft
from kukuri_sidecar.rooms.blobs.files import (
    Source,
    hash_of,
    inherit_access,
    put_in_place,
    refuse_existing,
    require_space,
    typed_errors,
)
from kukuri_sidecar.rooms.blobs.handing_out import copy_of
from kukuri_sidecar.rooms.blobs.partial import partial_path
from kukuri_sidecar.rooms.blobs.progress import NO_HASH, RequestId
from kukuri_sidecar.rooms.blobs.records import Unfinished, Use
from kukuri_sidecar.rooms.blobs.store import Store
from kukuri_sidecar.rooms.blobs.store_thread import StoreThread
from kukuri_sidecar.rooms.blobs.wanted import Got, Wanted
from kukuri_sidecar.rooms.blobs.web_mark import watching_marks
from kukuri_sidecar.wire.ids import BlobHash
from kukuri_sidecar.wire.keys import SecretStream
from kukuri_sidecar.wire.private_files import (
    HEADER_BYTES,
    KEY_BYTES,
    PIECE_BYTES,
    TAG_BYTES,
    encrypted_size,
    plain_size,
)


class PrivateFiles:
    """The calls of ``blob.add`` and ``blob.get`` for private files."""

    def __init__(self, thread: StoreThread, adding: Adding) -> None:
        self._thread, self._store, self._adding = thread, thread.store, adding
        self._turns: WeakValueDictionary[BlobHash, anyio.Lock] = WeakValueDictionary()

    async def add(
        self, content: Path | bytes, use: Use, request_id: RequestId
    ) -> tuple[BlobHash, int, bytes]:
        """Return the hash of the blob, the size of the content, and a new key."""
        key = os.urandom(KEY_BYTES)
        with ExitStack() as stack, typed_errors("read" if isinstance(content, Path) else "write"):
            if isinstance(content, Path):
                source = stack.enter_context(closing(await to_thread.run_sync(Source, content)))
                size, read = source.size, source.read
            else:
                size, read = len(content), lambda start, size: content[start : start + size]
            if (total := encrypted_size(size)) > MAX_BLOB_BYTES:
                raise BlobTooLarge(
                    "the file is too large: split it", size=size, limit=plain_size(MAX_BLOB_BYTES)
                )
            await self._thread.require_room(NO_HASH, total, has_data=True)
            scratch = await self._thread.scratch(stack)
            await to_thread.run_sync(_encrypt, key, read, size, scratch)
            draft, use = Draft(scratch, total, 0, total), replace(use, is_encrypted=True)
            blob_hash, _ = await self._adding.add(draft, use, request_id, copy=False)
        return blob_hash, size, key

    async def get(
        self, wanted: Wanted, key: bytes, use: Use, fetch: Callable[[Wanted], Awaitable[Got]]
    ) -> Got:
        """Have the blob fetched into the store, and return the plain file. Raises BlobCorrupt."""
        if wanted.target:
            await to_thread.run_sync(refuse_database, wanted.target)
            if not (wanted.overwrite or self._store.has(wanted.hash)):
                await to_thread.run_sync(refuse_existing, wanted.target)
        try:
            got = await fetch(
                replace(wanted, target=None, extension="", max_bytes=encrypted_size(wanted.max_bytes))
            )
        except BlobTooLarge as exc:
            size = plain_size(int(str(exc.details["size"])))
            text = f"the file has {size} bytes: raise `max_bytes` to fetch it"
            raise BlobTooLarge(text, size=size, limit=wanted.max_bytes) from None
        size = plain_size(got.size)
        async with self._turns.setdefault(wanted.hash, anyio.Lock()):
            with typed_errors("write"), watching_marks() as lost:
                # Without this proof, anybody could have an ordinary file deleted by calling it private.
                await to_thread.run_sync(_require_key, key, got.path)
                await self._thread.run(self._store.add_use, wanted.hash, replace(use, is_encrypted=True))
                if path := wanted.target:
                    await self._save(wanted, key, use, got.path, path)
                else:
                    path = await copy_of(
                        self._thread, wanted.hash, wanted.extension, size, partial(_decrypt, key)
                    )
        return replace(got, path=path, size=size, is_mark_lost=lost.is_set())

    async def _save(self, wanted: Wanted, key: bytes, use: Use, data: Path, target: Path) -> None:
        part = partial_path(target, wanted.hash, "plain")

        def write() -> None:
            part.unlink(missing_ok=True)
            part.touch(exist_ok=False)
            inherit_access(part, target, is_partial=True)
            _decrypt(key, data, part)
            with part.open("r+b") as file:
                os.fsync(file.fileno())
            if not (target.is_file() and not wanted.overwrite and hash_of(target) == hash_of(part)):
                put_in_place(part, target, overwrite=wanted.overwrite)

        record = Unfinished(wanted.hash.hex(), 0, str(target), use.audience, use.topic, is_plain=True)
        try:
            await self._thread.run(self._store.note_partial, part, record)
            await to_thread.run_sync(write)
        finally:
            with anyio.CancelScope(shield=True):
                await self._thread.run(self._store.forget_partial, str(part))


def open_plain(store: Store, blob_hash: BlobHash, size: int) -> Source:
    """Open the plain copy of a blob that has ``size`` bytes. Raises UnknownBlob. This blocks."""
    data = store.data_file(blob_hash)
    for copy in aliases.of(data):
        if aliases.is_fresh(copy, data, plain_size(size)):
            return Source(copy)
    raise UnknownBlob("this file is private: fetch it with `blob.get` and its ticket", providers={})


def _encrypt(key: bytes, read: Callable[[int, int], bytes], size: int, target: Path) -> None:
    require_space(target.parent, encrypted_size(size))
    stream = SecretStream(key)
    with target.open("wb") as file:
        file.write(stream.header)
        for start in range(0, size + 1, PIECE_BYTES):
            from_thread.check_cancelled()
            file.write(stream.push(read(start, PIECE_BYTES), is_last=start + PIECE_BYTES > size))


def _require_key(key: bytes, data: Path) -> None:
    with data.open("rb") as file:
        next(_pieces(key, file))


def _decrypt(key: bytes, data: Path, target: Path) -> None:
    require_space(target.parent, plain_size(data.stat().st_size))
    with data.open("rb") as source, target.open("wb") as file:
        for piece in _pieces(key, source):
            from_thread.check_cancelled()
            file.write(piece)


def _pieces(key: bytes, file: BinaryIO) -> Iterator[bytes]:
    stream = SecretStream(key, file.read(HEADER_BYTES).ljust(HEADER_BYTES))
    while not stream.has_ended:
        sealed = file.read(PIECE_BYTES + TAG_BYTES)
        piece = stream.pull(sealed) if len(sealed) >= TAG_BYTES else None
        if piece is None or stream.has_ended != (len(piece) < PIECE_BYTES):
            raise BlobCorrupt(
                "the key in the ticket does not open this file: ask its sender to send it again"
            )
        yield piece
