"""Where a node holds a topic's files by itself: in the blob store, or in a folder of sealed files."""

from __future__ import annotations

import os
import re
import shutil
import tempfile
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Protocol

import anyio
from anyio import to_thread
from msgspec.structs import replace

from kukuri_sidecar.common_types import MAX_BLOB_BYTES
from kukuri_sidecar.errors import BlobTooLarge, DiskFull, FileError, SidecarError, UnknownBlob
from kukuri_sidecar.node.blobs.blobs import Blobs
from kukuri_sidecar.node.blobs.files import require_space, typed_errors
from kukuri_sidecar.node.blobs.wanted import Got, Wanted
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.room_files.index import File, Index
from kukuri_sidecar.node.room_files.questions import STALL_S, Answer, asking
from kukuri_sidecar.node.storage.profile import DIRECTORY_MODE, FILE_MODE, with_retries
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.wire.addr import HostPort, PeerHint
from kukuri_sidecar.wire.blob_request import decode_blob_ticket
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash, TopicId
from kukuri_sidecar.wire.room_files import SEALED_NAME_BYTES, Status, name_of

WRITE_BYTES = 1 << 20
_SEALED_NAME = re.compile(rf"([0-9a-f]{{{2 * SEALED_NAME_BYTES}}})(\.new)?")

Admit = Callable[[int], Awaitable[bool]]
"""Makes room for a file of this size, or returns False."""


class Site(Protocol):
    """What the parts of this package share; ``room.Rooms`` implements it."""

    peers: PeerPool
    blobs: Blobs
    index: Index
    cache: CacheShelf
    sealed: SealedShelf

    def by_hint(self, hint: bytes) -> Topic | None:
        """Return the joined topic with this ``topic_hint``."""

    def is_keeper(self, topic: Topic) -> bool:
        """Return whether we keep a topic's files for its members."""


class CacheShelf:
    """Files that we can read, as caches in the blob store. ``get`` also asks keepers."""

    def __init__(self, blobs: Blobs, get: Callable[[Wanted], Awaitable[Got]]) -> None:
        self._blobs = blobs
        self._get = get

    async def names(self, topic_id: TopicId) -> dict[bytes, None]:
        """Return what is stored for a topic."""
        store, topic = await self._blobs.transfers.loaded(), topic_id.hex()
        singles = [one for one, held in store.in_topic(topic_id).items() if topic in held.cached_in]
        folders = [one for one, folder in store.folders.held.copy().items() if topic in folder.uses.cached_in]
        return {
            name_of(one, is_collection=is_folder): None
            for is_folder, some in ((False, singles), (True, folders))
            for one in some
        }

    async def fetch(self, topic: Topic, file: File, admit: Admit) -> bool:
        """Return whether the file has got room, and is stored. Raises the errors of ``blob.get``."""
        addr, blob_hash = decode_blob_ticket(file.ticket or "")
        hosts = tuple(HostPort(*address) for address in addr.direct if address.port)
        wanted = Wanted(
            hash=blob_hash,
            ticket_peer=PeerHint(addr.endpoint_id, hosts, addr.relay_urls),
            peers=(),
            topic_id=topic.topic_id,
            target=None,
            overwrite=False,
            max_bytes=0,
            timeout_s=STALL_S,
            request_id=None,
            is_cache=True,
            is_collection=bool(file.name[-1]),
        )
        try:  # A ticket has no size, but the refusal does.
            size = (await self._get(wanted)).size
        except BlobTooLarge as exc:
            size = int(str(exc.details["size"]))
        if is_admitted := await admit(size):
            await self._get(replace(wanted, max_bytes=min(size, MAX_BLOB_BYTES)))
        return is_admitted

    async def remove(self, topic_id: TopicId, name: bytes) -> None:
        """Delete a file, unless the host holds it too."""
        await self._blobs.transfers.remove_cache(BlobHash(name[:ID_BYTES]), topic_id)


