"""Lets tasks use the store, whose methods block."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Container
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import TypeVar

import anyio
from anyio import to_thread

from kukuri_sidecar.errors import DiskFull, LimitReached, SidecarError
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.rooms.blobs.files import typed_errors
from kukuri_sidecar.rooms.blobs.store import Need, Store
from kukuri_sidecar.wire.ids import BlobHash

_T = TypeVar("_T")
_log = logging.getLogger(__name__)


class StoreThread:
    """Runs the store's methods in a thread, one at a time."""

    def __init__(self, store: Store, wall_ms: WallMs) -> None:
        self.store = store
        self.make_room: Callable[[Need], Awaitable[bool]] = self._from_trash  # It says whether any file went.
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
                if need:
                    await self.make_room(need)
                if self.store.releases == releases:
                    raise

    async def with_disk_space(self, work: Callable[[], Awaitable[_T]]) -> _T:
        """Run ``work`` once more if it finds the store's disk full and files give way."""
        try:
            return await work()
        except DiskFull as exc:
            if not await self.make_room(
                Need("blob_store_bytes", 0, self.store.used_bytes - exc.lacking_bytes)
            ):
                raise
        return await work()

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

    async def _from_trash(self, need: Need) -> bool:
        releases = self.store.releases
        await self.run(self.store.begin_freeing, need, {})
        return self.store.releases != releases
