"""Runs the handover of each room that has files, and answers requests to hold one."""

from __future__ import annotations

from typing import NamedTuple

import anyio
from anyio.abc import TaskGroup

from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.file_handover import REFUSALS, REFUSALS_PER_S
from kukuri_sidecar.rooms.room_files import stakes
from kukuri_sidecar.rooms.room_files.asking_turns import AskingTurns
from kukuri_sidecar.rooms.room_files.following import CATCH_UP_S, Following
from kukuri_sidecar.rooms.room_files.handover import RoomHandover, Shared
from kukuri_sidecar.rooms.room_files.references import References
from kukuri_sidecar.rooms.room_files.shelves import Site
from kukuri_sidecar.rooms.room_files.spares import Spares
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash, EndpointId, TopicId
from kukuri_sidecar.wire.room_files import NAME_BYTES, Hold, Sealing, Status


class Followed(NamedTuple):
    """The work in one room, which goes on while it is paused."""

    room: References
    handover: RoomHandover
    scope: anyio.CancelScope


class Handovers:
    """A room without files costs nothing here. The store must be loaded."""

    def __init__(self, site: Site, following: Following, tasks: TaskGroup) -> None:
        self.rooms: dict[TopicId, Followed] = {}
        self._site, self._following, self._tasks = site, following, tasks
        self._store = site.blobs.transfers.store
        self._shared = Shared(AskingTurns(tasks), TokenBucket(REFUSALS_PER_S, REFUSALS), anyio.Lock())
        self._spares = Spares(site, tasks)
        site.blobs.transfers.uploads.on_served.connect(self._served)

    def of(self, topic: Topic) -> RoomHandover | None:
        """Return a topic's handover, which begins now if need be; None if there is nothing to hand over."""
        has_files = self._store.has_added_public or topic.topic_id.hex() in self._store.used_in
        followed = self._follow(topic) if has_files else None
        return followed.handover if followed else None

    def stir(self, topic_id: TopicId) -> None:
        """Try again what has had to wait, as a topic has a new neighbour or new settings."""
        if followed := self.rooms.get(topic_id):
            followed.handover.stir()

    def release(self, topic_id: TopicId) -> None:
        """End the work in a topic."""
        if followed := self.rooms.pop(topic_id, None):
            followed.scope.cancel()

    async def answer(self, topic: Topic, peer: EndpointId, name: bytes, hold: Hold) -> Status:
        """Answer a member who asks us to hold a file. Raises StorageError."""
        name = Sealing(topic.access).open_name(name) or b"" if topic.keys else name
        if topic.is_leaving or len(name) != NAME_BYTES:
            return Status.DROPPED
        blob_hash, access = BlobHash(name[:ID_BYTES]), topic.access
        if topic.keys and not await self._is_named_for(topic, peer, blob_hash):
            return Status.UNKNOWN
        may_fetch = topic.keys and access.person_of(peer) not in access.hidden
        status = await self._spares.hold(topic, peer, name, hold.size if may_fetch else None)
        if status is Status.HELD and not topic.is_leaving and (handover := self.of(topic)):
            await handover.relied_on(blob_hash, peer, is_leaving=hold.is_leaving)
            await handover.note_receipt(blob_hash, peer, is_leaving=hold.is_leaving)
        # A leave that begins later finds both the spare copy and the doubted receipt.
        return Status.DROPPED if topic.is_leaving or not topic.is_open else status

    async def take_over(self, topic: Topic, keeper: EndpointId, name: bytes) -> None:
        """Make a file that we have a spare copy, as the keeper that holds it is about to be removed."""
        if await self._spares.hold(topic, keeper, name, None) is Status.HELD:
            self.of(topic)

    async def _is_named_for(self, topic: Topic, peer: EndpointId, blob_hash: BlobHash) -> bool:
        """Any other answer about a private file would show a third member that we have received it."""
        followed = self._follow(topic)
        if not (
            followed and await self._following.catch_up(followed.room, anyio.current_time() + CATCH_UP_S)
        ):
            return False
        room = followed.room
        if (named := (await room.mentions.run(room.mentions.look, [blob_hash])).get(blob_hash)) is None:
            return False
        naming = stakes.naming_of(room, named)
        return naming is not None and stakes.is_party(topic.access, naming.parties, peer)

    def _follow(self, topic: Topic) -> Followed | None:
        may_begin = not (topic.topic_id in self.rooms or topic.settings.account or topic.is_left)
        if may_begin and (room := self._following.follow(topic)):
            handover = RoomHandover(self._site, self._following, room, self._shared)
            self.rooms[topic.topic_id] = Followed(room, handover, anyio.CancelScope())
            self._tasks.start_soon(_run, self.rooms[topic.topic_id])
        return self.rooms.get(topic.topic_id)

    def _served(self, blob_hash: BlobHash, peer: EndpointId) -> None:
        for followed in self.rooms.values():
            followed.handover.served(blob_hash, peer)


async def _run(followed: Followed) -> None:
    with followed.scope:
        await followed.handover.run()
