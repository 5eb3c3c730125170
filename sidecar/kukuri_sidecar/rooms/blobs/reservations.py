"""Knows which partial files a call is using, and how much room each takes.

A running download counts with the size that it will reach. An idle part counts with what it has.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from kukuri_sidecar.rooms.blobs.files import bytes_at
from kukuri_sidecar.rooms.blobs.records import Unfinished

Claim = set[str]
"""The paths of the partial files of one call."""


class Reservations:
    """Only the store's thread changes it."""

    def __init__(self, unfinished: Mapping[str, Unfinished]) -> None:
        self._unfinished = unfinished
        self._calls: Counter[str] = Counter()
        self._present: dict[str, int] = {}  # of the parts in the store for which no room is reserved

    def claim(self, path: Path, claim: Claim) -> None:
        """Keep a part from giving way. Call it before asking for room."""
        if str(path) not in claim:
            claim.add(str(path))
            self._calls[str(path)] += 1

    def release(self, claim: Claim) -> None:
        """End the claims of a call. This blocks."""
        self._calls -= Counter(claim)
        for path in sorted(claim):
            if not self.is_running(path):
                self.update(path)

    def update(self, path: str) -> None:
        """Follow a record that has been read, written or deleted. This blocks."""
        record = self._unfinished.get(path)
        if record and not (record.target or self.is_running(path)):
            self._present[path] = bytes_at(Path(path))
        else:
            self._present.pop(path, None)

    def is_running(self, path: str) -> bool:
        """Return whether a call is using a part."""
        return path in self._calls

    def in_store(self) -> list[tuple[str, Unfinished, int]]:
        """Return path, record and counted size of each download into the store, oldest first."""
        records = list(self._unfinished.items())
        return [(path, one, self._present.get(path, one.size)) for path, one in records if not one.target]

    def in_quota(self) -> dict[str, int]:
        """Return what each of the host's parts takes of the store's limit."""
        return {path: size for path, one, size in self.in_store() if not one.is_cache}

    def idle_in_quota(self) -> dict[str, int]:
        """Return those of them that may give way, oldest first."""
        return {path: size for path, size in self.in_quota().items() if not self.is_running(path)}

    def idle_on_disk(self, folder: Path, but: str | None) -> dict[str, int]:
        """Return the idle parts on a folder's disk with their sizes, except one blob's. This blocks."""
        found = {}
        for path, one in self._unfinished.items():
            with suppress(OSError):
                is_idle = not (self.is_running(path) or one.is_plain or one.hash == but)
                if is_idle and os.lstat(path).st_dev == folder.stat().st_dev:
                    found[path] = bytes_at(Path(path))
        return found
