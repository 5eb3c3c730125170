"""Files that the host writes piece by piece before it adds them, as a web page has no path to give."""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from kukuri_sidecar.errors import BlobTooLarge, InvalidParams, LimitReached, UnknownBlob
from kukuri_sidecar.rooms.blobs.constants import MAX_DRAFTS
from kukuri_sidecar.rooms.blobs.files import require_space
from kukuri_sidecar.rooms.blobs.progress import NO_HASH
from kukuri_sidecar.rooms.blobs.store import Store
from kukuri_sidecar.wire.bao import tree_bytes

DRAFT_IDLE_S = 60.0  # A page that is reloaded cannot discard its drafts.


@dataclass
class Draft:
    """A scratch file in the store, which the next start deletes."""

    path: Path
    size: int
    used_at: float
    written: int = 0

    def delete(self) -> None:
        """Delete the file, unless the store has taken it."""
        with suppress(OSError):
            self.path.unlink()


class Drafts:
    """The open drafts by their id. The methods block: run them in the store's thread."""

    def __init__(
        self, store: Store, quota: Callable[[], int], now: Callable[[], float] = time.monotonic
    ) -> None:
        self.open: dict[str, Draft] = {}
        self._store = store
        self._quota = quota
        self._now = now

    @property
    def written_bytes(self) -> int:
        """The size of all open drafts. This does not block."""
        return sum(one.written for one in list(self.open.values()))

    def begin(self, size: int) -> str:
        """Return the id of a new draft, if the store has room for it."""
        self.expire()
        if len(self.open) >= MAX_DRAFTS:
            text = f"{MAX_DRAFTS} files are being written: add or discard one first"
            raise LimitReached(text, limit="blob_drafts", max=MAX_DRAFTS, retry_at_ms=None)
        # A file that is already stored needs no room, but only its hash will tell.
        if not any(held.size == size and not held.path for held in self._store.held.values()):
            self._store.require_room(NO_HASH, size, has_data=True)
        require_space(self._store.directory.file(""), size + tree_bytes(size))
        path = self._store.directory.scratch()
        self.open[draft_id := os.urandom(16).hex()] = Draft(path, size, self._now())
        return draft_id

    def write(self, draft_id: str, offset: int, data: bytes) -> int:
        """Append to a draft, and return how many bytes it has."""
        draft, end = self._find(draft_id), offset + len(data)
        if offset != draft.written:
            reason = f"the draft has {draft.written} bytes, so the next piece begins there"
            raise InvalidParams(reason, path="offset", reason=reason)
        if end > draft.size:
            raise BlobTooLarge("this is more than the `size` of `blob.begin`", size=end, limit=draft.size)
        draft.used_at = self._now()
        self.expire()
        if self.written_bytes + len(data) > self._quota():
            text = "the files being written exceed `limits.blob_store_bytes`: raise it, or retry in a minute"
            raise LimitReached(text, limit="blob_draft_bytes", max=self._quota(), retry_at_ms=None)
        with draft.path.open("r+b") as file:
            file.seek(offset)
            file.write(data)
        draft.written = end
        return end

    def take(self, draft_id: str) -> Draft:
        """Hand a complete draft over to the caller, who deletes it."""
        draft = self._find(draft_id)
        if draft.written < draft.size:
            reason = f"the draft has only {draft.written} of {draft.size} bytes: write the rest first"
            raise InvalidParams(reason, path="draft", reason=reason)
        return self.open.pop(draft_id)

    def discard(self, draft_id: str) -> bool:
        """Delete a draft, and return whether it was open."""
        if draft := self.open.pop(draft_id, None):
            draft.delete()
        return draft is not None

    def expire(self) -> None:
        """Delete the drafts that nobody has written to for ``DRAFT_IDLE_S``."""
        for draft_id, draft in list(self.open.items()):
            if self._now() >= draft.used_at + DRAFT_IDLE_S:
                self.discard(draft_id)

    def _find(self, draft_id: str) -> Draft:
        if draft_id not in self.open:
            raise UnknownBlob("this draft has ended or expired: start again with `blob.begin`", providers={})
        return self.open[draft_id]
