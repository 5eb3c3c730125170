"""Where a node holds a topic's files by itself: in the blob store, or in a folder of sealed files."""

from __future__ import annotations

import os
import re
import shutil
import tempfile
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO, Protocol

import anyio
from anyio import to_thread
from msgspec.structs import replace

from kukuri_sidecar.common_types import MAX_BLOB_BYTES
from kukuri_sidecar.errors import (
    BlobTooLarge,
    DiskFull,
    FileError,
    SidecarError,
    TransferStalled,
    UnknownBlob,
)
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.storage.durable import sync_all
from kukuri_sidecar.node.storage.profile import DIRECTORY_MODE, FILE_MODE, with_retries
from kukuri_sidecar.node.topics.admission import is_entitled
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.pins import Cause, PinKind, deleted_by
from kukuri_sidecar.rooms.blobs.blobs import Blobs
from kukuri_sidecar.rooms.blobs.files import bytes_at, typed_errors
from kukuri_sidecar.rooms.blobs.wanted import Got, Wanted
from kukuri_sidecar.rooms.groups.service import Groups
from kukuri_sidecar.rooms.room_files.index import File, Index
from kukuri_sidecar.rooms.room_files.questions import STALL_S, Answer, asking
from kukuri_sidecar.rooms.room_files.space import Space, can_write, space_at
from kukuri_sidecar.wire.addr import HostPort, PeerHint
from kukuri_sidecar.wire.blob_request import decode_blob_ticket
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash, EndpointId, TopicId
from kukuri_sidecar.wire.room_files import (
    SEAL_BYTES,
    SEALED_NAME_BYTES,
    SEALED_PIECE_BYTES,
    Hold,
    Resume,
    Status,
    mark_of,
    name_of,
)

# A keeper cannot verify data, so it resumes only a file that it has flushed and then renamed.
WRITING, INTERRUPTED = ".new", ".part"
EVICTED = deleted_by(Cause.OUT_OF_SPACE)
_SEALED_NAME = re.compile(rf"([0-9a-f]{{{2 * SEALED_NAME_BYTES}}})(\.new|\.part|)")

Admit = Callable[[int, int], Awaitable[bool]]
"""Takes a file's size and the bytes of it that are on the disk, and returns whether to fetch it."""


class Site(Protocol):
    """What the parts of this package share; ``room.Rooms`` implements it."""

    peers: PeerPool
    blobs: Blobs
    groups: Groups
    index: Index
    cache: CacheShelf
    sealed: SealedShelf

    def by_hint(self, hint: bytes) -> Topic | None:
        """Return the joined topic with this ``topic_hint``."""

    def is_keeper(self, topic: Topic) -> bool:
        """Return whether we keep a topic's files for its members."""

    def named_keepers(self, topic: Topic) -> Sequence[EndpointId]:
        """Return the other keepers that we may ask for a group's files."""

    def keepers_of_files(self, topic: Topic) -> Sequence[EndpointId]:
        """Return the peers that have said that they keep a topic's files."""

    async def hold(self, topic: Topic, peer: EndpointId, name: bytes, hold: Hold) -> Status:
        """Answer a member who asks us to hold a file."""


