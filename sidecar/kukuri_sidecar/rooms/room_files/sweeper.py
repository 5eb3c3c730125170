"""Hides the trash of a keeper's or a mirror's topic, and deletes the files whose time is up."""

from __future__ import annotations

from math import inf

import anyio

from kukuri_sidecar.rooms.room_files.collector import Collector, remove
from kukuri_sidecar.rooms.room_files.scanner import Scanner
from kukuri_sidecar.rooms.room_files.shelves import Site
from kukuri_sidecar.rooms.room_files.trash import DUE_S, GRACE_S, RECHECK_S, Grace
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash


class Sweeper:
    """Call ``sweep`` after references have been noted, and at ``due_at``."""

    def __init__(self, site: Site, scanner: Scanner, collector: Collector) -> None:
        self.due_at = -inf
        self.grace = Grace()
        self._site, self._scanner, self._collector = site, scanner, collector
        self._changes = 0
        self._hidden: set[bytes] | None = None
        self._refit_at = inf

    async def sweep(self) -> None:
        """Raises the errors of the disk."""
        site, index, topic = self._site, self._site.index, self._scanner.topic
        now, changes = anyio.current_time(), index.trash.changes
        if now < self.due_at and changes == self._changes:
            return
        trash = await index.run(index.trash.look, topic.topic_id)
        if trash.keys() != self._hidden:
            if topic.access.name != "keeper" and (trash or self._hidden or self._collector.quota.size_bytes):
                hashes = {BlobHash(name[:ID_BYTES]) for name in trash}
                await site.blobs.transfers.set_trash(topic.topic_id, hashes, is_cache=True)
            if trash or self._hidden:
                # Dropped files may take the space, but not that of a file that is only being moved.
                self._refit_at = min(self._refit_at, now + GRACE_S)
            self._hidden = set(trash)
        due = [name for name, is_due in trash.items() if is_due]
        due = await site.unforwarded(topic, due) if due else []
        self.grace.begin(due, now)
        if (ripe := [name for name in due if not self.grace.is_waiting(name, now)]) and self._is_sure():
            await remove(site, await index.run(index.discard, topic.topic_id, ripe))
        if now >= self._refit_at:
            self._refit_at, self._collector.is_unfit = inf, True
            self._collector.wake()
        self._changes, self.due_at = changes, min(self._refit_at, now + (DUE_S if due else RECHECK_S))

    def _is_sure(self) -> bool:
        scanner = self._scanner
        return scanner.is_sound and not (scanner.is_behind or scanner.is_fetching or scanner.is_cut_short)
