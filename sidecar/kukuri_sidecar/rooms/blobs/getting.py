"""Answers ``blob.get`` from the node's own copy or by a download, and records the blob in the store."""

from __future__ import annotations

import logging
import shutil
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple
from weakref import WeakSet, WeakValueDictionary

import anyio
from anyio import to_thread
from msgspec.structs import replace

from kukuri_sidecar.errors import BlobCorrupt, BlobTooLarge, DiskFull, FileError, LimitReached, UnknownBlob
from kukuri_sidecar.events import Emit
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.storage.durable import sync_ahead, sync_file
from kukuri_sidecar.node.storage.own_databases import refuse_database
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.proto.pins import PinKind
from kukuri_sidecar.rooms.blobs.channels import Channels
from kukuri_sidecar.rooms.blobs.constants import MAX_DOWNLOADS
from kukuri_sidecar.rooms.blobs.download import Download, Windows
from kukuri_sidecar.rooms.blobs.failures import REMOVED
from kukuri_sidecar.rooms.blobs.files import (
    Source,
    hash_of,
    inherit_access,
    put_in_place,
    refuse_existing,
    require_space,
    typed_errors,
)
from kukuri_sidecar.rooms.blobs.folder_transfers.calls import Folders
from kukuri_sidecar.rooms.blobs.handing_out import hand_out
from kukuri_sidecar.rooms.blobs.hashing import write_tree
from kukuri_sidecar.rooms.blobs.host_files import host_file
from kukuri_sidecar.rooms.blobs.long_paths import is_same
from kukuri_sidecar.rooms.blobs.partial import InMemory, Partial, partial_path
from kukuri_sidecar.rooms.blobs.progress import Progress
from kukuri_sidecar.rooms.blobs.providers import Providers
from kukuri_sidecar.rooms.blobs.records import EVERYBODY, Held, Unfinished, Use
from kukuri_sidecar.rooms.blobs.reservations import Claim
from kukuri_sidecar.rooms.blobs.search import Found, Search
from kukuri_sidecar.rooms.blobs.store_thread import StoreThread
from kukuri_sidecar.rooms.blobs.wanted import Got, Wanted
from kukuri_sidecar.rooms.blobs.web_mark import watching_marks
from kukuri_sidecar.wire.bao import GROUP_BYTES, tree_bytes
from kukuri_sidecar.wire.ids import BlobHash, EndpointId
from kukuri_sidecar.wire.private_topic import TopicKeys

CACHE_DOWNLOADS = MAX_DOWNLOADS // 2  # The other places stay free for the host.

_log = logging.getLogger(__name__)


class _Local(NamedTuple):
    """A verified file that is no ``Partial``."""

    path: Path
    tree_path: Path | None


class _Call:
    def __init__(self, wanted: Wanted, use: Use) -> None:
        self.wanted = wanted
        self.use = use
        self.claim = Claim()
        self.scope = anyio.CancelScope()
        self.searching = anyio.CancelScope()
        self.search: Search | None = None
        self.done = anyio.Event()


