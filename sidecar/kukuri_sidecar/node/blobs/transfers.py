"""Adds, fetches, lists and removes blobs for the host."""

from __future__ import annotations

import logging
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import ExitStack, asynccontextmanager, closing
from functools import partial
from io import BytesIO
from pathlib import Path
from typing import TypeVar

import anyio
from anyio import to_thread
from anyio.abc import TaskGroup
from msgspec import Struct

from kukuri_sidecar.common_types import MAX_BLOB_BYTES
from kukuri_sidecar.errors import (
    AccessMismatch,
    BlobTooLarge,
    ModeMismatch,
    ShuttingDown,
    SidecarError,
    UnknownBlob,
    UnknownTopic,
)
from kukuri_sidecar.node.blobs.constants import MAX_DOWNLOADS
from kukuri_sidecar.node.blobs.download import Download, Windows
from kukuri_sidecar.node.blobs.files import Source, hash_of, put_in_place, refuse_existing, typed_errors
from kukuri_sidecar.node.blobs.hashing import write_tree
from kukuri_sidecar.node.blobs.partial import Partial, partial_path
from kukuri_sidecar.node.blobs.progress import NO_HASH, Progress, RequestId
from kukuri_sidecar.node.blobs.store import EVERYBODY, Held, Store, Unfinished
from kukuri_sidecar.node.blobs.uploads import Uploads
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.bao import GROUP_BYTES
from kukuri_sidecar.wire.ids import BlobHash, EndpointId, TopicId
from kukuri_sidecar.wire.private_topic import TopicKeys

MAX_PROVIDERS = 64
PARALLEL_ADDS = 2  # so that a picture need not wait for a film

_T = TypeVar("_T")
_log = logging.getLogger(__name__)


class Wanted(Struct, frozen=True, kw_only=True):
    """The params of ``blob.get``. Without a ``target``, the data goes into the store."""

    hash: BlobHash
    ticket_peer: PeerHint | None
    peers: Sequence[PeerHint]
    topic_id: TopicId | None
    target: Path | None
    overwrite: bool
    max_bytes: int
    timeout_s: float
    request_id: RequestId


class Got(Struct, frozen=True):
    """A verified file, and how many bytes came over the network for it."""

    path: Path
    size: int
    received_bytes: int


