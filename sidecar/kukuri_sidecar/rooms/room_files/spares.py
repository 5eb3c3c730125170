"""Holds a spare copy of a file for a member who asks (docs/reference/files.md#spare-copies).

- ``held`` is answered only for a copy that would survive a power cut, and never during a leave.
- A copy that its room names never gives way to another, because its author relies on it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from math import inf
from typing import TYPE_CHECKING

import anyio
from anyio import to_thread
from anyio.abc import TaskGroup

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.errors import BlobCorrupt, DiskFull, LimitReached, SidecarError
from kukuri_sidecar.proto.pins import PinKind
from kukuri_sidecar.rooms.blobs.records import Held, Use
from kukuri_sidecar.rooms.blobs.wanted import Wanted
from kukuri_sidecar.rooms.room_files.questions import STALL_S
from kukuri_sidecar.rooms.room_files.shelves import Site
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash, EndpointId, TopicId
from kukuri_sidecar.wire.room_files import Status

if TYPE_CHECKING:
    from kukuri_sidecar.node.topics.topic import Topic

MAX_SPARES = 5_000  # Their records stay in memory.
MAX_JOBS, MAX_JOBS_PER_PEER = 32, 8
WAIT_S = 1.0  # An answer waits this long for its job, so that small files need no polling.
FAILED_S = 10.0  # After a failure, the asker is sent on to the next member for this long.
DAY_S = 86_400.0


def wanted_from(peer: EndpointId, topic: Topic, name: bytes, max_bytes: int) -> Wanted:
    """Return the wish for a spare copy, of which only this peer may hear."""
    return Wanted(
        hash=BlobHash(name[:ID_BYTES]),
        ticket_peer=None,
        peers=[PeerHint(peer)],
        asks="only peers",
        topic_id=topic.topic_id,
        target=None,
        overwrite=False,
        max_bytes=max_bytes,
        timeout_s=STALL_S,
        request_id=None,
        is_cache=True,
        is_spare=True,
        is_collection=bool(name[ID_BYTES]),
    )


def answer_without_copy(*, is_coming: bool, may_fetch: bool, failure: Status | None) -> Status | None:
    """Return the answer about a file that we lack, or None to fetch it. ``failure`` is a recent one."""
    if is_coming:  # The host or the mirror is getting it.
        return Status.WANTED
    return failure if may_fetch else Status.DROPPED


def is_busy(askers: Sequence[EndpointId], peer: EndpointId) -> bool:
    """Return whether a peer must wait for a job. ``askers`` has the peer of each running one."""
    return len(askers) >= MAX_JOBS or askers.count(peer) >= MAX_JOBS_PER_PEER


def make_room(
    sizes: Collection[int], usage: tuple[int, int], limit: int, records: Iterable[tuple[BlobHash, Held]]
) -> list[tuple[BlobHash, Held]] | None:
    """Return the copies in the trash that give way to new ones of these sizes, or None if those do not fit.

    ``usage`` is the number and the size of the present copies.
    """
    count, used = usage
    extra, excess = count + len(sizes) - MAX_SPARES, used + sum(sizes) - limit
    trash = (
        (one, held)
        for one, held in records
        if held.is_only_spare and all(pin.is_trashed for pin in held.pins if pin.kind is PinKind.SPARE)
    )
    going: list[tuple[BlobHash, Held]] = []
    while max(extra, excess) > 0:
        if (found := next(trash, None)) is None:
            return None
        going.append(found)
        extra, excess = extra - 1, excess - found[1].size
    return going if limit else None


class DailyDownloads:
    """Counts the bytes of one day, which begins with the first download after the last day has ended."""

    def __init__(self) -> None:
        self._ends_at, self._bytes = -inf, 0

    def take(self, size: int, limit: int, now: float) -> bool:
        """Count a download, unless the day would then have more than half of ``limit``."""
        if now >= self._ends_at:
            self._ends_at, self._bytes = now + DAY_S, 0
        if self._bytes + size > limit // 2:
            return False
        self._bytes += size
        return True

    def add(self, size: int) -> None:
        """Count what has been downloaded already."""
        self._bytes += size

    def give_back(self, size: int) -> None:
        """Stop counting what was not downloaded."""
        self._bytes = max(0, self._bytes - size)


class _Job:
    """Checks or fetches one file, and flushes it."""

    def __init__(self, topic: Topic, peer: EndpointId, name: bytes) -> None:
        self.topic, self.peer, self.name, self.hash = topic, peer, name, BlobHash(name[:ID_BYTES])
        self.status = Status.WANTED
        self.reserved: int | None = None  # bytes of the limit
        self.done = anyio.Event()


class Spares:
    """The copies of all rooms share ``limits.spare_bytes``."""

    def __init__(self, site: Site, tasks: TaskGroup) -> None:
        self._site, self._tasks, self._transfers = site, tasks, site.blobs.transfers
        self._jobs: dict[tuple[TopicId, bytes], _Job] = {}
        self._failed: BoundedMap[tuple[EndpointId, bytes], tuple[float, Status]] = BoundedMap(256)
        self._today = DailyDownloads()
        self._reserving = anyio.Lock()

    async def hold(self, topic: Topic, peer: EndpointId, name: bytes, size: int | None) -> Status:
        """Keep a file that we have. With a ``size``, fetch one that we lack if there is room."""
        await self._transfers.loaded()
        if (job := self._jobs.get((topic.topic_id, name))) is None:
            job = _Job(topic, peer, name)
            until, failure = self._failed.get((peer, name), (-inf, Status.UNKNOWN))
            answer = answer_without_copy(
                is_coming=topic.keys is not None and self._transfers.is_receiving(job.hash),
                may_fetch=size is not None,
                failure=failure if anyio.current_time() < until else None,
            )
            if answer is not None and not self._held(job):
                return answer
            if is_busy([one.peer for one in self._jobs.values()], peer):
                return Status.WANTED
            self._jobs[topic.topic_id, name] = job
            self._tasks.start_soon(self._run, job, size)
        with anyio.move_on_after(WAIT_S):
            await job.done.wait()
        return job.status

    def _held(self, job: _Job) -> Held | None:
        """Return the record of a file that we offer in this very topic."""
        store = self._transfers.store
        is_same_kind = bool(job.name[ID_BYTES]) == (job.hash in store.folders.held)
        held = store.offered(record) if is_same_kind and (record := store.record(job.hash)) else None
        return held if held and held.has(job.topic.topic_id.hex()) else None

    async def _run(self, job: _Job, size: int | None) -> None:
        try:
            store = self._transfers.store
            is_new = not store.has(job.hash)
            is_whole = not is_new and await to_thread.run_sync(store.is_whole, job.hash)
            if is_whole and (held := self._held(job)):
                is_held = await self._keep(job, held)
            else:
                is_held = size is not None and await self._fetch(job, size)
            if is_held:
                await self._transfers.flush(job.hash, is_new=is_new)
            job.status = Status.HELD if is_held else Status.DROPPED
        except SidecarError as exc:
            job.status = Status.DROPPED if isinstance(exc, DiskFull | LimitReached) else Status.UNKNOWN
            self._failed.renew((job.peer, job.name), (anyio.current_time() + FAILED_S, job.status))
        finally:
            del self._jobs[job.topic.topic_id, job.name]
            job.done.set()

    async def _keep(self, job: _Job, held: Held) -> bool:
        """A member of a public topic promises nothing."""
        topic = job.topic
        if topic.keys is None or held.has(topic.topic_id.hex(), PinKind.SPARE):
            return True
        if held.is_cache and not held.is_only_spare and not await self._reserve(job, held.size):
            return False
        if topic.is_leaving:  # Its spare copies may have been erased already.
            return False
        store, topic_hex = self._transfers.store, topic.topic_id.hex()
        add_use = store.add_folder_use if job.name[ID_BYTES] else store.add_use
        await self._transfers.thread.run(add_use, job.hash, Use(topic_hex, topic_hex, PinKind.SPARE))
        self._site.blobs.on_used()
        return True

    async def _fetch(self, job: _Job, size: int) -> bool:
        topic, cost = job.topic, 0
        if not self._today.take(size, topic.context.config.limits.spare_bytes, anyio.current_time()):
            return False
        try:
            space, coming = await self._site.cache.space(0), sum(x.reserved or 0 for x in self._jobs.values())
            if (
                space.free - space.reserve < size + coming
                or not await self._reserve(job, size)
                or topic.is_leaving
            ):
                return False
            await self._transfers.get(wanted_from(job.peer, topic, job.name, size))
            cost = size
            return True
        except BlobCorrupt:  # What has arrived of any other download is counted when it resumes or gives way.
            cost = size
            raise
        finally:
            self._today.give_back(size - cost)

    async def _reserve(self, job: _Job, size: int) -> bool:
        """Return whether one more copy fits, for which idle parts give way, and then copies in the trash."""
        store, limit = self._transfers.store, job.topic.context.config.limits.spare_bytes
        async with self._reserving:
            coming = {one.hash.hex(): one.reserved for one in self._jobs.values() if one.reserved is not None}
            coming[job.hash.hex()] = size
            if (going := make_room(coming.values(), store.spare_usage(), limit, store.records())) is None:
                return False
            parts = store.reservations.in_store()
            idle = {path: has for path, one, has in parts if one.is_spare and one.hash not in coming}
            while (
                idle and make_room([*coming.values(), *idle.values()], store.spare_usage(), limit, ()) is None
            ):
                self._today.add(idle.pop(oldest := next(iter(idle))))
                await self._transfers.thread.run(store.forget_idle, oldest)
            for one, held in going:
                for topic in held.topics(PinKind.SPARE):
                    await self._transfers.thread.run(store.remove_trashed_spare, one, topic)
            job.reserved = size
            return True