class Getting:
    """The running calls. One takes its blob's lock and a place among the downloads only with a provider."""

    def __init__(
        self, thread: StoreThread, peers: PeerPool, topics: Topics, emit: Emit, folders: Folders
    ) -> None:
        self._folders = folders
        self._thread = thread
        self._store = thread.store
        self._channels = Channels(peers)
        self._topics = topics
        self._emit = emit
        self._windows = Windows()
        self._slots = anyio.Semaphore(MAX_DOWNLOADS)
        self._cache_slots = anyio.Semaphore(CACHE_DOWNLOADS)
        self._locks: WeakValueDictionary[BlobHash, anyio.Lock] = WeakValueDictionary()
        self._calls: dict[BlobHash, list[_Call]] = {}
        self._watched: WeakSet[Topic] = WeakSet()
        self._has_lost_a_mark = False
        self._growing: dict[Partial, int] = {}  # with the device of each

    def usage(self) -> tuple[int, int]:
        """Return the number of downloads, and the sum of their windows."""
        return MAX_DOWNLOADS - self._slots.value, sum(self._windows.values())

    async def get(self, wanted: Wanted, use: Use, keys: TopicKeys | None) -> Got:
        """Return the verified file."""
        await self._thread.loaded()
        call, calls = _Call(wanted, use), self._calls.setdefault(wanted.hash, [])
        calls.append(call)
        try:
            with call.scope, typed_errors("write"), watching_marks() as lost:
                async with self._thread.claiming(call.claim):
                    got = await self._get(call, keys)
                if not (wanted.target or wanted.is_cache):
                    got = replace(got, path=await hand_out(self._thread, wanted, got.path))
                if lost.is_set() and not self._has_lost_a_mark:
                    self._has_lost_a_mark = True  # A disk without marks would fill the log.
                    _log.warning(
                        "a fetched file cannot be marked as downloaded: see `mark_lost` of `blob.get`"
                    )
                return replace(got, is_mark_lost=lost.is_set())
        finally:
            if call.search:
                call.search.close()
            calls.remove(call)
            if not calls:
                del self._calls[wanted.hash]
            call.done.set()
        raise UnknownBlob(REMOVED, providers={})

    def is_receiving(self, blob_hash: BlobHash) -> bool:
        """Return whether a call has found a provider of the blob."""
        return any(call.search and call.search.has_found for call in self._calls.get(blob_hash, ()))

    def receiving(self) -> set[str]:
        """Return the hashes of all such blobs, in hex."""
        return {one.hex() for one in self._calls if self.is_receiving(one)}

    def is_fetching(self, blob_hash: BlobHash) -> bool:
        """Return whether any call for the blob is running."""
        return blob_hash in self._calls

    def wake(self, blob_hash: BlobHash, use: Use) -> None:
        """Let the calls that search for a blob see that the node has it now."""
        for call in self._calls.get(blob_hash, ()):
            if use.audience in (call.use.audience, EVERYBODY):
                call.searching.cancel()

    def cancel(
        self, blob_hash: BlobHash | None, topic: str | None, kinds: PinKind = PinKind.ANY
    ) -> Sequence[BlobHash]:
        """End the calls for a blob in a topic, where None stands for any; return their blobs."""
        calls = [
            call
            for one in ([blob_hash] if blob_hash else self._calls)
            for call in self._calls.get(one, ())
            if call.use.pin.is_in(topic, kinds)
        ]
        for call in calls:
            call.scope.cancel()
        return [call.wanted.hash for call in calls]

    async def cancelled(self, blob_hash: BlobHash) -> None:
        """Wait until the cancelled calls for a blob have ended."""
        for call in [call for call in self._calls.get(blob_hash, ()) if call.scope.cancel_called]:
            await call.done.wait()

    async def _get(self, call: _Call, keys: TopicKeys | None) -> Got:
        wanted, use = call.wanted, call.use
        if wanted.target:
            await to_thread.run_sync(refuse_database, wanted.target)
        if wanted.is_collection:
            call.search = self._search(wanted, keys)
            return await self._folders.get(
                wanted, use, call.claim, call.search, self._channels, self._windows, self._slots
            )
        lock = self._locks.setdefault(wanted.hash, anyio.Lock(fast_acquire=True))
        progress = Progress(
            (lambda _: None) if use.is_cache else self._emit, "get", wanted.hash, wanted.request_id
        )
        download, found, is_spent = None, None, False
        while True:
            call.searching, since = anyio.CancelScope(), anyio.current_time()
            async with lock:
                if got := await self._own_copy(wanted, use):
                    return got
                if wanted.target and not wanted.overwrite:
                    await to_thread.run_sync(refuse_existing, wanted.target)
                if wanted.fallback:
                    return await self._from_file(
                        await wanted.fallback(wanted.hash, wanted.max_bytes), wanted, use
                    )
                if search := call.search:
                    search.excuse(since)
                else:
                    search = call.search = self._search(wanted, keys)
                download = download or Download(self._channels, self._windows, search, wanted, progress)
                if found and (got := await self._download(download, search, found, call)):
                    return got
            found = None
            with call.searching:
                while not found:
                    if is_spent:
                        if not wanted.wait:
                            raise search.failure()
                        await search.next_round()
                        is_spent = False
                    found = await search.find()
                    is_spent = not found

    def _search(self, wanted: Wanted, keys: TopicKeys | None) -> Search:
        providers = Providers(self._channels, self._topics, wanted)
        if (topic := providers.topic) and topic not in self._watched:
            self._watched.add(topic)
            topic.on_member.connect(partial(self._member_came, topic.topic_id.hex()))
        return Search(self._channels, providers, wanted, keys)

    def _member_came(self, topic: str, peer: EndpointId | None) -> None:
        for calls in self._calls.values():
            for call in calls:
                if call.search and call.use.topic == topic:
                    call.search.member_came(peer)

    async def _own_copy(self, wanted: Wanted, use: Use) -> Got | None:
        known = self._store.held.get(wanted.hash)
        # Our copy serves only its own audience, or naming its hash elsewhere would publish it there.
        if not (known and {use.audience, EVERYBODY} & {*known.audiences}):
            return None
        if (held := await to_thread.run_sync(self._store.intact, wanted.hash)) is None:
            return None
        if held.size > wanted.max_bytes:
            text = f"the blob has {held.size} bytes: raise `max_bytes` to fetch it"
            raise BlobTooLarge(text, size=held.size, limit=wanted.max_bytes)
        if held.is_cache and not (use.is_cache or wanted.target):
            await self._thread.require_room(wanted.hash, held.size, has_data=not held.path)
        if (path := await to_thread.run_sync(self._copy, wanted, held)) is None:
            return None
        return Got(path, held.size, 0, await self._record(wanted, use, held.size, None))

    async def _from_file(self, file: Path | None, wanted: Wanted, use: Use) -> Got:
        """Verify a scratch file of the store, and answer with it as with a download."""
        if file is None:
            raise UnknownBlob("the keeper has another file under this name", providers={})
        with ExitStack() as stack:
            local = _Local(file, tree_path := await self._thread.scratch(stack))
            with (
                closing(await to_thread.run_sync(Source, file)) as source,
                await to_thread.run_sync(tree_path.open, "wb") as tree,
            ):
                if await write_tree(source, tree) != wanted.hash:
                    raise BlobCorrupt("the keeper has sent false data")
            if wanted.target:
                await to_thread.run_sync(self._copy, wanted, Held(source.size, 0, str(file), (use.audience,)))
            else:
                await to_thread.run_sync(sync_file, file)  # All data in the store is flushed.
                if not use.is_cache:
                    await self._thread.require_room(wanted.hash, source.size, has_data=True)
            is_served = await self._record(wanted, use, source.size, local)
        return Got(wanted.target or self._store.data_file(wanted.hash), source.size, source.size, is_served)

    def _copy(self, wanted: Wanted, held: Held) -> Path | None:
        """Return the file to answer with; None if our copy is not what it should be. This blocks."""
        ours = self._store.path_of(wanted.hash, held)
        target = wanted.target or ours
        if target == ours or any(is_same(target, file.path) for file in held.files):
            if target.is_file() and hash_of(target) == wanted.hash:
                return target
            if target == ours:
                return None
        if not wanted.overwrite:
            refuse_existing(target)
        require_space(target.parent, held.size)
        copy = partial_path(target, wanted.hash, "copy")
        try:
            copy.unlink(missing_ok=True)
            with ours.open("rb") as source, copy.open("xb") as file:
                inherit_access(copy, target, is_partial=True)
                shutil.copyfileobj(source, file)
            if hash_of(copy) != wanted.hash:
                return None
            put_in_place(copy, target, overwrite=wanted.overwrite)
        finally:
            copy.unlink(missing_ok=True)
        return target

    async def _download(self, download: Download, search: Search, found: Found, call: _Call) -> Got | None:
        """Give one provider its turn. A search for the next must not keep a place among the downloads."""
        thread, store, wanted, use = self._thread, self._store, call.wanted, call.use
        (peer, size), since = found, anyio.current_time()
        if size > wanted.max_bytes:
            text = f"the blob has {size} bytes: raise `max_bytes` to fetch it"
            raise BlobTooLarge(text, size=size, limit=wanted.max_bytes)
        if (target := wanted.target) is None:
            target = await thread.run(store.data_file, wanted.hash)
        path = partial_path(target, wanted.hash, use.audience)
        with ExitStack() as stack:
            with self._channels.using(peer):
                for slots in (self._cache_slots, self._slots) if use.is_cache else (self._slots,):
                    await slots.acquire()
                    stack.callback(slots.release)
            search.excuse(since)
            if not await self._channels.is_at_hand(peer):
                return None
            if size <= GROUP_BYTES:
                if not await download.run(peer, small := InMemory(wanted.hash, size)):
                    return None
                is_served = await self._save_small(small, path, wanted, use)
                return Got(target, size, download.received_bytes, is_served)
            since = anyio.current_time()
            opened = stack.enter_context(
                closing(await thread.run(self._open, path, size, wanted, use, call.claim))
            )
            stack.callback(self._growing.pop, opened)
            await opened.go_on_at(opened.written)
            search.excuse(since)
            if not await download.run(peer, opened):
                return None
            with anyio.CancelScope(shield=True):
                await to_thread.run_sync(opened.flush)
                if wanted.target:
                    await to_thread.run_sync(partial(put_in_place, path, target, overwrite=wanted.overwrite))
                is_served = await self._record(wanted, use, size, opened)
                await thread.run(store.forget_partial, str(path))
        return Got(target, size, download.received_bytes, is_served)

    async def _save_small(self, small: InMemory, path: Path, wanted: Wanted, use: Use) -> bool:
        """Flush only the data and the record; return whether the blob is served from now on."""
        thread, store = self._thread, self._store

        def into_store() -> bool:
            if not use.is_cache:
                store.require_room(wanted.hash, small.size, has_data=True)
            scratch = store.directory.scratch()
            try:
                with typed_errors("write"):
                    small.save(scratch, None)
                return self._keep(wanted, use, small.size, _Local(scratch, None))
            finally:
                scratch.unlink(missing_ok=True)

        def to_target(target: Path) -> None:
            try:
                small.save(path, target)
                put_in_place(path, target, overwrite=wanted.overwrite)
            finally:
                with suppress(OSError):
                    path.unlink()

        if str(path) in store.unfinished:  # An earlier version has begun it.
            await thread.run(store.forget_partial, str(path))
        if not wanted.target:
            return await thread.run(into_store)
        with anyio.CancelScope(shield=True):
            await to_thread.run_sync(to_target, wanted.target)
            is_served = await self._record(wanted, use, small.size, _Local(path, None))
        return is_served

    def _open(self, path: Path, size: int, wanted: Wanted, use: Use, claim: Claim) -> Partial:
        """Open the partial file, if the store and the disk have room for it. This blocks."""
        store = self._store
        store.reservations.claim(path, claim)
        if not (wanted.target or use.is_cache):
            store.require_room(wanted.hash, size, has_data=True, part=path)
        with typed_errors("write"):
            device = path.parent.stat().st_dev
            promised = sum(one.size - one.written for one, at in self._growing.copy().items() if at == device)
            present = path.stat().st_size if path.exists() else 0
            require_space(path.parent, size + tree_bytes(size) - present + promised)
            opened = Partial(path, wanted.hash, size, is_in_store=not wanted.target)
        if wanted.target:
            inherit_access(path, wanted.target, is_partial=True)
        target = str(wanted.target) if wanted.target else None
        store.note_partial(path, Unfinished.of(wanted.hash.hex(), size, target, use))
        self._growing[opened] = device
        return opened

    async def _record(self, wanted: Wanted, use: Use, size: int, download: Partial | _Local | None) -> bool:
        """Return whether the blob is served from now on. A file that the host can use is never an error."""
        is_flushed = wanted.target is not None and await to_thread.run_sync(sync_ahead, [wanted.target])
        try:
            return await self._thread.run(self._keep, wanted, use, size, download, is_flushed)
        except (DiskFull, FileError, LimitReached) as exc:
            if download and not wanted.target:
                raise
            _log.warning("a fetched file is not served on: %s", exc.message)
            return False

    def _keep(
        self, wanted: Wanted, use: Use, size: int, download: Partial | _Local | None, is_flushed: bool = False
    ) -> bool:
        store, blob_hash = self._store, wanted.hash
        before = store.held.get(blob_hash)
        if not (before or download):
            return False  # It was removed meanwhile.
        if before and use.audience == EVERYBODY and EVERYBODY not in before.audiences:
            use = Use(
                use.topic, before.audiences[0], use.kind
            )  # Only `blob.add` makes a private blob public.
        tree = download.tree_path if download else None
        if wanted.target:
            store.require_room(blob_hash, size, has_data=False)
            store.keep(blob_hash, size, use, host_file(wanted.target), tree, is_flushed=is_flushed)
        elif download:
            put_in_place(
                download.path, store.directory.make_way(store.data_file(blob_hash).name), overwrite=True
            )
            store.keep(blob_hash, size, use, None, tree)
        else:
            store.add_use(blob_hash, use)
        return True