class Transfers:
    """Runs the host's calls in tasks of the node, one at a time for each blob."""

    def __init__(
        self, context: NodeContext, peers: PeerPool, topics: Topics, folder: Path | None, tasks: TaskGroup
    ) -> None:
        self.store = Store(folder)
        self.uploads = Uploads(peers, topics, self.loaded, context.emit, tasks)
        self._context = context
        self._peers = peers
        self._topics = topics
        self._tasks = tasks
        self._windows = Windows()
        self._downloads = anyio.Semaphore(MAX_DOWNLOADS)
        self._adds = anyio.Semaphore(PARALLEL_ADDS)
        self._store_thread = anyio.CapacityLimiter(1)
        self._busy: dict[BlobHash, tuple[anyio.CancelScope, anyio.Event]] = {}

    def usage(self) -> tuple[int, int, int, int, int]:
        """Return the number of blobs, their stored bytes, downloads, their windows, and uploads."""
        downloads, window = MAX_DOWNLOADS - self._downloads.value, sum(self._windows.values())
        return len(self.store.held), self.store.used_bytes, downloads, window, self.uploads.running.total()

    async def loaded(self) -> Store:
        """Return the store, with its records read."""
        if not self.store.is_loaded:
            await self._in_store(self.store.load)
            await self.sweep()
        return self.store

    async def sweep(self) -> None:
        """Remove the expired partial files."""
        try:
            await self._in_store((await self.loaded()).expire, self._context.wall_ms() / 1000)
        except SidecarError as exc:
            _log.warning("partial files cannot be removed: %s", exc.message)

    async def add(
        self, content: Path | bytes, topic_id: TopicId | None, request_id: RequestId
    ) -> tuple[BlobHash, int]:
        """Serve a file where it lies, or bytes from the store; return hash and size."""
        audience, _ = await self._audience(topic_id)
        return await self._apart(partial(self._add, content, audience, request_id))

    async def get(self, wanted: Wanted) -> Got:
        """Fetch a blob, and serve it from then on."""
        return await self._apart(partial(self._get, wanted, *await self._audience(wanted.topic_id)))

    async def remove(self, blob_hash: BlobHash) -> None:
        """Stop serving or fetching a blob. Raises UnknownBlob."""
        if running := self._busy.get(blob_hash):
            running[0].cancel()
        async with self._alone_with(blob_hash):
            if not await self._in_store((await self.loaded()).remove, blob_hash) and not running:
                raise UnknownBlob("this node does not have the blob", providers={})

    async def _add(self, content: Path | bytes, audience: str, request_id: RequestId) -> tuple[BlobHash, int]:
        store, path = await self.loaded(), content if isinstance(content, Path) else None
        async with self._adds:
            with ExitStack() as stack, typed_errors("read" if path else "write"):
                if isinstance(content, bytes):
                    file = await self._scratch(stack)
                    await to_thread.run_sync(file.write_bytes, content)
                source = stack.enter_context(closing(await to_thread.run_sync(Source, path or file)))
                if (size := source.size) > MAX_BLOB_BYTES:
                    raise BlobTooLarge("the file is too large: split it", size=size, limit=MAX_BLOB_BYTES)
                blob_hash, tree = await self._hash(source, stack, request_id)
                await self._require_room(blob_hash, size, has_data=not path)
                if isinstance(content, bytes):
                    await self._in_store(store.write, f"{blob_hash.hex()}.data", content)
                await self._in_store(store.keep, blob_hash, source.stamp, path, audience, tree)
                return blob_hash, size

    async def _hash(
        self, source: Source, stack: ExitStack, request_id: RequestId
    ) -> tuple[BlobHash, Path | None]:
        """Return the hash, and a scratch file with the tree if the store needs that."""
        if (size := source.size) <= GROUP_BYTES:
            return await write_tree(source, BytesIO()), None
        tree, progress = await self._scratch(stack), Progress(self._context.emit, "add", NO_HASH, request_id)
        with await to_thread.run_sync(tree.open, "wb") as opened:
            blob_hash = await write_tree(
                source, opened, lambda done: progress.note(min(done, size - 1), size)
            )
        progress.finish(blob_hash, size)
        return blob_hash, None if await self._in_store(self.store.has_tree, blob_hash) else tree

    async def _get(self, wanted: Wanted, audience: str, keys: TopicKeys | None) -> Got:
        store = await self.loaded()
        async with self._alone_with(wanted.hash):
            with typed_errors("write"):
                held = await self._in_store(store.intact, wanted.hash)
                # Our copy serves only its own audience, or naming its hash elsewhere would publish it there.
                is_shared = held and {audience, EVERYBODY} & {*held.audiences}
                if held and is_shared and (got := await to_thread.run_sync(self._copy, wanted, held)):
                    return got
                if wanted.target and not wanted.overwrite:
                    await to_thread.run_sync(refuse_existing, wanted.target)
                async with self._downloads:
                    return await self._download(wanted, audience, keys)
        raise UnknownBlob("the blob was removed meanwhile", providers={})

    async def _download(self, wanted: Wanted, audience: str, keys: TopicKeys | None) -> Got:
        store, blob_hash = self.store, wanted.hash
        stored = await self._in_store(store.file, f"{blob_hash.hex()}.data")
        target = wanted.target or stored
        path = partial_path(target, blob_hash, audience)

        async def open_partial(size: int) -> Partial:
            is_counted = str(path) in store.unfinished
            await self._require_room(blob_hash, size, has_data=not (wanted.target or is_counted))
            create = partial(Partial, path, blob_hash, size, is_in_store=not wanted.target)
            opened = stack.enter_context(closing(await to_thread.run_sync(create)))
            record = Unfinished(blob_hash.hex(), size, str(target) if wanted.target else None, audience)
            await self._in_store(store.note_partial, path, record)
            await opened.go_on_at(opened.written)
            return opened

        download = Download(
            *(self._peers, self._windows, blob_hash, keys, self._providers(wanted)),
            Progress(self._context.emit, "get", blob_hash, wanted.request_id),
            timeout_s=wanted.timeout_s,
            max_bytes=wanted.max_bytes,
        )
        with ExitStack() as stack:
            done = await download.run(open_partial)
            with anyio.CancelScope(shield=True):
                overwrite = wanted.overwrite or not wanted.target
                if not wanted.target:
                    await self._in_store(store.make_way, stored.name)
                stamp = await to_thread.run_sync(lambda: done.finish(target, overwrite=overwrite))
                if audience == EVERYBODY and (before := store.held.get(blob_hash)):
                    audience = before.audiences[0]  # Only `blob.add` makes a private blob public.
                await self._in_store(store.keep, blob_hash, stamp, wanted.target, audience, done.tree_path)
                await self._in_store(store.forget_partial, str(path))
        return Got(target, done.size, download.received_bytes)

    def _copy(self, wanted: Wanted, held: Held) -> Got | None:
        """Answer from our own copy; return None if that is not what it should be. This blocks."""
        if held.size > wanted.max_bytes:
            text = f"the blob has {held.size} bytes: raise `max_bytes` to fetch it"
            raise BlobTooLarge(text, size=held.size, limit=wanted.max_bytes)
        ours = self.store.path_of(wanted.hash, held)
        target = wanted.target or ours
        if target == ours:
            return Got(target, held.size, 0) if hash_of(ours) == wanted.hash else None
        if not wanted.overwrite:
            refuse_existing(target)
        copy = partial_path(target, wanted.hash, "copy")
        try:
            copy.unlink(missing_ok=True)
            with ours.open("rb") as source, copy.open("xb") as file:
                shutil.copyfileobj(source, file)
            if hash_of(copy) != wanted.hash:
                return None
            put_in_place(copy, target, overwrite=wanted.overwrite)
        finally:
            copy.unlink(missing_ok=True)
        return Got(target, held.size, 0)

    async def _audience(self, topic_id: TopicId | None) -> tuple[str, TopicKeys | None]:
        if topic_id is None:
            return EVERYBODY, None
        store = await self.loaded()
        topic = self._topics.find(topic_id)
        if topic is None:
            raise UnknownTopic("this topic is not joined")
        if topic.keys and topic.keys.is_keeper:
            raise ModeMismatch("a keeper can neither read nor write files: join with a member's invitation")
        if not topic.keys and store.is_private(topic_id):
            raise AccessMismatch(
                "this node has files of a private topic with this id, but has joined it without the key: "
                "leave it, and join with its password, key or invitation",
                access="private",
            )
        return topic_id.hex() if topic.keys else EVERYBODY, topic.keys

    def _providers(self, wanted: Wanted) -> list[EndpointId]:
        for hint in wanted.peers:
            self._peers.learn(hint, "ticket")
        named = [hint.endpoint_id for hint in wanted.peers]
        if wanted.ticket_peer:
            # In a topic any member may have written the ticket, so its addresses are hearsay.
            self._peers.learn(wanted.ticket_peer, "gossip" if wanted.topic_id else "ticket")
            named.insert(0, wanted.ticket_peer.endpoint_id)
        members = self._topics.known_members(wanted.topic_id) if wanted.topic_id else ()
        known = dict.fromkeys([*named, *members])
        return [peer for peer in known if peer != self._peers.own_id][:MAX_PROVIDERS]

    async def _require_room(self, blob_hash: BlobHash, size: int, *, has_data: bool) -> None:
        quota = self._context.config.limits.blob_store_bytes
        await self._in_store(lambda: self.store.require_room(blob_hash, size, quota, has_data=has_data))

    async def _scratch(self, stack: ExitStack) -> Path:
        path = await self._in_store(self.store.scratch)
        stack.callback(path.unlink, missing_ok=True)
        return path

    async def _in_store(self, action: Callable[..., _T], *arguments: object) -> _T:
        with typed_errors("store"):
            return await to_thread.run_sync(action, *arguments, limiter=self._store_thread)

    @asynccontextmanager
    async def _alone_with(self, blob_hash: BlobHash) -> AsyncIterator[None]:
        while running := self._busy.get(blob_hash):
            await running[1].wait()
        scope, done = self._busy[blob_hash] = anyio.CancelScope(), anyio.Event()
        try:
            with scope:
                yield
        finally:
            del self._busy[blob_hash]
            done.set()

    async def _apart(self, work: Callable[[], Awaitable[_T]]) -> _T:
        """Run ``work`` in a task of the node: asyncio's cancellation would leave its threads writing."""
        scope, done = anyio.CancelScope(), anyio.Event()
        results: list[_T] = []
        errors: list[Exception] = []

        async def run() -> None:
            try:
                with scope:
                    results.append(await work())
            except Exception as exc:  # The caller raises it.
                errors.append(exc)
            finally:
                done.set()

        self._tasks.start_soon(run)
        try:
            await done.wait()
        finally:
            scope.cancel()
        if not results:
            raise errors[0] if errors else ShuttingDown("the node is stopping")
        return results[0]
