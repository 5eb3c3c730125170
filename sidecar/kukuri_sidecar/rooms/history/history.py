"""The service that keeps the past messages of topics."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Self

import anyio

from kukuri_sidecar.errors import ModeMismatch, StorageError
from kukuri_sidecar.node.disk import Disk
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import Fill, NodeContext
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import TopicSettings
from kukuri_sidecar.node.topics.topic import Handle, Place, Topic
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.proto.history.limits import (
    FOREVER_BYTES,
    MAX_BYTES,
    MAX_FLOORS,
    MAX_MESSAGES,
    MAX_SETTLED,
    MAX_TOMBSTONES,
    HistoryLimits,
)
from kukuri_sidecar.rooms.history.files import (
    DECLINED,
    DUE,
    MARK,
    MAX_IN_FLIGHT,
    MAX_READ_MARKS,
    MAX_UNSAVED_BYTES,
    UNSENT,
    file_name,
    other_names,
)
from kukuri_sidecar.rooms.history.timeline.following import MAX_CURSORS, Following
from kukuri_sidecar.rooms.history.turns import Turns
from kukuri_sidecar.rooms.replication.service import Replication
from kukuri_sidecar.rooms.replication.stream import HISTORY_FRAME_BYTES, HISTORY_STREAM, HistorySender
from kukuri_sidecar.wire.ids import MessageId, TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.proto.history.exchange import HistoryMessage
    from kukuri_sidecar.rooms.history.store import HistoryStore
    from kukuri_sidecar.rooms.history.timeline.retraction import RetractOther
    from kukuri_sidecar.rooms.history.topic_history import TopicHistory
    from kukuri_sidecar.rooms.replication.saver import Saver

history_of: Handle[TopicHistory] = Handle(Place.HISTORY)


class History(Replication["TopicHistory", "HistoryStore"]):
    """Keeps the history of each topic that asks for one, and the cursors of all topics."""

    PLACE, STREAM, FRAME_BYTES = Place.HISTORY, HISTORY_STREAM, HISTORY_FRAME_BYTES

    def __init__(
        self, context: NodeContext, peers: PeerPool, topics: Topics, disk: Disk, sender: HistorySender
    ) -> None:
        super().__init__(context, peers, topics, disk, sender)
        self.following = Following()
        self.turn = Turns(context.timer_queue)
        self._profile = disk.profile
        peers.authors.on_change.connect(self._authors_changed)

    @property
    def is_nearly_full(self) -> bool:
        """Whether a history that is kept for ever has begun to roll."""
        stores = (one.store for one in self.open.values())
        return any(
            one.limits.forever_bytes and one.size_bytes >= one.limits.permanent_bytes for one in stores
        )

    def adopt(self, predecessor: Self) -> None:
        """Also take over the cursors."""
        super().adopt(predecessor)
        self.following.adopt(predecessor.following)

    async def _send_held(self, copies: Iterable[TopicHistory]) -> None:
        """Write the read marks that the person's other devices lack. The state then sends them."""
        read = (one for one in copies if one.topic.access.name != "keeper")
        if unsent := [one for one in read if one.store.notes.below(UNSENT, 1)]:
            from kukuri_sidecar.rooms.history.queries.read_marks import ReadMarks

            async with anyio.create_task_group() as tasks:
                for history in unsent:
                    tasks.start_soon(history.part(ReadMarks).sharing.flush)

    # --- for each topic's part -----------------------------------------------------------------------------

    def apply(
        self, topic: Topic, loaded: tuple[HistoryStore, Saver | None] | None, before: TopicSettings | None
    ) -> None:
        """Start the history or change its limits, and tell the neighbours."""
        if loaded:
            from kukuri_sidecar.rooms.history.topic_history import TopicHistory

            def ahead_s() -> Sequence[float]:
                return self._peers.hellos.ahead_s(topic.join.neighbors if topic.is_passive else None)

            clock_ms = self._peers.hellos.clock_ms
            new = TopicHistory(topic, *loaded, self.sender, self.disk, ahead_s, clock_ms, self.turn)
            new.exchange.own_devices += self._former_devices or ()
            self.open[topic.topic_id] = new
            topic.record_with(new)
            new.on_due = partial(_resume, new)
            self._follow_authors(new)
            follow_expiry(new)
            new.changed()
            # The state is opened after the history.
            self._context.timer_queue.set((new, "resume"), anyio.current_time(), partial(_resume, new))
            if cursors := self.following.topics.get(topic.topic_id):
                cursors.watch(new)
        history, limits = self.open.get(topic.topic_id), topic.settings.history
        if history and limits and not (before and before.history == limits):
            history.limit(self._within_memory(limits))
            for peer in topic.join.neighbors:
                history.neighbor_up(peer)
        fields = () if topic.access.name == "keeper" else topic.settings.index
        if history and fields != (history.index.fields if history.index else ()):
            from kukuri_sidecar.rooms.history.queries.index import Index

            history.index = Index(history, fields, is_kept=bool(fields))
        self.following.resume(topic, history)

    def _authors_changed(self) -> None:
        for history in self.open.values():
            self._follow_authors(history)

    def _follow_authors(self, history: TopicHistory) -> None:
        if history.topic.keys is not None:
            return
        from kukuri_sidecar.rooms.history.public.store import PublicStore

        store, authors = history.store, self._peers.authors
        if not isinstance(store, PublicStore):
            return
        history.exchange.choosy = store
        store.follow(authors.rules)
        if history.refusals is None and (authors.rules.refused or store.notes.below(DECLINED, 1)):
            from kukuri_sidecar.rooms.history.public.refusals import Refusals

            history.refusals = Refusals(history, authors)
        if history.refusals:
            history.refusals.follow()
        if store.is_untrimmed:
            history.save()

    async def follow_authors(self) -> None:
        """Wait until all open histories have followed the lists of authors. Raises StorageError."""
        for history in [one for one in self.open.values() if one.topic.keys is None]:
            if history.refusals:
                await history.refusals.finish()
            await history.settle()

    def would_lose(self, store: HistoryStore, saver: Saver | None, settings: TopicSettings) -> bool:
        """Assume the worst of a history that cannot be read whole."""
        if settings.history is None:
            return False
        is_lost = store.would_lose(self._within_memory(settings.history))
        return is_lost or not store.is_readable or bool(saver and saver.has_unread)

    async def erase(self, topic: Topic) -> None:
        """Also end the topic's cursors."""
        self.following.end(topic.topic_id)
        await super().erase(topic)

    async def _new_store(
        self, topic: Topic, settings: TopicSettings
    ) -> tuple[HistoryStore, Saver | None] | None:
        if settings.history is None:
            return None
        await self._prepare(_import_modules)
        from kukuri_sidecar.node.storage.database import Database
        from kukuri_sidecar.rooms.history.ledger import SCHEMA
        from kukuri_sidecar.rooms.history.saver import HistorySaver
        from kukuri_sidecar.rooms.history.store import HistoryStore

        database = Database(self.disk.writer, file_name(topic.topic_id, topic.keys is not None), SCHEMA)
        limits, authors = self._within_memory(settings.history), self._peers.authors
        if topic.keys is not None:  # Only members can write there.
            store = HistoryStore(database, limits, self._context.wall_ms)
        else:
            from kukuri_sidecar.rooms.history.public.store import PublicStore

            authors.note_own(self._former_devices or ())
            store = PublicStore(database, limits, self._context.wall_ms, authors.rules)
        return store, HistorySaver(self._profile, store) if self._profile else None

    def _within_memory(self, limits: HistoryLimits) -> HistoryLimits:
        """Return the limits that this node can keep: without a profile, a history is in memory."""
        return (
            limits if self._profile or not limits.forever_bytes else HistoryLimits.forever(limits.max_bytes)
        )

    def _file_names(self, topic: Topic) -> list[str]:
        name = file_name(topic.topic_id, topic.keys is not None)
        return [name, *other_names(name)] if topic.settings.mode is Mode.SIGNED else []

    # --- for the host --------------------------------------------------------------------------------------

    def of(self, topic_id: TopicId) -> TopicHistory:
        """Return the history of a joined or paused topic. Raises UnknownTopic or ModeMismatch."""
        if history := history_of(self._topics.require(topic_id)):
            history.save()
            return history
        raise ModeMismatch("this topic keeps no history: join it in mode signed with `history`")

    async def retract(
        self, history: TopicHistory, name: MessageId, of_other: RetractOther | None = None
    ) -> None:
        """Take a message back, and erase its text. Raises UnknownMessage or StorageError."""
        from kukuri_sidecar.rooms.history.timeline.retraction import retract

        await retract(history, name, of_other)
        await history.settle()
        await history.flush()
        trouble = self._profile and self._profile.troubles.get(history.store.database.name)
        if isinstance(trouble, Trouble) and history.store.database.trouble:
            raise StorageError(f"the text is still on the disk, as {trouble}", operation="write")

    # --- frames --------------------------------------------------------------------------------------------

    def _host_has_room(self, topic_id: TopicId) -> bool:
        return self._topics.host_has_room(topic_id)

    def _decode(self, body: bytes) -> HistoryMessage | None:
        from kukuri_sidecar.wire.history import decode_history

        return super()._decode(body) or decode_history(body)

    # --- reports -------------------------------------------------------------------------------------------

    def fill(self) -> Fill:
        """Return (used, maximum) for each limit. ``used`` is the highest usage of any one topic or peer."""
        stores = [history.store for history in self.open.values()]
        bounded = [store for store in stores if not store.limits.forever_bytes]
        forever = [(one.size_bytes, one.limits.forever_bytes) for one in stores if one.limits.forever_bytes]
        return {
            "history_messages": (min(MAX_MESSAGES, max(map(len, bounded), default=0)), MAX_MESSAGES),
            "history_bytes": (min(MAX_BYTES, max((one.size_bytes for one in bounded), default=0)), MAX_BYTES),
            "history_forever_bytes": max(
                forever, key=lambda one: one[0] / one[1], default=(0, FOREVER_BYTES)
            ),
            "history_tombstones": (max((one.totals.tombstones for one in stores), default=0), MAX_TOMBSTONES),
            "history_floors": (max((one.totals.floors for one in stores), default=0), MAX_FLOORS),
            "history_settled_parts": (max((one.totals.settled for one in stores), default=0), MAX_SETTLED),
            "history_unsaved_bytes": (
                max((one.unsaved_bytes for one in stores), default=0),
                MAX_UNSAVED_BYTES,
            ),
            "history_files": (
                min(self.disk.writer.max_files, len(self.disk.writer.writing)),
                self.disk.writer.max_files,
            ),
            "marks_in_flight": (
                max((len(one.marks) for one in self.open.values()), default=0),
                MAX_IN_FLIGHT,
            ),
            "read_marks": (
                max((len(one.notes.below(MARK, MAX_READ_MARKS)) for one in stores), default=0),
                MAX_READ_MARKS,
            ),
            "cursors": (len(self.following), MAX_CURSORS),
            **self._inbox.fill(),
        }

    def observable(self) -> Sequence[str]:
        """Return a line of the privacy report for each topic with history."""
        places = ("unencrypted on disk", "encrypted on disk") if self._profile else ("in memory", "in memory")
        return [
            f"{_extent(one.limits)} of topic {topic_id.hex()} are kept {places[one.topic.keys is not None]}; "
            "every neighbour in that topic, also one that joins later, may ask for them and learns which "
            "ones we have"
            for topic_id, one in self.open.items()
            if not one.topic.settings.account
        ]


def follow_expiry(history: TopicHistory | None) -> None:
    """Have a group's history follow its period, if it has ever had one."""
    if history and history.topic.access.has_expiries:
        from kukuri_sidecar.rooms.history.expiring import Expiring

        history.part(Expiring).follow()


def _resume(history: TopicHistory, _: float = 0.0) -> None:
    """Do the work that the history has noted, in this run or an earlier one."""
    if not history.is_closed and history.store.notes.below(DUE, 1):
        from kukuri_sidecar.rooms.history.timeline.retraction import sweep

        sweep(history)
    if not history.is_closed and history.store.notes.below(UNSENT, 1):
        from kukuri_sidecar.rooms.history.queries.read_marks import ReadMarks

        history.part(ReadMarks).sharing.resume()


def _import_modules() -> None:
    import kukuri_sidecar.rooms.history.saver
    import kukuri_sidecar.rooms.history.topic_history  # noqa: F401


def _extent(limits: HistoryLimits) -> str:
    if limits.forever_bytes:
        return "all messages"
    return f"up to {limits.max_messages} messages of the last {limits.hours} h"
