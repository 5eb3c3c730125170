"""Opens, saves and deletes one kind of copy for all topics, and passes them the frames of their stream."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Generic, Self, TypeVar

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.disk import Disk
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.peers.protocols import StreamHandler
from kukuri_sidecar.node.service import NodeContext, Service
from kukuri_sidecar.node.storage import identity
from kukuri_sidecar.node.storage.names import all_names
from kukuri_sidecar.node.topics.settings import TopicSettings
from kukuri_sidecar.node.topics.topic import Place, Topic
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.proto.score import Fault
from kukuri_sidecar.rooms.replication.inbox import HistoryInbox
from kukuri_sidecar.rooms.replication.part import CopyPart
from kukuri_sidecar.rooms.replication.stream import HistorySender, is_page
from kukuri_sidecar.wire.ids import EndpointId, TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.node.storage.profile import Profile
    from kukuri_sidecar.proto.history.exchange import HistoryMessage
    from kukuri_sidecar.rooms.replication.local_copy import LocalCopy
    from kukuri_sidecar.rooms.replication.saver import Saver
    from kukuri_sidecar.rooms.replication.sql_store import SqlStore

STOPPED_TOGETHER = 64
LAST_SEND_S = 0.5  # An exit waits at most this long for what is unsent, and a quarter of its time.
ERASED_SEND_S = 5.0  # A leave waits longer, as no later run can send it.

_Copy = TypeVar("_Copy", bound="LocalCopy")
_Store = TypeVar("_Store", bound="SqlStore")


class Replication(Service, StreamHandler, ABC, Generic[_Copy, _Store]):
    """It talks only to neighbours, so gossip's leases cover it. It must stop after ``Topics``."""

    PLACE: Place
    STREAM: TopicId
    FRAME_BYTES: int

    def __init__(
        self, context: NodeContext, peers: PeerPool, topics: Topics, disk: Disk, sender: HistorySender
    ) -> None:
        self.open: dict[TopicId, _Copy] = {}
        self.disk, self.sender = disk, sender
        self._context, self._peers, self._topics = context, peers, topics
        self._inherited: dict[TopicId, tuple[SqlStore, Saver | None]] = {}
        self._former_devices: tuple[bytes, ...] | None = None  # Those that this one was restored from.
        self._inbox = HistoryInbox(
            context.timer_queue, topics, self._handle_frame, self._restart, self._takes_pages
        )
        disk.on_change.connect(self._inbox.wake)
        sender.streams.append(self.STREAM)
        peers.links.serve(self.STREAM, self)
        peers.on_sidecar.connect(self._restart)
        topics.parts[self.PLACE] = partial(CopyPart, service=self)

    @property
    def warnings(self) -> list[str]:
        """One warning for each topic whose file was found to be damaged."""
        return [one.saver.warning for one in self.open.values() if one.saver and one.saver.warning]

    def adopt(self, predecessor: Self) -> None:
        """Take over the stores of ``predecessor`` when the node restarts with a new key."""
        self._inherited = {topic_id: (one.store, one.saver) for topic_id, one in predecessor.open.items()}
        self.disk.writer, predecessor.open = predecessor.disk.writer, {}
        self._former_devices = predecessor._former_devices

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Close the files when cancelled."""
        task_status.started()
        try:
            await anyio.sleep_forever()
        finally:
            with anyio.CancelScope(shield=True):
                for copy in [one for one in self.open.values() if not one.is_closed]:
                    await copy.close()

    async def save(self) -> None:
        """Commit and flush everything, and keep the files open."""
        await _together([one.settle for one in self.open.values()])
        await _together([one.flush for one in self.open.values()])

    async def stop(self, deadline: float) -> None:
        """Commit everything. ``Disk`` flushes it afterwards, as a slow disk may lack the time for both."""
        copies = list(self.open.values())
        await _together([one.settle for one in copies])
        self.disk.at_stop.append(partial(_together, [one.close for one in copies]))
        self.disk.at_stop += [one.flush for one in copies]

    async def before_exit(self, deadline: float) -> None:
        """Send what has been held back, before an exit leaves the topics."""
        with anyio.move_on_after(min(LAST_SEND_S, (deadline - anyio.current_time()) / 4)):
            await self._before_ending(None)

    async def before_silence(self) -> None:
        """Send what has been held back."""
        with anyio.move_on_after(LAST_SEND_S):
            await self._before_ending(None)

    async def _before_ending(self, topic_id: TopicId | None) -> None:
        """Prepare one topic or all for an exit, a pause or going offline. The caller limits the time."""
        await self._send_held(chosen(self.open, topic_id))

    @abstractmethod
    async def _send_held(self, copies: Iterable[_Copy]) -> None:
        """Send what these copies hold back. The caller limits the time."""

    # --- for each topic's part -----------------------------------------------------------------------------

    async def load(self, topic: Topic, settings: TopicSettings) -> tuple[SqlStore, Saver | None] | None:
        """Open a topic's store, if the settings ask for one."""
        loaded = self._inherited.pop(topic.topic_id, None) or await self._new_store(topic, settings)
        if loaded:
            store, saver = loaded
            if saver:
                await saver.save(flushes=False)
            else:
                store.load()
        return loaded

    @abstractmethod
    def apply(
        self, topic: Topic, loaded: tuple[_Store, Saver | None] | None, before: TopicSettings | None
    ) -> None:
        """Start keeping what ``load`` has returned, and follow the topic's limits."""

    def would_lose(self, store: _Store, saver: Saver | None, settings: TopicSettings) -> bool:
        """Return whether the limits of ``settings`` would delete something of a store."""
        return False

    async def send_pending(self, topic_id: TopicId, *, is_last: bool) -> None:
        """Send what has been held back, before a pause or, if it ``is_last``, a leave."""
        with anyio.move_on_after(ERASED_SEND_S if is_last else LAST_SEND_S):
            await (self._send_held(chosen(self.open, topic_id)) if is_last else self._before_ending(topic_id))

    def take_pushes(self, peer: EndpointId, topic_id: TopicId) -> None:
        """Handle what a neighbour has pushed, and is still queued."""
        if not self._peers.reputation.refuses(peer):
            self._inbox.hurry(peer, topic_id)

    async def release(self, topic_id: TopicId) -> None:
        """Close a topic's copy, and keep its file."""
        if copy := self.open.pop(topic_id, None):
            await copy.settle()
            await copy.flush()
            await copy.close()

    async def erase(self, topic: Topic) -> None:
        """Delete a topic's copy, also one of an earlier run. Raises StorageError."""
        if copy := self.open.pop(topic.topic_id, None):
            await copy.close()
        if (profile := self.disk.profile) and (names := self._file_names(topic)):
            for name in names:
                profile.report(name, None)
            await self.disk.writer.call(profile.remove, *(one for name in names for one in all_names(name)))

    @abstractmethod
    async def _new_store(self, topic: Topic, settings: TopicSettings) -> tuple[_Store, Saver | None] | None:
        """Import the implementation and return a store that is not open yet, if the settings ask for one."""

    async def _prepare(self, import_modules: Callable[[], None]) -> None:
        """Do once, in a thread, what only a node with such a copy needs."""

        def prepare(profile: Profile | None) -> tuple[bytes, ...]:
            import_modules()
            keys = identity.former_keys(profile) if profile else ()
            return tuple(one.endpoint_id for one in keys)

        if self._former_devices is None:
            self._former_devices = await anyio.to_thread.run_sync(prepare, self.disk.profile)

    @abstractmethod
    def _file_names(self, topic: Topic) -> list[str]:
        """Return the databases that the topic may have, whatever its settings are now."""

    # --- frames --------------------------------------------------------------------------------------------

    def max_frame_bytes(self, header: TopicId) -> int:
        """Return the size of the largest page."""
        return self.FRAME_BYTES if self.open else super().max_frame_bytes(header)

    def frames(self, link: Link, header: TopicId, bodies: list[bytes]) -> None:
        """Queue a peer's frames for decoding and verification."""
        for body in bodies if self.open else ():
            self.sender.arrived(link, body)
            self._inbox.add(link.peer, body)

    @abstractmethod
    def _host_has_room(self, topic_id: TopicId) -> bool:
        """Return whether the host keeps up with the events that a page causes."""

    def _decode(self, body: bytes) -> HistoryMessage | None:
        from kukuri_sidecar.wire.reconcile import decode_reconcile

        return decode_reconcile(body)

    def _takes_pages(self, topic_id: TopicId) -> bool:
        copy = self.open.get(topic_id)
        return copy is None or (copy.takes_pages and self._host_has_room(topic_id))

    def _restart(self, peer: EndpointId) -> None:
        for topic_id in self._topics.topics_of(peer):
            if copy := self.open.get(topic_id):
                copy.neighbor_up(peer)

    def _handle_frame(self, peer: EndpointId, body: bytes) -> None:
        try:
            message = self._decode(body)
            if message and (copy := self.open.get(message.topic_id)) and not copy.take_proof(peer, message):
                if copy.is_standing_still and is_page(body):
                    return
                copy.receive(peer, message)
        except DecodeError:
            self._peers.reputation.report(peer, Fault.FALSE_HISTORY)


def chosen(copies: Mapping[TopicId, _Copy], topic_id: TopicId | None) -> list[_Copy]:
    """Return the copy of a topic if it has one, or without a topic all copies."""
    if topic_id is None:
        return list(copies.values())
    return [copies[topic_id]] if topic_id in copies else []


async def _together(steps: list[Callable[[], Coroutine[object, object, None]]]) -> None:
    """Thousands of copies would take seconds if each waited for the storage thread by itself."""
    for at in range(0, len(steps), STOPPED_TOGETHER):
        async with anyio.create_task_group() as tasks:
            for step in steps[at : at + STOPPED_TOGETHER]:
                tasks.start_soon(step)