class CacheShelf:
    """Files that we can read, as caches in the blob store. ``get`` also asks keepers."""

    def __init__(self, blobs: Blobs, get: Callable[[Wanted], Awaitable[Got]]) -> None:
        self._blobs = blobs
        self._get = get

    async def names(self, topic_id: TopicId) -> dict[bytes, int]:
        """Return what is stored for a topic, with the sizes."""
        store = await self._blobs.transfers.loaded()
        folders = {one: folder.as_held() for one, folder in store.folders.held.copy().items()}
        return {
            name_of(one, is_collection=is_folder): held.size
            for is_folder, some in ((False, store.in_topic(topic_id)), (True, folders))
            for one, held in some.items()
            if held.has(topic_id.hex(), PinKind.CACHED)
        }

    async def has(self, topic_id: TopicId, name: bytes) -> bool:
        """Return whether a file is stored."""
        return name in await self.names(topic_id)

    async def space(self, present: int) -> Space:
        """Return the space of the store's disk, were ``present`` bytes not written yet."""
        directory = self._blobs.transfers.store.directory
        return await self._blobs.transfers.thread.run(lambda: space_at(directory.file(""), present))

    async def can_write(self) -> bool:
        """Return whether the store's disk takes any data."""
        directory = self._blobs.transfers.store.directory
        return await self._blobs.transfers.thread.run(lambda: can_write(directory.file("")))

    async def fetch(self, topic: Topic, file: File, admit: Admit) -> int | None:
        """Return the size of the stored file, if it is admitted. Raises the errors of ``blob.get``."""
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
        unfinished = self._blobs.transfers.store.unfinished.copy()
        parts = [
            Path(path) for path, one in unfinished.items() if one.is_cache and one.hash == blob_hash.hex()
        ]
        present = await to_thread.run_sync(lambda: max(map(bytes_at, parts), default=0))
        if not await admit(size, min(size, present)):
            return None
        await self._get(replace(wanted, max_bytes=min(size, MAX_BLOB_BYTES)))
        await self._blobs.transfers.flush(blob_hash)
        return size

    async def hide(self, topic_id: TopicId, names: Iterable[bytes]) -> None:
        """Have just these of a topic's files in the trash."""
        store, topic = await self._blobs.transfers.loaded(), topic_id.hex()
        hashes = {BlobHash(name[:ID_BYTES]) for name in names}

        def change() -> None:
            for one in sorted(hashes ^ {one for one, _ in store.trashed(topic, PinKind.CACHED)}):
                store.set_trash(one, topic, PinKind.CACHED, one in hashes)

        await self._blobs.transfers.thread.run(change)

    async def remove(self, topic_id: TopicId, name: bytes) -> None:
        """Delete a file, unless the host holds it too."""
        await self._blobs.transfers.unpin(BlobHash(name[:ID_BYTES]), topic_id, EVICTED)


