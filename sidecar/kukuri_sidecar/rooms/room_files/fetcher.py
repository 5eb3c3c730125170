"""Fetches the files that one topic's references name, newest first, within a quota."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from math import inf

import anyio
from anyio.abc import TaskGroup

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.errors import DiskFull, FileError, SidecarError
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.rooms.room_files.index import MAX_FILES, File, Gone, Quota
from kukuri_sidecar.rooms.room_files.shelves import CacheShelf, SealedShelf, Site
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.room_files import NAME_BYTES, Status

FAILED_PAUSE_S = 0.25  # Thousands of files that nobody has must not keep the members busy.
PARALLEL_AUTHORS = 6  # Fewer than the fetches of all topics, so that one topic cannot hold up the others.
DISK_POLL_S = 600.0  # An active topic looks so often whether a tight disk has room for dropped files again.
FULL_POLL_S = 30.0  # Ours: so often a topic looks at the free space while a file waits for it.

_log = logging.getLogger(__name__)


class Fetcher:
    """Runs while a topic has a quota. ``slots`` bounds the fetches of all topics."""

    def __init__(self, site: Site, topic: Topic, slots: anyio.Semaphore) -> None:
        self.quota = Quota(0, False)
        self.is_unfit = True  # The quota has changed, or files have gone.
        self._site = site
        self._topic = topic
        self._slots = slots
        self._shelf: CacheShelf | SealedShelf = site.sealed if topic.access.name == "keeper" else site.cache
        self._newcomers: dict[EndpointId, None] = {}
        self._running: dict[File, EndpointId | None] = {}  # with a neighbour that has come meanwhile
        self._paused_until, self._refit_at = -inf, inf
        self._is_refit_due = False  # Whether ``_refit_at`` wakes us; otherwise it waits for other work.
        # At how many free bytes a dropped file fits, and each that has met a full disk is tried again.
        self._free_for_dropped = inf
        self._free_for: BoundedMap[bytes, float] = BoundedMap(MAX_FILES)
        self._poll_at = inf
        self._news = Bell()

    def wake(self, neighbor: EndpointId | None = None) -> None:
        """Look for work, also among the files that a new neighbour may have."""
        if neighbor:
            self._newcomers[neighbor] = None
            self._running |= {file: neighbor for file, came in self._running.items() if came != file.author}
        self._news.ring()

    def refit_by(self, deadline: float) -> None:
        """Look by then whether dropped files fit again."""
        self._refit_at = min(self._refit_at, deadline)
        self._is_refit_due = True
        self._news.ring()

    async def run(self) -> None:
        """Collect until cancelled. Raises the errors of the disk."""
        site, index, topic = self._site, self._site.index, self._topic
        await remove(
            site, await index.run(index.compare, topic.topic_id, await self._shelf.names(topic.topic_id))
        )
        for name in await site.sealed.begun(topic.topic_id) if self._shelf is site.sealed else ():
            if await index.run(index.status, topic.topic_id, name) is not Status.WANTED:
                await site.sealed.remove(topic.topic_id, name)
        self.is_unfit, self._running = True, {}
        try:
            async with anyio.create_task_group() as tasks:
                await self._dispatch(tasks)
        except ExceptionGroup as group:
            if all(isinstance(one, SidecarError) for one in group.exceptions):
                raise group.exceptions[0] from None
            raise

    async def _dispatch(self, tasks: TaskGroup) -> None:
        index, topic = self._site.index, self._topic
        keepers: Sequence[EndpointId] = ()
        while True:
            await anyio.sleep_until(self._paused_until)
            self._news.clear()
            newcomers, self._newcomers = self._newcomers, {}
            if anyio.current_time() >= self._poll_at:
                await self._poll_disk()
            if self.is_unfit or anyio.current_time() >= self._refit_at:
                self.is_unfit = False
                self._is_refit_due &= anyio.current_time() < self._refit_at
                space = await self._shelf.space(0)
                is_tight = space.shortage(self.quota.size_bytes) > 0
                if not self._is_refit_due:
                    self._refit_at = anyio.current_time() + DISK_POLL_S if is_tight else inf
                await remove(self._site, await index.run(index.fit, topic.topic_id, self.quota, space))
                self._free_for_dropped = (
                    await index.run(index.free_for_dropped, topic.topic_id, self.quota, space)
                    if is_tight
                    else inf
                )
            if self._poll_at == inf and (self._free_for or self._free_for_dropped < inf):
                # All topics look at the same moments, so that the process wakes once for them.
                self._poll_at = (anyio.current_time() // FULL_POLL_S + 1) * FULL_POLL_S
            known, keepers = keepers, self._site.named_keepers(topic)
            if any(one in newcomers or one not in known for one in keepers):
                await index.run(index.hurry_all, topic.topic_id)
            for peer in newcomers:
                await index.run(index.hurry, topic.topic_id, peer)
            file, wait_ms = None, None
            has_source = topic.join.neighbors or keepers
            if has_source and self.quota.size_bytes and len(self._running) < PARALLEL_AUTHORS:
                file, wait_ms = await index.run(index.next_wanted, topic.topic_id, list(self._running))
            if file:
                self._running[file] = None
                tasks.start_soon(self._fetch, file)
            else:
                deadline = min(self._poll_at, self._refit_at if self._is_refit_due else inf)
                await self._news.wait(inf if wait_ms is None else wait_ms / 1000, deadline=deadline)

    async def _poll_disk(self) -> None:
        """Nothing announces that space has been freed."""
        index, free = self._site.index, (await self._shelf.space(0)).free
        self._poll_at = inf
        names = [name for name, least in self._free_for.items() if least <= free]
        is_unfit = self._free_for_dropped <= free and self._free_for_dropped < inf
        if (names or is_unfit) and await self._shelf.can_write():
            self.is_unfit |= is_unfit
            await index.run(index.hurry_files, self._topic.topic_id, names)
            for name in names:
                self._free_for.pop(name, None)

    async def _fetch(self, file: File) -> None:
        index, topic_id, shelf = self._site.index, self._topic.topic_id, self._shelf
        lacking = 0

        async def admit(size: int, present: int) -> bool:
            nonlocal lacking
            lacking = size - present
            return await self._admit(file, size, present)

        self._free_for.pop(file.name, None)
        try:
            async with self._slots:
                size = await shelf.fetch(self._topic, file, admit)
        except SidecarError as exc:
            if isinstance(exc, DiskFull):
                space = await shelf.space(0)
                if (free := space.free_for_retry(lacking, is_writable=await shelf.can_write())) < inf:
                    self._free_for.add(file.name, free)
            if isinstance(exc, DiskFull | FileError):
                _log.warning("a file of a topic cannot be kept: %s", exc.message)
            gone = await index.run(index.failed, topic_id, file.name, self.quota)
            self._paused_until = max(self._paused_until, anyio.current_time()) + FAILED_PAUSE_S
        else:
            gone = [(topic_id, file.name)]
            if size is not None:
                gone = await index.run(
                    index.fetched, topic_id, file.name, self.quota, await shelf.space(size)
                )
        await remove(self._site, gone)
        if came := self._running.pop(file):
            self._newcomers[came] = None
        self._news.ring()

    async def _admit(self, file: File, size: int, present: int) -> bool:
        index, space = self._site.index, await self._shelf.space(present)
        if size <= self.quota.size_bytes and space.shortage(size) > 0:
            _log.warning("the disk has less room than the quota of files, so fewer are kept")
            self.refit_by(anyio.current_time() + FULL_POLL_S)
        return await index.run(index.admit, self._topic.topic_id, file.name, size, self.quota, space)


async def remove(site: Site, gone: Gone) -> None:
    """Delete files from their shelves. One that fails does not keep the others."""
    failure = None
    for topic_id, name in gone:
        try:
            await (site.cache if len(name) == NAME_BYTES else site.sealed).remove(topic_id, name)
        except FileError as exc:
            failure = exc
    if failure:
        raise failure


async def erase(site: Site, topic_id: TopicId) -> None:
    """Delete all that a node has collected in a topic."""
    for shelf in (site.cache, site.sealed):
        await remove(site, [(topic_id, name) for name in await shelf.names(topic_id)])
    await remove(site, [(topic_id, name) for name in await site.sealed.begun(topic_id)])
    await site.index.run(site.index.erase, topic_id)
    await site.index.flush()
