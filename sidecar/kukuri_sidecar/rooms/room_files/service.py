"""The service for the files that rooms name. To save memory, it imports the implementation on first use."""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import partial
from math import inf
from typing import TYPE_CHECKING

import anyio
from anyio.abc import TaskGroup, TaskStatus

from kukuri_sidecar.errors import ModeMismatch, SidecarError, StorageError
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.peers.protocols import StreamHandler
from kukuri_sidecar.node.service import NodeContext, Service
from kukuri_sidecar.node.storage.profile import DIRECTORY_MODE, Profile
from kukuri_sidecar.node.topics.settings import TopicSettings
from kukuri_sidecar.node.topics.topic import Part, Place, Topic
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.rooms.blobs.blobs import FOLDER, Blobs
from kukuri_sidecar.rooms.blobs.constants import HAS_PRIVATE
from kukuri_sidecar.rooms.groups.service import Groups
from kukuri_sidecar.rooms.history.history import History
from kukuri_sidecar.rooms.room_files.constants import ALPN, FILES_STREAM, FRAME_BYTES, INDEX_FILE
from kukuri_sidecar.wire.ids import BlobHash, EndpointId, TopicId

if TYPE_CHECKING:
    from pathlib import Path

    from kukuri_sidecar.net.quic import Connection
    from kukuri_sidecar.rooms.blobs.progress import RequestId
    from kukuri_sidecar.rooms.blobs.streams import Channel, Stream
    from kukuri_sidecar.rooms.blobs.wanted import Got, Wanted
    from kukuri_sidecar.rooms.room_files.handover import RoomHandover, UnsentFile
    from kukuri_sidecar.rooms.room_files.handovers import Followed
    from kukuri_sidecar.rooms.room_files.rooms import Rooms
    from kukuri_sidecar.rooms.room_files.unjoined import Stores
    from kukuri_sidecar.wire.private_files import Lock

RESUME_S = 2.0  # The handovers of an earlier run go on after this, so that they do not slow the start.