class SealedShelf:
    """Files of private topics as a keeper gets them. Without a ``folder`` they last as long as the node."""

    def __init__(self, peers: PeerPool, folder: Path | None) -> None:
        self._peers = peers
        self._folder = folder
        self._is_temporary = folder is None
        self._postponed: dict[Path, None] = {}
        self._lock = anyio.Lock()  # A postponed deletion must not hit a file that is stored anew.

    def path(self, topic_id: TopicId, name: bytes) -> Path:
        """Return where a file lies."""
        return self._of(topic_id) / name.hex()

    def close(self) -> None:
        """Delete a temporary folder."""
        if self._is_temporary and self._folder:
            shutil.rmtree(self._folder, ignore_errors=True)

    async def names(self, topic_id: TopicId) -> dict[bytes, None]:
        """Return what is stored for a topic, and delete what a crash has left unfinished."""

        def read() -> dict[bytes, None]:
            folder, names = self._of(topic_id), dict[bytes, None]()
            for match in filter(
                None, map(_SEALED_NAME.fullmatch, sorted(os.listdir(folder)) if folder.exists() else ())
            ):
                if match[2]:
                    (folder / match[0]).unlink()
                else:
                    names[bytes.fromhex(match[1])] = None
            return names

        with typed_errors("read"):
            return await to_thread.run_sync(read)

    async def fetch(self, topic: Topic, file: File, admit: Admit) -> bool:
        """Return whether the file has got room, and is stored. We cannot verify it, so we ask no keeper."""
        members = [peer for peer in topic.join.neighbors if topic.roles.get(peer) == "member"]
        is_near = self._peers.connection(file.author) is not None
        for peer in dict.fromkeys([*([file.author] if is_near else ()), *members, file.author]):
            try:
                async with asking(self._peers, topic, peer, file.name, wants_data=True) as answer:
                    if answer.status is not Status.HELD:
                        continue
                    if is_admitted := await admit(answer.size):
                        await self._store(self.path(topic.topic_id, file.name), answer)
                    return is_admitted
            except (DiskFull, FileError):
                raise
            except SidecarError:
                continue
        raise UnknownBlob("no member that is online has the file", providers={})

    async def remove(self, topic_id: TopicId, name: bytes) -> None:
        """Delete a file."""
        path = self.path(topic_id, name)
        self._postponed[path] = None
        with typed_errors("write"):
            await to_thread.run_sync(with_retries, lambda: path.unlink(missing_ok=True))
        self._postponed.pop(path, None)

    async def remove_postponed(self) -> None:
        """Delete the files that Windows has refused to delete while they were sent."""
        for path in list(self._postponed):
            async with self._lock:
                if path in self._postponed:
                    with suppress(OSError):
                        await anyio.Path(path).unlink(missing_ok=True)
                        self._postponed.pop(path, None)

    async def _store(self, path: Path, answer: Answer) -> None:
        new = path.with_suffix(".new")

        def prepare() -> None:
            for folder in (path.parent.parent, path.parent):
                folder.mkdir(DIRECTORY_MODE, exist_ok=True)
            require_space(path.parent, answer.size)
            new.touch(FILE_MODE)

        try:
            with typed_errors("write"):
                await to_thread.run_sync(prepare)
                with await to_thread.run_sync(new.open, "wb") as file:
                    for start in range(0, answer.size, WRITE_BYTES):
                        await to_thread.run_sync(
                            file.write, await answer.read(min(WRITE_BYTES, answer.size - start))
                        )
                    await to_thread.run_sync(file.flush)
                    await to_thread.run_sync(os.fsync, file.fileno())
                async with self._lock:
                    self._postponed.pop(path, None)
                    await to_thread.run_sync(with_retries, lambda: new.replace(path))
        finally:
            with suppress(OSError):
                new.unlink()

    def _of(self, topic_id: TopicId) -> Path:
        self._folder = self._folder or Path(tempfile.mkdtemp(prefix="kukuri-sealed-"))
        return self._folder / topic_id.hex()[:32]
