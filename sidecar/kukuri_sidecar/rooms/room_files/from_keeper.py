"""Lets ``blob.get`` in a private topic take a file from a keeper while no member has begun to send it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import BinaryIO

import anyio
from anyio import to_thread
from msgspec.structs import replace

from kukuri_sidecar.errors import (
    BlobCorrupt,
    BlobTooLarge,
    DiskFull,
    FileError,
    FileExists,
    LimitReached,
    ShuttingDown,
    SidecarError,
    UnknownBlob,
    UnknownTopic,
)
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.storage.profile import FILE_MODE, with_retries
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.rooms.blobs.failures import REMOVED
from kukuri_sidecar.rooms.blobs.files import require_space
from kukuri_sidecar.rooms.blobs.partial import partial_path
from kukuri_sidecar.rooms.blobs.progress import Progress
from kukuri_sidecar.rooms.blobs.records import Unfinished
from kukuri_sidecar.rooms.blobs.reservations import Claim
from kukuri_sidecar.rooms.blobs.transfers import Transfers
from kukuri_sidecar.rooms.blobs.wanted import Got, Wanted
from kukuri_sidecar.rooms.room_files.questions import Answer, asking, statuses
from kukuri_sidecar.wire.collection import MAX_ENTRIES, MAX_HASHES_BYTES, MAX_NAMES_BYTES
from kukuri_sidecar.wire.ids import BlobHash, EndpointId
from kukuri_sidecar.wire.room_files import (
    BLOB_HEAD,
    PIECE_BYTES,
    SEAL_BYTES,
    SEALED_PIECE_BYTES,
    Resume,
    Sealing,
    Status,
    name_of,
)

HEAD_START_S = 0.3  # for our own copy and for members that are connected
FIRST_POLL_S, LAST_POLL_S = 0.5, 10.0
# What a sealed folder holds besides its files.
FOLDER_BYTES = MAX_HASHES_BYTES + MAX_NAMES_BYTES + (MAX_ENTRIES + 1) * BLOB_HEAD.size
KEEPER_TRIES = 3
_OUR_OWN = (DiskFull, FileError, FileExists, LimitReached, ShuttingDown, UnknownTopic)

Keepers = Callable[[], Sequence[EndpointId]]


async def get(peers: PeerPool, transfers: Transfers, topic: Topic, keepers: Keepers, wanted: Wanted) -> Got:
    """Return the verified file, from members or from one of ``keepers``."""
    tries: Counter[EndpointId] = Counter()
    keepers_fault: SidecarError | None = None
    while True:
        try:
            found = await _race(
                peers,
                transfers,
                topic,
                lambda: [one for one in keepers() if tries[one] < KEEPER_TRIES],
                wanted,
            )
        except SidecarError as exc:
            raise exc if keepers_fault is None or _is_final(exc) else keepers_fault from None
        if isinstance(found, Got):
            name = _partial_name(topic, wanted)
            for path in [one for one in list(transfers.store.unfinished) if one.endswith(name)]:
                await transfers.thread.run(transfers.store.forget_partial, path)
            return found
        copy = _Copy(peers, transfers, topic, found, wanted)
        try:
            with closing(copy):
                return await transfers.get(replace(wanted, fallback=copy.blob, wait=False))
        except SidecarError as exc:
            # A keeper's size is unproven, so a call that will end by itself asks the members too.
            is_too_large = isinstance(exc, BlobTooLarge) and (wanted.is_cache or wanted.wait)
            if is_too_large or _is_final(exc):
                raise
            keepers_fault = exc
            # After resuming, the false data may have been in our own part, which is gone now.
            tries[found] += 1 if exc.retryable or copy.is_resumed else KEEPER_TRIES


def _partial_name(topic: Topic, wanted: Wanted) -> str:
    """Return the name in the store of a download from keepers, which is unverified until it is whole."""
    source = f"keeper/{topic.topic_id.hex()}/{wanted.is_collection}"
    return partial_path(Path(wanted.hash.hex()), wanted.hash, source).name


def _is_final(error: SidecarError) -> bool:
    """Return whether the cause lies in this node, so that no other provider must be asked."""
    return isinstance(error, _OUR_OWN) or error.message == REMOVED


async def _race(
    peers: PeerPool, transfers: Transfers, topic: Topic, keepers: Keepers, wanted: Wanted
) -> Got | EndpointId:
    """Return the file from a member, or a keeper that holds it."""
    name = Sealing(topic.access).seal_name(name_of(wanted.hash, is_collection=wanted.is_collection))
    asked: set[EndpointId] = set()
    holders: list[EndpointId] = []
    failure = None

    async def find(among: Sequence[EndpointId]) -> None:
        found = await statuses(peers, topic, among, name)
        asked.update(among)
        holders.extend(peer for peer, status in found.items() if status is Status.HELD)

    async def watch() -> None:
        await anyio.sleep(HEAD_START_S)
        pause_s = FIRST_POLL_S
        while True:
            if not (holders or transfers.is_receiving(wanted.hash)):
                await find(keepers())
            if holders and not transfers.is_receiving(wanted.hash):
                return tasks.cancel_scope.cancel()
            await anyio.sleep(pause_s)
            pause_s = min(1.5 * pause_s, LAST_POLL_S)

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(watch)
        try:
            return await transfers.get(wanted)
        except SidecarError as exc:
            failure = exc
        finally:
            tasks.cancel_scope.cancel()
    if failure and (isinstance(failure, BlobTooLarge) or _is_final(failure)):
        raise failure
    if failure and not holders:
        await find([peer for peer in keepers() if peer not in asked or peers.connection(peer)])
    if failure and not holders:
        raise failure
    return holders[0]


class _Copy:
    """The blobs of one sealed file, which is fetched when the first of them is needed."""

    def __init__(
        self, peers: PeerPool, transfers: Transfers, topic: Topic, keeper: EndpointId, wanted: Wanted
    ) -> None:
        self.is_resumed = False
        # A single file is written without its head, so that it need not be copied.
        self._omitted = 0 if wanted.is_collection else BLOB_HEAD.size
        self._peers = peers
        self._thread = transfers.thread
        self._topic = topic
        self._keeper = keeper
        self._wanted = wanted
        self._stack = ExitStack()
        self._places: dict[bytes, tuple[int, int]] = {}  # offset and size in the plaintext, by hash
        self._files: tuple[Path, Path] | None = None  # the plaintext, and one blob of it

    def close(self) -> None:
        """Delete the files. Windows refuses that while a cancelled call still reads them."""
        with suppress(OSError):
            self._stack.close()

    async def blob(self, blob_hash: BlobHash, most: int) -> Path | None:
        """Implements ``Fallback``. The caller verifies the blob."""
        if self._files is None:
            # A cancelled caller does not wait for this task, which therefore deletes what it is writing.
            with ExitStack() as stack:
                async with self._thread.claiming(Claim()) as claim:
                    self._files = await self._fetch(stack, claim)
                await anyio.lowlevel.checkpoint()
                self._stack = stack.pop_all()
        whole, single = self._files
        start, size = self._places.get(blob_hash, (0, -1))
        if not 0 <= size <= most:
            return None
        if not self._wanted.is_collection:
            return whole

        def cut() -> None:
            with whole.open("rb") as source, single.open("wb") as file:
                source.seek(start)
                for at in range(0, size, PIECE_BYTES):
                    file.write(source.read(min(PIECE_BYTES, size - at)))

        await to_thread.run_sync(cut)
        return single

    async def _fetch(self, stack: ExitStack, claim: Claim) -> tuple[Path, Path]:
        wanted, sealing = self._wanted, Sealing(self._topic.access)
        name = name_of(wanted.hash, is_collection=wanted.is_collection)
        whole, single = [await self._thread.scratch(stack) for _ in range(2)]
        store = self._thread.store
        part = await self._thread.run(store.directory.file, _partial_name(self._topic, wanted))
        await self._thread.run(store.reservations.claim, part, claim)
        present = await to_thread.run_sync(lambda: part.stat().st_size if part.exists() else 0)
        pieces = (present + self._omitted) // PIECE_BYTES
        async with asking(
            self._peers,
            self._topic,
            self._keeper,
            sealing.seal_name(name),
            wants_data=True,
            resume=Resume(pieces) if pieces else None,
        ) as answer:
            if answer.status is not Status.HELD:
                raise UnknownBlob("the keeper no longer has the file", providers={})
            size = answer.size - SEAL_BYTES * -(-answer.size // SEALED_PIECE_BYTES) - BLOB_HEAD.size
            if size > wanted.max_bytes + (FOLDER_BYTES if wanted.is_collection and wanted.max_bytes else 0):
                text = f"the keeper's copy has {size} bytes: raise `max_bytes` to fetch it"
                raise BlobTooLarge(text, size=size, limit=wanted.max_bytes)
            self.is_resumed = answer.skipped > 0
            await to_thread.run_sync(require_space, part.parent, size - present)
            try:
                with await self._thread.run(self._open, part, max(size, 0)) as file:
                    await self._receive(answer, sealing, name, file)
            except BlobCorrupt:
                await self._thread.run(store.forget_partial, str(part))
                raise
        await self._thread.run(self._finish, part, whole)
        return whole, single

    def _open(self, part: Path, size: int) -> BinaryIO:
        """Record the partial file, so that it is listed, removed and expired like any other. This blocks."""
        wanted, store, topic = self._wanted, self._thread.store, self._topic.topic_id.hex()
        if not (wanted.target or wanted.is_cache):
            store.require_room(wanted.hash, size, has_data=True, part=part)
        target, files = str(wanted.target) if wanted.target else None, 0 if wanted.is_collection else None
        store.note_partial(
            part, Unfinished(wanted.hash.hex(), size, target, topic, topic, wanted.is_cache, files)
        )
        part.touch(FILE_MODE)
        return part.open("r+b")

    async def _receive(self, answer: Answer, sealing: Sealing, name: bytes, file: BinaryIO) -> None:
        wanted, emit = self._wanted, self._topic.context.emit
        progress = Progress(
            (lambda _: None) if wanted.is_cache else emit, "get", wanted.hash, wanted.request_id
        )
        total = answer.size - SEAL_BYTES * -(-answer.size // SEALED_PIECE_BYTES) - self._omitted
        written = file.seek(max(0, answer.skipped * PIECE_BYTES - self._omitted))
        await to_thread.run_sync(file.truncate)
        for index, size in enumerate(answer.piece_sizes(), answer.skipped):
            if (piece := sealing.open_piece(name, index, await answer.read(size))) is None:
                raise BlobCorrupt("the keeper has sent false data")
            written += await to_thread.run_sync(file.write, piece if index else piece[self._omitted :])
            progress.note(written, answer.size if wanted.is_collection else total, answer.connection)

    def _finish(self, part: Path, whole: Path) -> None:
        """Make the partial file ``whole``, and note where each blob lies in it. This blocks."""
        with_retries(lambda: part.replace(whole))
        self._thread.store.forget_partial(str(part))
        end = whole.stat().st_size
        if not self._wanted.is_collection:
            self._places[self._wanted.hash] = 0, end
            return
        with whole.open("rb") as file:
            for _ in range(MAX_ENTRIES + 2):
                if len(head := file.read(BLOB_HEAD.size)) < BLOB_HEAD.size:
                    return
                (blob_hash, size), start = BLOB_HEAD.unpack(head), file.tell()
                if start + size > end:
                    raise BlobCorrupt("the keeper has sent false data")
                self._places[blob_hash] = start, size
                file.seek(start + size)
