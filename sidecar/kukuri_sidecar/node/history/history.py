"""Loads, saves and deletes the past messages of the topics that have history enabled."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from math import inf
from typing import TYPE_CHECKING

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.common_types import NeighborDownReason
from kukuri_sidecar.errors import DecodeError, ModeMismatch
from kukuri_sidecar.node.history.files import all_names, file_name
from kukuri_sidecar.node.history.inbox import HistoryInbox
from kukuri_sidecar.node.history.stream import HISTORY_FRAME_BYTES, HISTORY_STREAM, HistorySender
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.peers.protocols import StreamHandler
from kukuri_sidecar.node.service import Fill, NodeContext, Service
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import TopicSettings
from kukuri_sidecar.node.topics.streams import Told
from kukuri_sidecar.node.topics.topic import Part, Topic
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.proto.history.limits import MAX_BYTES, MAX_MESSAGES, MAX_TOMBSTONES, HistoryLimits
from kukuri_sidecar.proto.score import Fault
from kukuri_sidecar.wire.capabilities import Capability
from kukuri_sidecar.wire.ids import EndpointId, TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.node.history.saver import Saver
    from kukuri_sidecar.node.history.topic_history import TopicHistory
    from kukuri_sidecar.proto.history.archive import Archive

SAVE_S = 0.25  # New messages are batched for this long before the history is written to disk.
RETRY_S = 2.0  # A failed read or write is tried again after this long.


class History(Service, StreamHandler):
    """Stores the past messages of topics. It talks only to neighbours, so gossip's leases cover it.

    This service must stop after the ``Topics`` service; otherwise the last messages are not saved.
    """

    def __init__(
        self,
        context: NodeContext,
        peers: PeerPool,
        topics: Topics,
        profile: Profile | None,
    ) -> None:
        self.sender = HistorySender(context, peers)
        self._context = context
        self._topics = topics
        self._peers = peers
        self._profile = profile
        self._open: dict[TopicId, TopicHistory] = {}
        self._savers: dict[TopicId, Saver] = {}
        self._inherited: dict[TopicId, Archive] = {}
        self._unsaved: dict[TopicId, None] = {}
        self._retry_at: dict[TopicId, float] = {}  # Holds the topics whose last save had trouble.
        self._has_changed = anyio.Event()
        self._is_urgent = anyio.Event()
        self._inbox = HistoryInbox(context.timer_queue, topics, self._handle_frame, self._restart)
        self._lock = anyio.Lock()  # This serialises the loading, saving and deleting of files.
        peers.links.serve(HISTORY_STREAM, self)
        peers.on_sidecar.connect(self._restart)
        topics.parts.append(partial(HistoryPart, service=self))

    @property
    def warnings(self) -> list[str]:
        """One warning for each topic whose database of past messages was found to be corrupt."""
        return [saver.warning for saver in self._savers.values() if saver.warning]

    def adopt(self, predecessor: History) -> None:
        """Take over the stored messages of ``predecessor`` when the node restarts with a new key."""
        self._inherited = {topic_id: one.archive for topic_id, one in predecessor._open.items()}

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Keep saving changes until cancelled."""
        task_status.started()
        while True:
            await self._has_changed.wait()
            with anyio.move_on_after(SAVE_S):
                await self._is_urgent.wait()
            self._has_changed, self._is_urgent = anyio.Event(), anyio.Event()
            await self._save(is_last=False)

    async def stop(self, deadline: float) -> None:
        """Write any unsaved history to disk before shutdown."""
        if self._savers:
            await self._save(is_last=True)

    async def load(self, topic: Topic, limits: HistoryLimits) -> tuple[Archive, Saver | None, bool]:
        """Return the topic's archive, its saver, and whether a save is due."""
        async with self._lock:
            return await anyio.to_thread.run_sync(
                self._read, topic.topic_id, topic.keys is not None, limits, anyio.current_time()
            )

    async def erase(self, topic: Topic) -> None:
        """Delete a topic's stored messages. Raises StorageError."""
        if history := self._open.pop(topic.topic_id, None):
            history.close()
            self._savers.pop(topic.topic_id, None)
        # Delete the file even if history is off now, because an earlier run may have created it.
        if self._profile and topic.settings.mode is Mode.SIGNED:
            name = file_name(topic.topic_id, topic.keys is not None)
            async with self._lock:
                self._profile.report(name, None)
                await anyio.to_thread.run_sync(self._profile.remove, *all_names(name))

    def archive(self, topic_id: TopicId) -> Archive:
        """Return the messages of a joined or paused topic. Raises UnknownTopic or ModeMismatch."""
        if history := self._open.get(topic_id):
            history.trim()
            return history.archive
        self._topics.require(topic_id)
        raise ModeMismatch("this topic keeps no history: join it in mode signed with `history`")

    def max_frame_bytes(self, header: TopicId) -> int:
        """Return the size of the largest page."""
        return HISTORY_FRAME_BYTES if self._open else super().max_frame_bytes(header)

    def frames(self, link: Link, header: TopicId, bodies: list[bytes]) -> None:
        """Queue the frames of a peer's history stream for decoding and verification."""
        for body in bodies if self._open else ():
            self._inbox.add(link.peer, body)

    def _restart(self, peer: EndpointId) -> None:
        for topic_id, history in self._open.items():
            if self._topics.knows(topic_id, peer):
                history.neighbor_up(peer)

    def _handle_frame(self, peer: EndpointId, body: bytes) -> None:
        """Decode a history frame and pass it to its topic. Penalize the peer for an invalid frame."""
        from kukuri_sidecar.wire.history import decode_history

        try:
            message = decode_history(body)
            if message and (history := self._open.get(message.topic_id)):
                history.receive(peer, message)
        except DecodeError:
            self._peers.reputation.report(peer, Fault.FALSE_HISTORY)

    def fill(self) -> Fill:
        """Return (used, maximum) for each limit. ``used`` is the highest usage of any one topic or peer."""
        archives = [history.archive for history in self._open.values()]
        return {
            "history_messages": (max(map(len, archives), default=0), MAX_MESSAGES),
            "history_bytes": (max((one.size_bytes for one in archives), default=0), MAX_BYTES),
            "history_tombstones": (max((len(one.tombstones) for one in archives), default=0), MAX_TOMBSTONES),
            **self._inbox.fill(),
        }

    def observable(self) -> Sequence[str]:
        """Return a line of the privacy report for each topic with history."""
        places = ("unencrypted on disk", "encrypted on disk") if self._profile else ("in memory", "in memory")
        return [
            f"up to {one.limits.max_messages} messages of the last {one.limits.hours} h of topic "
            f"{topic_id.hex()} are kept {places[one.is_private]}; every neighbour in that topic, also one "
            "that joins later, may ask for them and learns which ones we have"
            for topic_id, one in self._open.items()
        ]

    def _read(
        self, topic_id: TopicId, is_private: bool, limits: HistoryLimits, now: float
    ) -> tuple[Archive, Saver | None, bool]:
        """Import the modules that history needs, and read the topic's file. Blocks: call it in a thread."""
        import kukuri_sidecar.node.history.topic_history  # noqa: F401
        from kukuri_sidecar.proto.history.archive import Archive

        archive, saver, is_due = Archive(limits), None, False
        if self._profile:
            from kukuri_sidecar.node.history.saver import Saver

            saver = Saver(self._profile, file_name(topic_id, is_private), archive, self._context.wall_ms)
            is_due = saver.load(now)
        if topic_id in self._inherited:
            archive.merge(self._inherited.pop(topic_id).rows, now, self._context.wall_ms())
            is_due = True
        return archive, saver, is_due

    def attach(self, topic: Topic, archive: Archive, saver: Saver | None, is_due: bool) -> TopicHistory:
        """Start keeping what ``load`` has returned."""
        from kukuri_sidecar.node.history.topic_history import TopicHistory

        topic_id = topic.topic_id
        history = TopicHistory(topic, self.sender, archive, self._changed, self._peers.hellos.ahead_s)
        self._open[topic_id] = history
        if saver:
            self._savers[topic_id] = saver
            if saver.is_unread:
                history.wait_for_file()
        if is_due:
            self._changed(topic_id, is_urgent=True)
        return history

    def _changed(self, topic_id: TopicId, is_urgent: bool) -> None:
        if self._profile and topic_id not in self._unsaved:
            self._unsaved[topic_id] = None
            self._has_changed.set()
        if is_urgent:
            self._is_urgent.set()

    async def _save(self, *, is_last: bool) -> None:
        """Save the topics that have changed, and retry those that had trouble if their time has come."""
        async with self._lock:
            for topic_id in self._unsaved | self._retry_at:
                self._unsaved.pop(topic_id, None)
                retry_at, now = self._retry_at.pop(topic_id, -inf), anyio.current_time()
                if saver := self._savers.get(topic_id):
                    was_unread, is_retry = saver.is_unread, is_last or now >= retry_at
                    if not await saver.save(is_retry=is_retry):
                        self._retry_at[topic_id] = now + RETRY_S if is_retry else retry_at
                    if was_unread and not saver.is_unread and topic_id in self._open:
                        self._open[topic_id].file_was_read()
            due_at = min(self._retry_at.values(), default=inf)
            self._context.timer_queue.set("save history", due_at, lambda _: self._has_changed.set())


