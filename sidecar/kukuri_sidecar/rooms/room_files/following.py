"""Has the one scanner of each room that needs one, and keeps them all in step with their stores."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import partial

import anyio

from kukuri_sidecar.errors import SidecarError, StorageError
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.node.disk import Disk
from kukuri_sidecar.node.service import Signal
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.rooms.blobs.blobs import Blobs
from kukuri_sidecar.rooms.groups.service import Groups
from kukuri_sidecar.rooms.replication.part import copies_of
from kukuri_sidecar.rooms.room_files.constants import STEP_PAUSE_S
from kukuri_sidecar.rooms.room_files.index import Index
from kukuri_sidecar.rooms.room_files.mentions import Mentions
from kukuri_sidecar.rooms.room_files.references import Listing, References
from kukuri_sidecar.wire.ids import BlobHash, TopicId

CATCH_UP_S = 1.0  # A question about files waits this long for a room that is being read.


class Following:
    """Whoever holds ``lock`` knows that no saved reference changes meanwhile."""

    def __init__(
        self, index: Index, disk: Disk, blobs: Blobs, groups: Groups, joined: Mapping[TopicId, Topic]
    ) -> None:
        self.rooms: dict[TopicId, References] = {}
        self.lock = anyio.Lock()
        self.news = Bell()
        self.on_followed: Signal[[References]] = Signal()  # At each join of a room that is followed.
        self.on_saved: Signal[[set[BlobHash], set[BlobHash]]] = Signal()  # The files named, and unnamed.
        self._index, self._blobs, self._groups, self._joined = index, blobs, groups, joined
        self._changed: dict[TopicId, None] = {}  # The rooms that may have work; the others are not looked at.
        self._follows_all = False
        disk.on_change_in.connect(self.wake)

    @property
    def with_mentions(self) -> list[References]:
        """The rooms of which we know all that names a file."""
        return [one for one in self.rooms.values() if one.has_mentions]

    def apply(self, topic: Topic) -> None:
        """Follow a join."""
        if self._follows_all:
            self.follow(topic)
        if topic.topic_id in self.rooms:
            self.on_followed(self._room(topic))

    def follow(self, topic: Topic) -> References | None:
        """Keep the mentions of a joined or paused topic, unless we cannot read it or it stores nothing."""
        if topic.access.name == "keeper" or not copies_of(topic):
            return None
        (room := self._room(topic)).keep_mentions()
        self.on_followed(room)
        return room

    def follow_all(self) -> None:
        """Follow each joined topic from now on, as a file may have been forwarded there."""
        if not self._follows_all:
            self._follows_all = True
            for topic in self._joined.values():
                self.follow(topic)

    def list_for(self, topic: Topic, listing: Listing) -> References:
        """Pass a topic's references to its mirror, or to those who tell keepers."""
        (room := self._room(topic)).list_for(listing)
        self.on_followed(room)
        return room

    def end_listing(self, topic_id: TopicId) -> None:
        """Undo ``list_for``."""
        if (room := self.rooms.get(topic_id)) and room.has_mentions:
            room.list_for(None)
        else:
            self.release(topic_id)

    def release(self, topic_id: TopicId) -> None:
        """Stop following a topic."""
        if room := self.rooms.pop(topic_id, None):
            room.detach()

    def wake(self, topic_id: TopicId) -> None:
        """Have a room looked at soon."""
        if (room := self.rooms.get(topic_id)) and anyio.current_time() >= room.rests_until:
            self._changed[topic_id] = None
            self.news.ring()

    def rest(self, topic_id: TopicId, until: float) -> None:
        """Ignore ``wake`` for a room whose disk has failed."""
        if room := self.rooms.get(topic_id):
            room.rests_until = until
            self._changed.pop(topic_id, None)

    def take_changed(self) -> list[References]:
        """Return the rooms that were woken since the last call."""
        changed, self._changed = self._changed, {}
        return [self.rooms[one] for one in changed if one in self.rooms]

    async def step(self, rooms: Iterable[References]) -> None:
        """Read on in these rooms, and save their news. Hold ``lock``. Raises the errors of the disk."""
        for room in rooms:
            room.attach()
            if not room.has_work or self.rooms.get(room.topic.topic_id) is not room:
                continue
            is_held = (await self._blobs.transfers.loaded()).has if room.has_mentions else lambda _: True
            try:
                named = await room.step(is_held)
            finally:
                if room.has_work:
                    self.wake(room.topic.topic_id)
            self.announce(room, named)

    def announce(self, room: References, named: set[BlobHash]) -> None:
        """Tell of the files that are named anew, and of those that have lost a reference."""
        if ended := room.mentions.take_ended():
            room.on_news(ended)
        if named or ended:
            self.on_saved(named, ended)

    async def settle(self) -> None:
        """Wait for the work that is under way, and save the rooms' mentions."""
        with suppress(SidecarError):
            async with self.lock:
                await self.step(self.with_mentions)

    async def catch_up(self, room: References, deadline: float) -> bool:
        """Return whether a room's mentions now have all that is stored."""
        has_failed = False
        room.verify()
        with anyio.CancelScope(deadline=deadline):
            while all(one.is_whole for one in room.copies.values()) and room.copies:
                if room.is_read() and not room.has_news:  # This needs no commit, and so no free space.
                    return True
                try:
                    async with self.lock:
                        await self.step([room])
                        if room.is_saved:
                            return True
                except StorageError:
                    if has_failed:
                        break
                    has_failed = True
                await anyio.sleep(STEP_PAUSE_S)
        return False

    def mentions_of(self, topic: Topic) -> Mentions:
        """Return a topic's rows in the index, which lag behind unless it is followed."""
        return Mentions(self._index, topic.topic_id + topic.access.name.encode())

    def _room(self, topic: Topic) -> References:
        topic_id = topic.topic_id
        if topic_id not in self.rooms:
            mentions = self.mentions_of(topic)
            self.rooms[topic_id] = References(topic, self._groups, mentions, partial(self.wake, topic_id))
        self.wake(topic_id)
        (room := self.rooms[topic_id]).attach()
        return room
