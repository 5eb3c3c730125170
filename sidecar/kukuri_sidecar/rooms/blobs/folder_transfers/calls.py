"""Answers ``blob.add`` and ``blob.get`` for collections."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import NamedTuple
from weakref import WeakValueDictionary

import anyio
from anyio import to_thread
from blake3 import blake3

from kukuri_sidecar.errors import (
    BlobTooLarge,
    DecodeError,
    DiskFull,
    FileError,
    FileExists,
    LimitReached,
    SidecarError,
    SourceChanged,
)
from kukuri_sidecar.events import Emit
from kukuri_sidecar.rooms.blobs.channels import Channels
from kukuri_sidecar.rooms.blobs.download import Windows
from kukuri_sidecar.rooms.blobs.files import Source, typed_errors
from kukuri_sidecar.rooms.blobs.folder_transfers.assembly import Assembly
from kukuri_sidecar.rooms.blobs.folder_transfers.download import FolderDownload
from kukuri_sidecar.rooms.blobs.folders.equal_files import EqualFiles
from kukuri_sidecar.rooms.blobs.folders.folder import FIRST_FILE, Folder, Listing, Record, changed, packed
from kukuri_sidecar.rooms.blobs.folders.scan import require_safe, scan, too_many
from kukuri_sidecar.rooms.blobs.folders.stage import require_free
from kukuri_sidecar.rooms.blobs.long_paths import extended, shown
from kukuri_sidecar.rooms.blobs.progress import NO_HASH, Progress, RequestId
from kukuri_sidecar.rooms.blobs.records import EVERYBODY, Held, Stored, Use
from kukuri_sidecar.rooms.blobs.reservations import Claim
from kukuri_sidecar.rooms.blobs.search import Search
from kukuri_sidecar.rooms.blobs.store_thread import StoreThread
from kukuri_sidecar.rooms.blobs.wanted import Got, Wanted
from kukuri_sidecar.wire.collection import MAX_ENTRIES, MAX_HASHES_BYTES, MAX_NAMES_BYTES, count_files
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash, EndpointId


class Added(NamedTuple):
    """A folder that is served from now on. ``skipped`` counts what is not part of it."""

    hash: BlobHash
    size: int
    files: int
    skipped: int


class Folders:
    """The calls for one folder take turns. ``profile`` is never read or written as part of a folder."""

    def __init__(self, thread: StoreThread, emit: Emit, profile: Path | None) -> None:
        self._thread = thread
        self._emit = emit
        self._profile = profile
        self._adds = anyio.Semaphore(1)  # Listing a large folder takes much memory.
        self._locks: WeakValueDictionary[BlobHash, anyio.Lock] = WeakValueDictionary()

    async def add(
        self, path: Path, use: Use, request_id: RequestId, *, copy: bool, skip_links: bool
    ) -> Added:
        """Serve a folder, or a file as a collection of one, where it lies or from a ``copy``."""
        thread = self._thread
        await thread.loaded()
        progress = Progress(self._emit, "add", NO_HASH, request_id)
        with ExitStack() as stack, typed_errors("read"):
            async with self._adds:
                trees = await thread.scratch(stack)
                with await to_thread.run_sync(trees.open, "wb") as opened:
                    listing, sizes, place, skipped = await scan(
                        path, self._profile, opened, progress, skip_links=skip_links
                    )
            size = sum(sizes[FIRST_FILE:])
            if copy:
                record = Record(*listing.head, packed(sizes), Stored(0, 0, None, (use.audience,)), (place,))
                silent = Progress(lambda _: None, "add", NO_HASH)
                async with self._lock(listing.hash), thread.claiming(Claim()) as claim:
                    assembly = Assembly(thread, listing, use, claim, None, silent)
                    await self._copy(assembly, Folder(record, trees, listing))
            else:
                await thread.run(thread.store.keep_folder, listing, sizes, use, place, trees, None)
        progress.finish(listing.hash, size)
        return Added(listing.hash, size, listing.files, skipped)

    async def get(
        self,
        wanted: Wanted,
        use: Use,
        claim: Claim,
        search: Search,
        channels: Channels,
        windows: Windows,
        slots: anyio.Semaphore,
    ) -> Got:
        """Return the verified folder."""
        progress = Progress(
            (lambda _: None) if use.is_cache else self._emit, "get", wanted.hash, wanted.request_id
        )
        network = FolderDownload(channels, windows, search, wanted, progress)
        while True:
            async with self._lock(wanted.hash):
                attempt = _Attempt(self._thread, wanted, use, claim, progress, self._profile)
                if got := await attempt.run(search, network, slots):
                    return got
            if not wanted.wait:
                failure = search.failure()
                if isinstance(failure, SourceChanged) and network.changed_name:
                    failure.details["name"] = network.changed_name
                raise failure
            await search.next_round()

    async def _copy(self, assembly: Assembly, folder: Folder) -> None:
        try:
            await assembly.open(folder.sizes[FIRST_FILE:], folder.size)
            await assembly.copy_all(folder.open)
            if assembly.missing:
                raise changed(folder.listing, next(iter(assembly.missing)))
            await assembly.finish(overwrite=True, is_download=False)
        finally:
            with anyio.CancelScope(shield=True):
                if assembly.is_open:
                    await self._thread.run(self._thread.store.forget_partial, str(assembly.stage.path))

    def _lock(self, blob_hash: BlobHash) -> anyio.Lock:
        return self._locks.setdefault(blob_hash, anyio.Lock(fast_acquire=True))


class _Attempt:
    """Takes each file from the first that has it: an earlier call, the store, a provider, the fallback."""

    def __init__(
        self,
        thread: StoreThread,
        wanted: Wanted,
        use: Use,
        claim: Claim,
        progress: Progress,
        profile: Path | None,
    ) -> None:
        self._thread = thread
        self._store = thread.store
        self._wanted = wanted
        self._claim = claim
        self._progress = progress
        self._profile = profile
        # Our copies serve only their own audience, or naming a hash elsewhere would publish it there.
        self._audiences = {use.audience, EVERYBODY}
        known = self._store.folders.held.get(wanted.hash)
        self._own = known if known and self._audiences & {*known.uses.audiences} else None
        is_private = known and use.audience == EVERYBODY and not self._own
        # Only `blob.add` makes a private folder public.
        self._use = Use(use.topic, known.uses.audiences[0], use.kind) if known and is_private else use
        self._assembly: Assembly | None = None
        self._refusal: SidecarError | None = None  # what one provider's claims would mean

    async def run(self, search: Search, network: FolderDownload, slots: anyio.Semaphore) -> Got | None:
        wanted = self._wanted
        if self._own and (got := await self._in_place(self._own)):
            return got
        await self._from_store()
        search.renew()
        while not self._is_complete() and (found := await search.find()):
            since = anyio.current_time()
            async with slots:  # A search for the next provider must not keep a place among the downloads.
                search.excuse(since)
                await self._from_provider(search, network, *found)
        if not self._is_complete():
            if self._refusal:
                raise self._refusal
            await self._from_fallback()
        if not (self._is_complete() and (assembly := self._assembly)):
            return None
        assembly.require_within(wanted.max_bytes)
        is_served = await assembly.finish(
            overwrite=wanted.overwrite, is_download=True, connection=network.connection
        )
        path, listing = assembly.target or self._store.folders.held[wanted.hash].stored_path, assembly.listing
        return Got(path, assembly.size, network.received_bytes, is_served, listing.files, listing.name)

    def _is_complete(self) -> bool:
        return bool(self._assembly and self._assembly.is_open and not self._assembly.missing)

    async def _in_place(self, own: Folder) -> Got | None:
        """Return the answer if the folder already lies where it is wanted."""
        if own.size > self._wanted.max_bytes:
            text = f"the folder has {own.size} bytes: raise `max_bytes` to fetch it"
            raise BlobTooLarge(text, size=own.size, limit=self._wanted.max_bytes)
        if not (place := await to_thread.run_sync(own.intact, self._target(own.listing))):
            return None
        await self._thread.run(self._store.add_folder_use, self._wanted.hash, self._use)
        return Got(own.path_of(place), own.size, 0, True, own.listing.files, own.listing.name)

    async def _from_store(self) -> None:
        """Copy the folder if the store has all its blobs, as a folder or one by one."""
        if self._own:
            await self._begin(*self._own.listing.head)
        elif (hashes := await to_thread.run_sync(self._read_own, self._wanted.hash, MAX_HASHES_BYTES)) and (
            names := await to_thread.run_sync(
                self._read_own, BlobHash(hashes[:ID_BYTES].ljust(ID_BYTES)), MAX_NAMES_BYTES
            )
        ):
            await self._begin(hashes, names)
        if not (assembly := self._assembly):
            return
        held = [self._held(assembly.listing.hash_at(index)) for index in assembly.listing.indices]
        if self._own or all(held):
            await self._open(
                assembly, self._own.sizes[FIRST_FILE:] if self._own else [one.size for one in held if one]
            )

    async def _from_provider(
        self, search: Search, network: FolderDownload, peer: EndpointId, size: int
    ) -> None:
        if not self._assembly:
            _require_list(size)
            if (head := await network.head(peer, size)) is None:
                return
            if head[1] is None:
                return self._refuse(search, peer, too_many("write"))
            await self._begin(head[0], head[1])
        assert (assembly := self._assembly)  # noqa: S101, RUF018 - `_begin` has set it
        if (sizes := await network.sizes(peer, assembly.listing.files)) is None:
            return
        since = anyio.current_time()
        try:
            await self._open(assembly, sizes)
        except (BlobTooLarge, LimitReached, DiskFull) as exc:
            return self._refuse(search, peer, exc)
        search.excuse(since)
        self._refusal = None
        if assembly.missing:
            await network.files(peer, assembly)
        elif assembly.skipped:
            await network.confirm(peer, assembly)

    def _refuse(self, search: Search, peer: EndpointId, error: SidecarError) -> None:
        """Leave a provider whose sizes are too large. They are not proven, so another may still serve."""
        self._refusal = error
        search.rates.pop(peer, None)

    async def _from_fallback(self) -> None:
        wanted = self._wanted
        if not (fallback := wanted.fallback):
            return
        if not self._assembly:
            head: list[bytes] = []
            for most in (MAX_HASHES_BYTES, MAX_NAMES_BYTES):
                blob_hash = BlobHash(head[0][:ID_BYTES]) if head else wanted.hash
                if not (file := await fallback(blob_hash, most)):
                    return
                if (data := await to_thread.run_sync(_read, partial(Source, file), blob_hash, most)) is None:
                    return
                head.append(data)
                _require_list(len(head[0]))
            await self._begin(*head)
        assert (assembly := self._assembly)  # noqa: S101, RUF018 - `_begin` has set it
        await self._open(assembly, [0] * assembly.listing.files)  # Each size is known only with its file.
        for index in list(assembly.missing):
            if not (
                file := await fallback(
                    assembly.listing.hash_at(index), wanted.max_bytes - assembly.done_bytes
                )
            ):
                return
            assembly.sizes[index] = (await anyio.Path(file).stat()).st_size
            if assembly.done_bytes + assembly.sizes[index] > wanted.max_bytes:
                assembly.require_within(wanted.max_bytes)
            if (
                size := await to_thread.run_sync(assembly.copy, lambda _, file=file: Source(file), index)
            ) is None:
                return
            assembly.arrived(index, size)
            if assembly.done_bytes < wanted.max_bytes:  # A room passes the folder's size as this bound.
                self._progress.note(assembly.done_bytes, wanted.max_bytes)

    async def _begin(self, hashes: bytes, names: bytes) -> None:
        """Check the list and the target."""

        def check() -> Assembly:
            try:
                listing = Listing(hashes, names)
            except DecodeError as exc:
                raise _no_collection(exc) from None
            require_safe(listing.names(), "write")
            equal = None
            if target := self._target(listing):
                self._require_free(listing, target)
                if target.exists():
                    equal = EqualFiles(listing, target, self._secret(listing))
            return Assembly(self._thread, listing, self._use, self._claim, target, self._progress, equal)

        self._assembly = await to_thread.run_sync(check)

    def _secret(self, listing: Listing) -> set[BlobHash]:
        """Return the listed files that we hold only for other audiences. This blocks."""
        listed = {*map(listing.hash_at, listing.indices)}
        secret, allowed = set[BlobHash](), set[BlobHash]()
        for blob_hash in listed.intersection(self._store.held.copy()):
            (allowed if self._held(blob_hash) else secret).add(blob_hash)
        for folder in list(self._store.folders.held.values()):
            shared = listed.intersection(map(folder.listing.hash_at, folder.listing.indices))
            (allowed if self._audiences & {*folder.uses.audiences} else secret).update(shared)
        return secret - allowed

    def _require_free(self, listing: Listing, target: Path) -> None:
        try:
            require_free(listing, target, overwrite=self._wanted.overwrite)
            if self._profile and Path(shown(self._profile.resolve())).is_relative_to(shown(target.resolve())):
                raise FileExists("the folder at this path holds the node's profile: choose another")
        except FileExists as exc:
            exc.details["name"] = target.name
            raise

    def _target(self, listing: Listing) -> Path | None:
        target, name = self._wanted.target, listing.name
        if not (target and self._wanted.keep_name):
            return target
        # A stranger must not make a `.profile` or a `.git`, which other programs obey.
        return Path(extended(target / (name if name and not name.startswith(".") else listing.hash.short())))

    async def _open(self, assembly: Assembly, sizes: Sequence[int]) -> None:
        was_open = assembly.is_open
        await assembly.open(sizes, self._wanted.max_bytes)
        if not was_open and (self._own or self._store.held):
            await assembly.copy_all(partial(self._open_own, assembly.listing))

    def _open_own(self, listing: Listing, index: int) -> Source | None:
        if self._own:
            return self._own.open(index)
        return self._store.open(listing.hash_at(index)) if self._held(listing.hash_at(index)) else None

    def _held(self, blob_hash: BlobHash) -> Held | None:
        held = self._store.held.get(blob_hash)
        return held if held and self._audiences & {*held.audiences} else None

    def _read_own(self, blob_hash: BlobHash, most: int) -> bytes | None:
        return _read(partial(self._store.open, blob_hash), blob_hash, most) if self._held(blob_hash) else None


def _read(open_blob: Callable[[], Source], blob_hash: BlobHash, most: int) -> bytes | None:
    """Return a blob of up to ``most`` bytes, if it is true. This blocks."""
    try:
        with closing(open_blob()) as source:
            data = source.read(0, min(most, source.size))
    except (SourceChanged, OSError):
        return None
    return data if blake3(data).digest() == blob_hash else None


def _require_list(hashes_bytes: int) -> None:
    try:
        if count_files(hashes_bytes) > MAX_ENTRIES:
            raise too_many("write")
    except DecodeError as exc:
        raise _no_collection(exc) from None


def _no_collection(exc: DecodeError) -> FileError:
    return FileError(f"the blob is not a folder: {exc.reason}", operation="write", reason=exc.reason)