class HistoryPart(Part):
    """Passes a topic's events to its history, once it has one."""

    def __init__(self, topic: Topic, service: History) -> None:
        super().__init__(topic)
        self._service = service
        self._loaded: tuple[Archive, Saver | None, bool] | None = None
        self._history: TopicHistory | None = None

    async def load(self, settings: TopicSettings) -> None:
        """Read the topic's file."""
        if settings.history and self._history is None:
            self._loaded = await self._service.load(self.topic, settings.history)

    def apply(self, before: TopicSettings | None) -> None:
        """Start the history or change its limits, and tell the neighbours."""
        if self._loaded:
            self.topic.recorder = self._history = self._service.attach(self.topic, *self._loaded)
            self._loaded = None
        history, limits = self._history, self.topic.settings.history
        if history and limits and not (before and before.history == limits):
            history.archive.limits = limits
            history.trim()
            for peer in self.topic.join.neighbors:
                history.neighbor_up(peer)

    def close(self) -> None:
        """End the exchanges. The history of a paused topic stays readable."""
        for peer in self.topic.join.neighbors:
            self.neighbor_down(peer, "left")

    async def erase(self) -> None:
        """Delete the history."""
        await self._service.erase(self.topic)

    def neighbor_up(self, peer: EndpointId) -> None:
        """Start the exchange with a neighbour."""
        if self._history:
            self._history.neighbor_up(peer)

    def reconnected(self, peer: EndpointId) -> None:
        """Start the exchange again."""
        self.neighbor_up(peer)

    def neighbor_down(self, peer: EndpointId, reason: NeighborDownReason) -> None:
        """End the exchange with a neighbour."""
        if self._history:
            self._history.neighbor_down(peer)

    def told(self, peer: EndpointId, message: Told) -> None:
        """Take a neighbour's offer."""
        if self._history and isinstance(message, Capability) and Capability.HISTORY in message:
            self._history.receive(peer, None)