class SealedShelf:
    """Files of private topics as a keeper gets them. Without a ``folder`` they last as long as the node."""

    def __init__(
        self, peers: PeerPool, folder: Path | None, keepers: Callable[[Topic], Sequence[EndpointId]]
    ) -> None:
        self._peers = peers
        self._keepers = keepers
        self._folder = folder
        self._is_temporary = folder is None
        self._postponed: dict[Path, None] = {}
        self._lock = anyio.Lock()  # A postponed deletion must not hit a file that is stored anew.

    def path(self, topic_id: TopicId, name: bytes) -> Path:
        """Return where a file lies."""
        return self._of(topic_id) / name.hex()

    def has_folder(self, topic_id: TopicId) -> bool:
        """Return whether a file of the topic may be stored. This blocks."""
        return self._folder is not None and os.path.lexists(sealed_folder(self._folder, topic_id))

    def close(self) -> None:
        """Delete a temporary folder."""
        if self._is_temporary and self._folder:
            shutil.rmtree(self._folder, ignore_errors=True)

    async def names(self, topic_id: TopicId) -> dict[bytes, int]:
        """Return what is stored for a topic with the sizes, and delete what a crash has left unfinished."""

        def read(folder: Path) -> dict[bytes, int]:
            names = {name: bytes_at(folder / name.hex()) for name in _list(folder, "")}
            for suffix in (WRITING, INTERRUPTED):
                for name in _list(folder, suffix):
                    if suffix == WRITING or name in names:
                        (folder / name.hex()).with_suffix(suffix).unlink()
            return names

        with typed_errors("read"):
            return await to_thread.run_sync(read, self._of(topic_id))

    async def begun(self, topic_id: TopicId) -> list[bytes]:
        """Return the files of a topic whose upload was interrupted."""
        with typed_errors("read"):
            return await to_thread.run_sync(_list, self._of(topic_id), INTERRUPTED)

    async def has(self, topic_id: TopicId, name: bytes) -> bool:
        """Return whether a file is stored."""
        path = self.path(topic_id, name)
        return path not in self._postponed and await anyio.Path(path).is_file()

    async def space(self, present: int) -> Space:
        """Return the space of the folder's disk, were ``present`` bytes not written yet."""
        return await to_thread.run_sync(space_at, self._folder or Path(tempfile.gettempdir()), present)

    async def can_write(self) -> bool:
        """Return whether the folder's disk takes any data."""
        return await to_thread.run_sync(can_write, self._folder or Path(tempfile.gettempdir()))

    async def fetch(self, topic: Topic, file: File, admit: Admit) -> int | None:
        """Return the size of the stored file, if it is admitted. We cannot verify it, so keepers are last."""
        path = self.path(topic.topic_id, file.name)
        members = [peer for peer in topic.join.neighbors if topic.roles.get(peer) == "member"]
        is_near = self._peers.connection(file.author) is not None
        absent = () if topic.is_passive else [file.author]
        keepers = self._keepers(topic)
        for peer in dict.fromkeys([*([file.author] if is_near else ()), *members, *absent, *keepers]):
            if self._peers.absences.is_paused(peer) or not is_entitled(topic, peer, with_keepers=True):
                continue
            resume = None
            if peer not in keepers:  # A keeper cannot check that our part stems from the same file.
                resume = await to_thread.run_sync(_resume_of, path.with_suffix(INTERRUPTED))
            try:
                async with asking(
                    self._peers, topic, peer, file.name, wants_data=True, resume=resume
                ) as answer:
                    if answer.status is not Status.HELD:
                        continue
                    if not await admit(answer.size, resume.pieces * SEALED_PIECE_BYTES if resume else 0):
                        return None
                    await self._store(path, answer)
                    return answer.size
            except (DiskFull, FileError):
                raise
            except TransferStalled:
                if peer in keepers:  # If it was away at our admission, it refuses us until it has our log.
                    self._peers.want(peer)
            except SidecarError:
                continue
        raise UnknownBlob("nobody who is online has the file", providers={})

    async def remove(self, topic_id: TopicId, name: bytes) -> None:
        """Delete a file, or what has arrived of it."""
        path = self.path(topic_id, name)
        self._postponed[path] = None
        with typed_errors("write"):
            for one in (path.with_suffix(INTERRUPTED), path):
                await to_thread.run_sync(with_retries, partial(one.unlink, missing_ok=True))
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
        new, part = path.with_suffix(WRITING), path.with_suffix(INTERRUPTED)

        def begin() -> BinaryIO:
            for folder in (path.parent.parent, path.parent):
                folder.mkdir(DIRECTORY_MODE, exist_ok=True)
            if answer.skipped or part.exists():
                with_retries(lambda: part.replace(new))
            new.touch(FILE_MODE)
            os.truncate(new, answer.skipped * SEALED_PIECE_BYTES)
            return new.open("ab")

        def end(file: BinaryIO) -> None:
            with file:
                file.flush()
                os.fsync(file.fileno())

        try:
            with typed_errors("write"):
                with await to_thread.run_sync(begin) as file:
                    try:
                        for size in answer.piece_sizes():
                            await to_thread.run_sync(file.write, await answer.read(size))
                    except (TransferStalled, anyio.get_cancelled_exc_class()):
                        with anyio.CancelScope(shield=True), suppress(OSError):
                            await to_thread.run_sync(end, file)
                            await to_thread.run_sync(with_retries, lambda: new.replace(part))
                        raise
                    await to_thread.run_sync(end, file)
                async with self._lock:
                    self._postponed.pop(path, None)
                    await to_thread.run_sync(with_retries, lambda: new.replace(path))
                if not self._is_temporary:
                    await to_thread.run_sync(sync_all, (), path.parents[:3])
        finally:
            with suppress(OSError):
                new.unlink()

    def _of(self, topic_id: TopicId) -> Path:
        self._folder = self._folder or Path(tempfile.mkdtemp(prefix="kukuri-sealed-"))
        return sealed_folder(self._folder, topic_id)


def sealed_folder(root: Path, topic_id: TopicId) -> Path:
    """Return the folder of a topic's sealed files."""
    return root / topic_id.hex()[:32]


def sealed_files(folder: Path) -> Iterator[Path]:
    """Yield the whole and unfinished files in a topic's folder. This blocks."""
    names = sorted(os.listdir(folder)) if folder.exists() else []
    return (folder / name for name in names if _SEALED_NAME.fullmatch(name))


def _list(folder: Path, suffix: str) -> list[bytes]:
    return [bytes.fromhex(one.stem) for one in sealed_files(folder) if one.suffix == suffix]


def _resume_of(part: Path) -> Resume | None:
    with suppress(OSError), part.open("rb") as file:
        if pieces := file.seek(0, os.SEEK_END) // SEALED_PIECE_BYTES:
            file.seek((pieces - 1) * SEALED_PIECE_BYTES)
            return Resume(pieces, mark_of(file.read(SEAL_BYTES)))
    return None
