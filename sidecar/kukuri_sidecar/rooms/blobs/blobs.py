"""The service for files. To save memory, it imports the implementation on first use."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

import anyio
from anyio.abc import TaskGroup, TaskStatus

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import Fill, NodeContext, Service, Signal
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.rooms.blobs.constants import (
    ALPN,
    HAS_PRIVATE,
    MAX_BLOBS,
    MAX_DOWNLOADS,
    MAX_DRAFTS,
    MAX_FOLDERS,
    MAX_LISTED_BYTES,
    MAX_UPLOADS,
    MAX_WINDOW_BYTES,
)
from kukuri_sidecar.wire.ids import BlobHash, TopicId

if TYPE_CHECKING:
    from pathlib import Path

    from kukuri_sidecar.net.quic import Connection
    from kukuri_sidecar.rooms.blobs.streams import Channel, Stream
    from kukuri_sidecar.rooms.blobs.transfers import Transfers

FOLDER = "blobs"
CONNECTIONS_PER_PEER = 16  # kukuri opens one for each blob.
FIRST_SWEEP_S, SWEEP_S = 60.0, 3_600.0


class Blobs(Service):
    """Accepts connections of iroh-blobs, and removes expired partial files."""

    _tasks: TaskGroup

    def __init__(
        self, context: NodeContext, peers: PeerPool, topics: Topics, profile: Profile | None
    ) -> None:
        # Fires after each add or get in a topic, also for a cache and for a blob that was there before.
        self.on_available: Signal[[TopicId, BlobHash]] = Signal()
        self.on_used: Signal[[]] = Signal()  # Fires before that, also without a topic, but not for a mirror.
        self._context = context
        self._peers = peers
        self._topics = topics
        self._folder = profile.path / FOLDER if profile else None
        self._is_sealed = bool(profile and profile.storage_key)
        self._transfers: Transfers | None = None
        self._has_folder: bool | None = None  # at the start
        self._inherited: Path | None = None
        # The endpoint starts before this service, and a getter may already be waiting for a restarted node.
        self._early: list[Stream] | None = []
        peers.serve(ALPN, self._accept, CONNECTIONS_PER_PEER)

    @property
    def transfers(self) -> Transfers:
        """The object that adds, fetches and serves files."""
        if self._transfers is None:
            from kukuri_sidecar.rooms.blobs.transfers import Transfers

            self._transfers = Transfers(
                self._context,
                self._peers,
                self._topics,
                self._folder,
                self._tasks,
                self.on_available,
                self.on_used,
                is_sealed=self._is_sealed,
            )
        return self._transfers

    async def has_store(self) -> bool:
        """Return whether there may be any files, without importing anything."""
        if self._transfers is None and self._has_folder is None:
            self._has_folder = bool(self._folder and await anyio.Path(self._folder).exists())
        return bool(self._transfers or self._has_folder)

    def adopt(self, former: Blobs) -> None:
        """Keep the temporary store of the node that had our previous identity. Call it before ``run``."""
        if former._transfers and not former._folder:
            self._inherited = former._transfers.store.directory.hand_on()

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Hold the tasks of all transfers until cancelled."""
        try:
            async with anyio.create_task_group() as self._tasks:
                if self._inherited:
                    self.transfers.store.directory.adopt(self._inherited)
                    await self.transfers.loaded()  # Only the files of known records are deleted at the end.
                early, self._early = self._early or [], None
                for stream in early:
                    self._on_stream(stream)
                task_status.started()
                if self._is_sealed:
                    await self._erase_plain()
                await anyio.sleep(FIRST_SWEEP_S)
                while True:
                    if await self.has_store():
                        await self.transfers.sweep()
                    await anyio.sleep(SWEEP_S)
        finally:
            self._early = []  # The endpoint also stops after this service.
            if self._transfers:
                self._transfers.store.close()

    def is_nearly_full(self) -> bool:
        """Return whether the store has reached 90 % of a limit."""
        fill = self.fill()
        limits = (fill[name] for name in ("blobs", "blob_store_bytes", "folders", "folder_listed_bytes"))
        return any(used and used >= 0.9 * most for used, most in limits)

    def fill(self) -> Fill:
        """Return the usage of each limit, as name -> (used, maximum)."""
        blobs, size, downloads, window, uploads = self._transfers.usage() if self._transfers else [0] * 5
        folders = self._transfers.store.folders if self._transfers else None
        drafts = self._transfers.drafts if self._transfers else None
        return {
            "blobs": (blobs, MAX_BLOBS),
            "folders": (len(folders.held) if folders else 0, MAX_FOLDERS),
            "folder_listed_bytes": (folders.listed_bytes if folders else 0, MAX_LISTED_BYTES),
            "blob_store_bytes": (size, self._context.config.limits.blob_store_bytes),
            "blob_downloads": (downloads, MAX_DOWNLOADS),
            "blob_drafts": (len(drafts.open) if drafts else 0, MAX_DRAFTS),
            "blob_draft_bytes": (
                drafts.written_bytes if drafts else 0,
                self._context.config.limits.blob_store_bytes,
            ),
            "blob_window_bytes": (window, MAX_WINDOW_BYTES),
            "blob_uploads": (uploads, MAX_UPLOADS),
        }

    def observable(self) -> Sequence[str]:
        """Say what files reveal, if any were used."""
        line = (
            "whoever knows the hash of a file outside private topics can fetch it from this node; "
            "the peers that are asked for a file learn its hash"
        )
        return [line] if self._transfers else []

    async def _erase_plain(self) -> None:
        """Loading erases the plain copies that a crash has left, which an early exit must not skip."""
        with anyio.CancelScope(shield=True), suppress(OSError, SidecarError):  # The next use tries again.
            if self._folder and await anyio.Path(self._folder / HAS_PRIVATE).is_dir():
                await self.transfers.loaded()

    def _accept(self, connection: Connection) -> Channel:
        from kukuri_sidecar.rooms.blobs.streams import Channel

        return Channel(connection, self._on_stream)

    def _on_stream(self, stream: Stream) -> None:
        if self._early is None:
            self.transfers.uploads.start(stream)
        else:
            self._early.append(stream)
