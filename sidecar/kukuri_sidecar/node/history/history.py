"""Loads, saves and deletes the past messages of the topics that have history enabled."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.errors import DecodeError, ModeMismatch, UnknownTopic
from kukuri_sidecar.node.history.inbox import HistoryInbox
from kukuri_sidecar.node.peers.reputation import Reputation
from kukuri_sidecar.node.service import Fill, NodeContext, Service
from kukuri_sidecar.node.states import TopicState
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.remembered import RememberedTopic
from kukuri_sidecar.node.topics.topics import Joined, JoinRequest, Topics
from kukuri_sidecar.proto.delivery.clocks import MAX_AGE_MS
from kukuri_sidecar.proto.history.limits import MAX_BYTES, MAX_MESSAGES, MAX_TOMBSTONES, HistoryLimits
from kukuri_sidecar.proto.score import Fault
from kukuri_sidecar.wire.ids import EndpointId, TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.node.history.database import HistoryDatabase
    from kukuri_sidecar.node.history.topic_history import TopicHistory
    from kukuri_sidecar.proto.history.archive import Archive

SAVE_S = 0.25  # New messages are batched for this long before the history is written to disk.
RETRY_S = 5.0  # A failed write is tried again after this long.


class History(Service):
    """Stores the past messages of topics.

    This service must stop after the ``Topics`` service; otherwise the last messages are not saved.
    """

    def __init__(
        self,
        context: NodeContext,
        topics: Topics,
        reputation: Reputation,
        profile: Profile | None,
        remembered: Sequence[RememberedTopic],
    ) -> None:
        self._context = context
        self._topics = topics
        self._reputation = reputation
        self._profile = profile
        self._remembered = remembered
        self._open: dict[TopicId, TopicHistory] = {}
        self._databases: dict[TopicId, HistoryDatabase] = {}
        self._inherited: dict[TopicId, Archive] = {}
        self._unsaved: dict[TopicId, None] = {}
        self._has_changed = anyio.Event()
        self._is_urgent = anyio.Event()
        self._inbox = HistoryInbox(context.timer_queue, topics, self._handle_frame)
        self._lock = anyio.Lock()  # This serialises the loading, saving and deleting of files.

    @property
    def warnings(self) -> list[str]:
        """One warning for each topic whose database of past messages was found to be corrupt."""
        return [database.warning for database in self._databases.values() if database.warning]

    def adopt(self, predecessor: History) -> None:
        """Take over the stored messages of ``predecessor`` when the node restarts with a new key."""
        self._inherited = {topic_id: one.archive for topic_id, one in predecessor._open.items()}

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Load each topic's stored messages from disk, then keep saving changes until cancelled."""
        for topic in self._remembered:
            if topic.history and topic.mode is Mode.SIGNED:
                self._attach(topic.id, *await anyio.to_thread.run_sync(self._load, topic.id, topic.history))
        task_status.started()
        while True:
            await self._has_changed.wait()
            with anyio.move_on_after(SAVE_S):
                await self._is_urgent.wait()
            self._has_changed, self._is_urgent = anyio.Event(), anyio.Event()
            if not await self._save():
                self._context.timer_queue.set(
                    "save history", anyio.current_time() + RETRY_S, lambda _: self._has_changed.set()
                )

    async def stop(self, deadline: float) -> None:
        """Write any unsaved history to disk before shutdown."""
        if self._databases:
            await self._save()

    async def join(self, request: JoinRequest, limits: HistoryLimits | None) -> Joined:
        """Join a topic. If ``limits`` is given, also store the topic's messages within these limits.

        Raises ModeMismatch if the topic stores messages but its mode is not ``signed``.
        """
        topic_id = request.topic_id
        if limits or topic_id in self._open:
            self._require_signed(request)
        if limits is None:
            return await self._topics.join(request)
        async with self._lock:
            if history := self._open.get(topic_id):
                joined = await self._topics.join(request)
                if limits != history.limits:
                    history.archive.limits = limits
                    history.trim()
                    self._topics.record_with(topic_id, history)
                return joined
            loaded = await anyio.to_thread.run_sync(self._load, topic_id, limits)
            # Check again: during the load, another request may have joined the topic in a different mode.
            self._require_signed(request)
            joined = await self._topics.join(request)
            self._attach(topic_id, *loaded)
            return joined

    async def leave(self, topic_id: TopicId, *, forget: bool) -> TopicState:
        """Leave a topic. With ``forget``, also delete its stored messages, which may raise StorageError."""
        is_signed = self._topics.mode_of(topic_id) is Mode.SIGNED
        state = await self._topics.leave(topic_id, forget=forget)
        if not forget:
            return state
        if history := self._open.pop(topic_id, None):
            history.close()
            self._databases.pop(topic_id, None)
        # Delete the file even if history is off now, because an earlier run may have created it.
        if self._profile and is_signed:
            async with self._lock:
                # The wildcard also matches SQLite's journal file and any backups of the database.
                await anyio.to_thread.run_sync(self._profile.remove, f"{_file_name(topic_id)}*")
        return state

    def archive(self, topic_id: TopicId) -> Archive:
        """Return the messages of a joined or paused topic. Raises UnknownTopic or ModeMismatch."""
        if history := self._open.get(topic_id):
            history.trim()
            return history.archive
        if self._topics.mode_of(topic_id) is None:
            raise UnknownTopic("this topic is not joined")
        raise ModeMismatch("this topic keeps no history: join it in mode signed with `history`")

    def offered(self, peer: EndpointId, topic_id: TopicId) -> None:
        """Handle a peer's announcement that it stores the topic's past messages."""
        if history := self._open.get(topic_id):
            history.receive(peer, None)

    def received(self, peer: EndpointId, body: bytes) -> None:
        """Queue a received frame of the history sync protocol for decoding and verification."""
        self._inbox.add(peer, body)

    def _handle_frame(self, peer: EndpointId, body: bytes) -> None:
        """Decode a history frame and pass it to its topic. Penalize the peer for an invalid frame."""
        from kukuri_sidecar.wire.history import decode_history

        try:
            message = decode_history(body)
            if message and (history := self._open.get(message.topic_id)):
                history.receive(peer, message)
        except DecodeError:
            self._reputation.report(peer, Fault.FALSE_HISTORY)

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
        place = "unencrypted on disk" if self._profile else "in memory"
        return [
            f"up to {one.limits.max_messages} messages of the last {one.limits.hours} h of topic "
            f"{topic_id.hex()} are kept {place}; every neighbour in that topic, also one that joins later, "
            "may ask for them and learns which ones we have"
            for topic_id, one in self._open.items()
        ]

    def _require_signed(self, request: JoinRequest) -> None:
        mode = request.mode or self._topics.mode_of(request.topic_id) or self._context.config.gossip.mode
        if mode != Mode.SIGNED:
            raise ModeMismatch(f"history needs mode signed, not {mode}: join the topic with that mode")

    def _load(self, topic_id: TopicId, limits: HistoryLimits) -> tuple[Archive, HistoryDatabase | None]:
        """Import the modules that history needs, and read the topic's file. Blocks: call it in a thread."""
        import kukuri_sidecar.node.history.topic_history  # noqa: F401
        from kukuri_sidecar.proto.history.archive import Archive

        database, rows = None, {}
        if self._profile:
            from kukuri_sidecar.node.history.database import HistoryDatabase

            database = HistoryDatabase(self._profile, _file_name(topic_id))
            rows = database.load()
        if topic_id in self._inherited:
            rows = self._inherited.pop(topic_id).rows
        return Archive(limits, MAX_AGE_MS, rows.items()), database

    def _attach(self, topic_id: TopicId, archive: Archive, database: HistoryDatabase | None) -> None:
        from kukuri_sidecar.node.history.topic_history import TopicHistory

        if database:
            self._databases[topic_id] = database
        self._open[topic_id] = TopicHistory(self._context, self._topics, topic_id, archive, self._changed)
        self._topics.swarm.history.listener = self
        self._topics.record_with(topic_id, self._open[topic_id])

    def _changed(self, topic_id: TopicId, is_urgent: bool) -> None:
        if self._profile:
            self._unsaved[topic_id] = None
            self._has_changed.set()
            if is_urgent:
                self._is_urgent.set()

    async def _save(self) -> bool:
        """Save the messages of every topic with unsaved changes; return whether all writes succeeded."""
        is_saved = True
        async with self._lock:
            for topic_id in list(self._unsaved):
                del self._unsaved[topic_id]
                if database := self._databases.get(topic_id):
                    rows = self._open[topic_id].archive.rows.copy()
                    if not await anyio.to_thread.run_sync(database.save, rows):
                        self._unsaved[topic_id], is_saved = None, False
        return is_saved


def _file_name(topic_id: TopicId) -> str:
    return f"history-{topic_id.hex()}.sqlite"
