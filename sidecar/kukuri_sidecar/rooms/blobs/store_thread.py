"""Lets tasks use the store, whose methods block."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Container
from contextlib import ExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import TypeVar

import anyio
from anyio import to_thread

from kukuri_sidecar.errors import DiskFull, LimitReached, SidecarError
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.rooms.blobs.files import bytes_at, free_bytes, typed_errors
from kukuri_sidecar.rooms.blobs.reservations import Claim
from kukuri_sidecar.rooms.blobs.store import Need, Store
from kukuri_sidecar.rooms.blobs.wanted import Wanted
from kukuri_sidecar.wire.ids import BlobHash

ENDING_S = 1.0  # Ours: a cancelled call has at most one write to finish.

_T = TypeVar("_T")
_log = logging.getLogger(__name__)


class StoreThread:
    """Runs the store's methods in a thread, one at a time."""

    def __init__(self, store: Store, wall_ms: WallMs) -> None:
        self.store = store
        self.make_room: Callable[[Need], Awaitable[bool]] = self._from_trash  # It says whether any file went.
        self.ending: dict[anyio.Event, None] = {}  # The ends of cancelled calls, which may still have room.
        self._wall_ms = wall_ms
        self._limiter = anyio.CapacityLimiter(1)

    async def run(self, action: Callable[..., _T], *arguments: object) -> _T:
        """Return the result of ``action``. An OSError becomes DiskFull or FileError.

        An action that finds the store full runs again if files give way, so it must ask for room first.
        """
        need: Need | None = None

        def attempt() -> _T:
            nonlocal need
            try:
                return action(*arguments)
            except LimitReached as exc:
                need = self.store.need_of(exc)
                raise

        while True:
            releases = self.store.releases
            try:
                with typed_errors("store"):
                    return await to_thread.run_sync(attempt, limiter=self._limiter)
            except LimitReached:
                if await self.settle():
                    continue
                if need and not await self.run(self.store.free_parts, need):
                    await self.make_room(need)
                if self.store.releases == releases:
                    raise

    async def with_disk_space(
        self, work: Callable[[], Awaitable[_T]], subject: Wanted | Path | None = None
    ) -> _T:
        """Run ``work`` again if it finds its disk full and files give way. It fetches or adds ``subject``."""
        for _ in range(2):  # If the disk does not say how much it lacks, idle parts may not have been enough.
            try:
                return await work()
            except DiskFull as exc:
                await self.settle()
                need = await self.run(self._need_of_disk, exc.lacking_bytes, exc.folder, subject)
                is_for_store = not (isinstance(subject, Wanted) and subject.target)
                if not (
                    await self.run(self.store.free_parts, need)
                    or (is_for_store and await self.make_room(need))
                ):
                    raise
        return await work()

    @asynccontextmanager
    async def claiming(self, claim: Claim) -> AsyncIterator[Claim]:
        """Hold the claim of a call, whose partial files are idle afterwards."""
        try:
            yield claim
        finally:
            if claim:
                with anyio.CancelScope(shield=True):
                    await self.run(self.store.reservations.release, claim)

    async def settle(self) -> bool:
        """Wait a moment for cancelled calls to give up their room; return whether one has ended."""
        ending = [one for one in self.ending if not one.is_set()]
        with anyio.move_on_after(ENDING_S):
            for one in ending:
                await one.wait()
        return any(one.is_set() for one in ending)

    async def loaded(self) -> Store:
        """Return the store, with its records read."""
        if not self.store.is_loaded:
            await self.run(self.store.load)
            await self.expire()
        return self.store

    async def expire(self, running: Container[str] = ()) -> None:
        """Remove the expired partial files, and what is due in rooms that were left."""
        try:
            await self.run((await self.loaded()).expire, self._wall_ms() / 1000, running)
            await self.run(self.store.age_left_trash, self._wall_ms())
            await self.run(self.store.erase_left_plain)
        except SidecarError as exc:
            _log.warning("expired files cannot be removed: %s", exc.message)

    async def require_room(self, blob_hash: BlobHash, size: int, *, has_data: bool) -> None:
        """Raise LimitReached unless the store can take the blob for the host."""
        await self.run(partial(self.store.require_room, blob_hash, size, has_data=has_data))

    async def scratch(self, stack: ExitStack) -> Path:
        """Return an empty file in the store, which is deleted with ``stack``."""
        path = await self.run(self.store.directory.scratch)
        stack.callback(path.unlink, missing_ok=True)
        return path

    def _need_of_disk(self, lacking: int, where: str, subject: Wanted | Path | None) -> Need:
        """A write that has failed says neither where nor by how much. This blocks."""
        store, wanted = self.store, subject if isinstance(subject, Wanted) else None
        own = wanted.hash.hex() if wanted else None
        folder = wanted.target.parent if wanted and wanted.target else store.directory.file("")
        folder = Path(where) if where else folder
        parts = store.reservations.idle_on_disk(folder, own)
        if not lacking:
            rests = [
                one.size - bytes_at(Path(path)) for path, one in store.unfinished.items() if one.hash == own
            ]
            size = bytes_at(subject) if isinstance(subject, Path) else min(rests, default=0)
            lacking = max(size - free_bytes(folder), 1 if parts else 0)
        return Need("blob_store_bytes", 0, store.used_bytes - lacking, parts)

    async def _from_trash(self, need: Need) -> bool:
        releases = self.store.releases
        await self.run(self.store.begin_freeing, need, {})
        return self.store.releases != releases