class RoomFiles(Service, StreamHandler):
    """``keeper_bytes`` makes the node keep the files of all topics that it joins from then on."""

    tasks: TaskGroup

    def __init__(
        self,
        context: NodeContext,
        peers: PeerPool,
        topics: Topics,
        stores: tuple[History, Blobs],
        groups: Groups,
        profile: Profile | None,
    ) -> None:
        self.context, self.peers, self.profile = context, peers, profile
        self.history, self.blobs = stores
        self.groups, self._topics = groups, topics
        self.keeper_bytes: int | None = None
        self.joined: dict[TopicId, Topic] = {}
        self.active: Rooms | None = None
        self._is_running = self._has_private = False
        self._mark = profile.path / FOLDER / HAS_PRIVATE if profile else None
        peers.serve(ALPN, self._accept)
        peers.links.serve(FILES_STREAM, self)
        peers.on_sidecar.connect(self._greet)
        self.blobs.on_used.connect(self._follow_files)
        topics.parts[Place.FILES] = partial(_FilesPart, service=self)

    @property
    def rooms(self) -> Rooms:
        """The implementation."""
        if self.active is None:
            from kukuri_sidecar.rooms.room_files.rooms import Rooms

            self.active = Rooms(self)
            self.history.disk.on_change_in.connect(self.active.changed)
            self.blobs.on_available.connect(self._obtained)
        return self.active

    @property
    def wanted_count(self) -> int | None:
        """How many files a keeper has yet to fetch, or None while the index fails. It lags by a second."""
        if self.active is None:
            return 0
        return None if self.active.index.has_failed else self.active.index.wanted or 0

    def configure(self, config: Config) -> None:
        """Follow the lists of keepers."""
        if self.active:
            self.active.configure(config)

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Hold the tasks of all rooms until cancelled."""
        try:
            async with anyio.create_task_group() as self.tasks:
                self._is_running = True
                task_status.started()
                if await self._is_marked():
                    self._follow_private()
                if await self.blobs.has_store():
                    await anyio.sleep(RESUME_S)
                    with suppress(SidecarError):  # The next use of the store tries again.
                        await self.blobs.transfers.loaded()
                        self._follow_files()
                await anyio.sleep_forever()
        finally:
            self._is_running = False
            if self.active:
                self.active.sealed.close()
                await self.active.index.close()

    async def stop(self, deadline: float) -> None:
        """Have the index flushed."""
        if self.active:
            with anyio.CancelScope(deadline=deadline):
                await self.active.following.settle()
        if self.active:
            self.history.disk.at_stop += (self.active.index.close, self.active.index.flush)

    async def get(self, wanted: Wanted) -> Got:
        """Fetch a blob, in a private topic also from a keeper. A private file needs its group."""
        transfers = self.blobs.transfers
        if not (wanted.lock and wanted.topic_id):
            return await self._get(wanted)
        if not self._topics.require(wanted.topic_id).access.has_persons:
            raise ModeMismatch(
                "this is the ticket of a private file: fetch it in the group where it was sent"
            )
        await self._begin_private()
        get = partial(transfers.get_private, wanted, wanted.lock.key, self._get)
        return await transfers.thread.with_disk_space(get, wanted)

    async def add_private(
        self, content: Path | bytes | str, topic_id: TopicId, person: bytes, request_id: RequestId
    ) -> tuple[BlobHash, int, Lock]:
        """Store a file for one person of a group. Raises as ``require_receiver`` and ``Transfers.add``."""
        from kukuri_sidecar.wire.private_files import Lock

        self._topics.require(topic_id).access.require_receiver(person)
        await self._begin_private()
        blob_hash, size, key = await self.blobs.transfers.add_private(content, topic_id, request_id)
        return blob_hash, size, Lock(key, person)

    async def unsent(self, topic: Topic, most: int) -> list[UnsentFile] | None:
        """Return files that may be on this device alone, as far as they are known; None if all are sent."""
        try:
            handover = await self._handover(topic)
        except SidecarError:
            return []
        return await handover.unsent(most) if handover and await handover.has_unsent() else None

    async def wait_for_receipts(self, topic_id: TopicId) -> None:
        """Ask the neighbours soon, and wait a moment for news."""
        followed = self._followed(topic_id)
        await (followed.handover.wait() if followed else anyio.sleep(RESUME_S))

    def access_changed(self, topic_id: TopicId) -> None:
        """Follow who has come to a group or gone from it."""
        if followed := self._followed(topic_id):
            followed.handover.access_changed()

    async def hand_over(
        self, topic: Topic, going: Collection[bytes], deadline: float, latest: float = -inf
    ) -> bool:
        """Return whether others than those ``going`` have confirmed the files that a leave would lose.

        Progress moves the ``deadline``, up to ``latest``.
        """
        began_at = anyio.current_time()
        with anyio.CancelScope(deadline=deadline) as loading, suppress(SidecarError):
            handover = await self._handover(topic)
            loading.deadline = inf
            if handover is None:
                return True
            from kukuri_sidecar.proto.file_handover import LeaveWait

            return await handover.hand_over(going, LeaveWait(began_at, deadline, latest))
        return False

    async def has_last_copy(self, topic_id: TopicId, stores: Stores) -> bool:
        """Return whether leaving a topic that is not joined would lose files."""
        from kukuri_sidecar.rooms.room_files.unjoined import has_last_copy

        try:
            store = await self.blobs.transfers.loaded()
        except SidecarError:
            return True
        return await has_last_copy(self.rooms.index, store, topic_id, stores, self.context.wall_ms())

    async def erase(self, topic_id: TopicId) -> None:
        """Delete what was collected in a topic, also in an earlier run. Raises StorageError."""
        from kukuri_sidecar.proto.pins import Cause, deleted_by

        if self._has_private:
            await self.blobs.transfers.thread.expire()
        path = self.profile.path / INDEX_FILE if self.profile else None
        try:
            if await self.blobs.has_store():
                await self.blobs.transfers.remove_topic(topic_id, deleted_by(Cause.LEFT))
            if await anyio.to_thread.run_sync(os.path.lexists, path) if path else self.active:
                await self.rooms.erase(topic_id)
        except SidecarError as exc:
            raise StorageError(f"mirrored files stay on the disk: {exc.message}", operation="write") from exc

    def max_frame_bytes(self, header: TopicId) -> int:
        """Return the size of the largest page of references."""
        return FRAME_BYTES

    def frames(self, link: Link, header: TopicId, bodies: list[bytes]) -> None:
        """Take a keeper's questions, or a member's references."""
        for body in bodies if self._is_running and self.joined else ():
            self.rooms.receive(link.peer, body)

    def observable(self) -> Sequence[str]:
        """Say what keepers learn of files, if one has asked."""
        line = (
            "a keeper of files learns which messages and entries refer to files, the size of each file, and "
            "who fetches it; in a private topic neither its content nor its hash"
        )
        return [line] if self.active and self.active.open else []

    def neighbor_up(self, topic_id: TopicId, peer: EndpointId) -> None:
        """Tell a topic's room of a neighbour."""
        if self.active and (room := self.active.open.get(topic_id)):
            room.neighbor_up(peer)
        if self.active and self.active.handovers:
            self.active.handovers.stir(topic_id)

    async def _get(self, wanted: Wanted) -> Got:
        topic = self.joined.get(wanted.topic_id) if wanted.topic_id else None
        get = partial((self.rooms if topic and topic.keys else self.blobs.transfers).get, wanted)
        return await self.blobs.transfers.thread.with_disk_space(get, wanted)

    async def _is_marked(self) -> bool:
        return self._mark is not None and await anyio.to_thread.run_sync(os.path.isdir, self._mark)

    async def _begin_private(self) -> None:
        """Watch for retractions from now on, also after a restart."""
        if self._mark and not self._has_private:
            thread = self.blobs.transfers.thread
            await thread.run(
                lambda: thread.store.directory.file(HAS_PRIVATE).mkdir(DIRECTORY_MODE, exist_ok=True)
            )
        self._follow_private()

    def _follow_private(self) -> None:
        self._has_private = True
        self.rooms.follow_all()

    def _followed(self, topic_id: TopicId) -> Followed | None:
        return self.active.handovers.rooms.get(topic_id) if self.active and self.active.handovers else None

    async def _handover(self, topic: Topic) -> RoomHandover | None:
        """Return what hands a topic's files over, if it has any. Raises FileError and DiskFull."""
        if topic.access.name == "keeper" or not await self.blobs.has_store():
            return None
        store = await self.blobs.transfers.loaded()
        return self.rooms.begin_handovers().of(topic) if store.used_in and self._is_running else None

    def _follow_files(self) -> None:
        """Begin the handover of each topic that has come to have files."""
        store = self.blobs.transfers.store
        if self._is_running and store.used_in:
            handovers = self.rooms.begin_handovers()
            for topic in self.joined.values():
                handovers.of(topic)

    def _greet(self, peer: EndpointId) -> None:
        for topic_id in self._topics.topics_of(peer):
            self.neighbor_up(topic_id, peer)

    def _obtained(self, topic_id: TopicId, blob_hash: BlobHash) -> None:
        if room := self.rooms.open.get(topic_id):
            room.obtained(blob_hash)

    def _accept(self, connection: Connection) -> Channel:
        from kukuri_sidecar.rooms.blobs.streams import Channel

        return Channel(connection, self._on_stream)

    def _on_stream(self, stream: Stream) -> None:
        if self._is_running:
            self.tasks.start_soon(self.rooms.answers.serve, stream)
        else:
            stream.connection.close(0, "not running")


class _FilesPart(Part):
    def __init__(self, topic: Topic, service: RoomFiles) -> None:
        super().__init__(topic)
        self._service = service

    def apply(self, before: TopicSettings | None) -> None:
        service, topic = self._service, self.topic
        if topic.is_open:
            service.joined[topic.topic_id] = topic
            collects = service.keeper_bytes is not None or topic.settings.mirror_bytes is not None
            if service.active or collects or topic.settings.frees_files:
                service.rooms.apply(topic)

    def close(self) -> None:
        self._service.joined.pop(self.topic.topic_id, None)
        if self._service.active:
            self._service.active.close(self.topic.topic_id)

    def access_changed(self) -> None:
        self._service.access_changed(self.topic.topic_id)

    async def release(self) -> None:
        if self._service.active:
            self._service.active.release(self.topic.topic_id)

    async def erase(self) -> None:
        await self.release()
        await self._service.erase(self.topic.topic_id)

    def neighbor_up(self, peer: EndpointId) -> None:
        self._service.neighbor_up(self.topic.topic_id, peer)

    def reconnected(self, peer: EndpointId) -> None:
        self.neighbor_up(peer)
