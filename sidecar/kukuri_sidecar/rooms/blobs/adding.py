"""Hashes a file or bytes of the host, and records them in the store."""

from __future__ import annotations

from contextlib import ExitStack, closing
from io import BytesIO
from pathlib import Path

import anyio
from anyio import to_thread
from blake3 import blake3

from kukuri_sidecar.common_types import MAX_BLOB_BYTES
from kukuri_sidecar.errors import BlobTooLarge, SourceChanged
from kukuri_sidecar.events import Emit
from kukuri_sidecar.rooms.blobs.directory import DATA_SUFFIX
from kukuri_sidecar.rooms.blobs.drafts import Draft
from kukuri_sidecar.rooms.blobs.files import Source, require_space, typed_errors
from kukuri_sidecar.rooms.blobs.hashing import write_tree
from kukuri_sidecar.rooms.blobs.host_files import host_file
from kukuri_sidecar.rooms.blobs.progress import NO_HASH, Progress, RequestId
from kukuri_sidecar.rooms.blobs.records import HostFile, Use
from kukuri_sidecar.rooms.blobs.store_thread import StoreThread
from kukuri_sidecar.wire.bao import GROUP_BYTES, tree_bytes
from kukuri_sidecar.wire.ids import BlobHash

PARALLEL_ADDS = 2  # so that a picture need not wait for a film
COPY_BYTES = 4 << 20


class Adding:
    """The calls of ``blob.add``."""

    def __init__(self, thread: StoreThread, emit: Emit) -> None:
        self._thread = thread
        self._store = thread.store
        self._emit = emit
        self._slots = anyio.Semaphore(PARALLEL_ADDS)

    async def add(
        self, content: Path | bytes | Draft, use: Use, request_id: RequestId, *, copy: bool
    ) -> tuple[BlobHash, int]:
        """Return hash and size."""
        thread = self._thread
        await thread.loaded()
        async with self._slots:
            with ExitStack() as stack, typed_errors("read" if isinstance(content, Path) else "write"):
                file = data = None
                if isinstance(content, bytes):
                    path = data = await thread.scratch(stack)
                    await to_thread.run_sync(path.write_bytes, content)
                elif isinstance(content, Draft):
                    path = data = content.path
                else:  # The times are read first, so that any later change makes them differ.
                    path, file = content, None if copy else await to_thread.run_sync(host_file, content)
                source = stack.enter_context(closing(await to_thread.run_sync(Source, path)))
                if (size := source.size) > MAX_BLOB_BYTES:
                    raise BlobTooLarge("the file is too large: split it", size=size, limit=MAX_BLOB_BYTES)
                if copy and size > COPY_BYTES and not self._may_be_held(size):
                    await thread.require_room(NO_HASH, size, has_data=True)  # A refusal need not wait.
                blob_hash, tree = await self._hash(source, stack, request_id)
                await thread.require_room(blob_hash, size, has_data=not file)
                if not (file or data):
                    data = await self._copy(source, blob_hash, stack)
                source.close()  # Windows renames no open file.
                await thread.run(self._keep, blob_hash, size, use, file, data, tree)
                return blob_hash, size

    async def _hash(
        self, source: Source, stack: ExitStack, request_id: RequestId
    ) -> tuple[BlobHash, Path | None]:
        """Return the hash, and a scratch file with the tree if the blob needs one."""
        if (size := source.size) <= GROUP_BYTES:
            return await write_tree(source, BytesIO()), None
        tree, progress = await self._thread.scratch(stack), Progress(self._emit, "add", NO_HASH, request_id)
        with await to_thread.run_sync(tree.open, "wb") as opened:
            blob_hash = await write_tree(
                source, opened, lambda done: progress.note(min(done, size - 1), size)
            )
        progress.finish(blob_hash, size)
        return blob_hash, tree

    def _may_be_held(self, size: int) -> bool:
        return any(held.size == size for held in list(self._store.held.values()))

    async def _copy(self, source: Source, blob_hash: BlobHash, stack: ExitStack) -> Path:
        copy, hasher = await self._thread.scratch(stack), blake3()
        await to_thread.run_sync(require_space, copy.parent, source.size + tree_bytes(source.size))

        def take(start: int) -> None:
            hasher.update(data := source.read(start, COPY_BYTES))
            file.write(data)

        with await to_thread.run_sync(copy.open, "wb") as file:
            for start in range(0, source.size, COPY_BYTES):
                await to_thread.run_sync(take, start)
        if hasher.digest() != blob_hash:
            raise SourceChanged("the file has changed: add it again")
        return copy

    def _keep(
        self,
        blob_hash: BlobHash,
        size: int,
        use: Use,
        file: HostFile | None,
        data: Path | None,
        tree: Path | None,
    ) -> None:
        self._store.require_room(blob_hash, size, has_data=not file)  # Another call may have taken the room.
        if data:
            self._store.directory.take(data, blob_hash.hex() + DATA_SUFFIX)
        self._store.keep(blob_hash, size, use, file, None if self._store.has_tree(blob_hash) else tree)
