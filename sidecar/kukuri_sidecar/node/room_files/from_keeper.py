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
from kukuri_sidecar.node.blobs.failures import REMOVED
from kukuri_sidecar.node.blobs.files import require_space
from kukuri_sidecar.node.blobs.progress import Progress
from kukuri_sidecar.node.blobs.transfers import Transfers
from kukuri_sidecar.node.blobs.wanted import Got, Wanted
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.room_files.questions import Answer, asking, statuses
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.wire.collection import MAX_ENTRIES, MAX_HASHES_BYTES, MAX_NAMES_BYTES
from kukuri_sidecar.wire.ids import BlobHash, EndpointId
from kukuri_sidecar.wire.room_files import (
    BLOB_HEAD,
    PIECE_BYTES,
    SEAL_BYTES,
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
            return found
        try:
            with closing(_Copy(peers, transfers, topic, found, wanted)) as copy:
                return await transfers.get(replace(wanted, fallback=copy.blob, wait=False))
        except SidecarError as exc:
            # A keeper's size is unproven, so a call that will end by itself asks the members too.
            is_too_large = isinstance(exc, BlobTooLarge) and (wanted.is_cache or wanted.wait)
            if is_too_large or _is_final(exc):
                raise
            keepers_fault = exc
            tries[found] += 1 if exc.retryable else KEEPER_TRIES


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
                self._files = await self._fetch(stack)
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

    async def _fetch(self, stack: ExitStack) -> tuple[Path, Path]:
        wanted, sealing = self._wanted, Sealing(self._topic.access)
        name = name_of(wanted.hash, is_collection=wanted.is_collection)
        whole, single = [await self._thread.scratch(stack) for _ in range(2)]
        async with asking(
            self._peers, self._topic, self._keeper, sealing.seal_name(name), wants_data=True
        ) as answer:
            if answer.status is not Status.HELD:
                raise UnknownBlob("the keeper no longer has the file", providers={})
            size = answer.size - SEAL_BYTES * -(-answer.size // (PIECE_BYTES + SEAL_BYTES)) - BLOB_HEAD.size
            if size > wanted.max_bytes + (FOLDER_BYTES if wanted.is_collection and wanted.max_bytes else 0):
                text = f"the keeper's copy has {size} bytes: raise `max_bytes` to fetch it"
                raise BlobTooLarge(text, size=size, limit=wanted.max_bytes)
            await to_thread.run_sync(require_space, whole.parent, size)
            with await to_thread.run_sync(whole.open, "wb") as file:
                await self._receive(answer, sealing, name, file)
        return whole, single

    async def _receive(self, answer: Answer, sealing: Sealing, name: bytes, file: BinaryIO) -> None:
        """Write the blobs without their heads, and note where each lies."""
        wanted, emit = self._wanted, self._topic.context.emit
        progress = Progress(
            (lambda _: None) if wanted.is_cache else emit, "get", wanted.hash, wanted.request_id
        )
        plain, written, left = bytearray(), 0, 0
        for index, start in enumerate(range(0, answer.size, PIECE_BYTES + SEAL_BYTES)):
            sealed = await answer.read(min(PIECE_BYTES + SEAL_BYTES, answer.size - start))
            if (piece := sealing.open_piece(name, index, sealed)) is None:
                raise BlobCorrupt("the keeper has sent false data")
            plain += piece
            while plain and (left or len(plain) >= BLOB_HEAD.size):
                if left:
                    count = await to_thread.run_sync(file.write, bytes(plain[:left]))
                    written, left = written + count, left - count
                elif len(self._places) < MAX_ENTRIES + 2:
                    (blob_hash, left), count = BLOB_HEAD.unpack_from(plain), BLOB_HEAD.size
                    self._places[blob_hash] = written, left
                else:
                    raise BlobCorrupt("the keeper has sent false data")
                del plain[:count]
            progress.note(
                written, max(written + left, answer.size if wanted.is_collection else 0), answer.connection
            )
