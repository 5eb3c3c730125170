"""This node's copy of a topic's history or state: a store, its saver and its exchange with the neighbours."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Container, Iterable, Iterator
from contextlib import contextmanager

import anyio

from kukuri_sidecar.node.disk import Disk
from kukuri_sidecar.node.topics.comparison import Comparison
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.history.exchange import HistoryExchange, HistoryMessage, Synced
from kukuri_sidecar.proto.patience import poll_pause_s
from kukuri_sidecar.rooms.replication.catch_up import CatchUp
from kukuri_sidecar.rooms.replication.leavers import Leavers, asks_as_leaver, hands_over
from kukuri_sidecar.rooms.replication.orphans import Orphans
from kukuri_sidecar.rooms.replication.saver import Saver
from kukuri_sidecar.rooms.replication.sql_store import SqlStore
from kukuri_sidecar.rooms.replication.stream import HistorySender, TopicLines
from kukuri_sidecar.rooms.replication.unsent import OwnRows, Unsent
from kukuri_sidecar.wire.capabilities import Capability
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.reconcile import Outline, Survey, encode_reconcile

POLL_S, STALLED_POLL_S = 0.002, 0.25  # A frame that is blocked is tried again at a growing interval.
BACKLOG_BYTES = 512 << 10  # Pages wait in their inbox while this much waits for the storage thread.


class LocalCopy(ABC):
    """Call ``changed`` after each commit."""

    SETTING: str  # The param of a join that asks for this copy.
    exchange: HistoryExchange
    catch_up: CatchUp
    unsent: Unsent
    orphans: Orphans
    leavers: Leavers

    def __init__(
        self, topic: Topic, store: SqlStore, saver: Saver | None, sender: HistorySender, disk: Disk
    ) -> None:
        self.topic, self.store, self.saver = topic, store, saver
        self.is_closed = self.is_standing_still = False
        self._context, self._sender, self._disk = topic.context, sender, disk
        self._lines = TopicLines(sender, self.wake, self._is_kept_by)
        self._lock = anyio.Lock()
        self._sent_at = anyio.current_time()
        store.database.on_failure = self.changed

    def _begin_proofs(self, stream: TopicId) -> None:
        """Call it once there is an exchange, with the header of its stream."""

        def ask(peer: EndpointId, message: Survey | Outline) -> None:
            self._sender.send(peer, encode_reconcile(message), stream)

        self.exchange.is_holder = self._sender.is_holder
        self.leavers = Leavers(self.topic, self.exchange, ask)
        self.unsent = Unsent(self, *self.store.saved_sent(), ask)
        self.orphans = Orphans(self, self.store.saved_orphans(), ask)

    @property
    def proofs(self) -> tuple[Unsent, Orphans]:
        """What finds out whether others hold the entries that a leave must not lose."""
        return self.unsent, self.orphans

    async def lacking(self) -> list[Unsent]:
        """Return those of ``proofs`` that have an entry which may be nowhere else."""
        return [one for one in self.proofs if await one.exists()]

    async def hides_unsent(self) -> bool:
        """Return whether an entry of ours has expired unsent, and is not erased yet."""
        return False

    def take_proof(self, peer: EndpointId, message: HistoryMessage) -> bool:
        """Return whether a frame belongs to a proof or a leave, and so not to the exchange."""
        if self.topic.keys and asks_as_leaver(message) and peer in self.exchange.partners:
            self.orphans.take_over(peer, is_asked=hands_over(message))
            for one in self.proofs:
                one.heard_leaving(peer)
        return any([*(one.take(peer, message) for one in self.proofs), self.leavers.take(peer, message)])

    @property
    def is_whole(self) -> bool:
        """Whether reads find all that is stored."""
        return self.store.is_readable and not (self.saver and self.saver.is_importing)

    @property
    @abstractmethod
    def takes_pages(self) -> bool:
        """Whether the disk keeps up with what the neighbours send."""

    @property
    def is_writing(self) -> bool:
        """Whether a write of the host has yet to reach the store."""
        return False

    @abstractmethod
    def own_rows(self, after: int, limit: int) -> OwnRows:
        """Look for what this device has written, except read marks, among the next entries by arrival."""

    @abstractmethod
    def rows_by(self, authors: Container[bytes], after: int, limit: int) -> OwnRows:
        """Do the same for other devices."""

    def mark_shown(self, peer: EndpointId, positions: set[bytes]) -> Iterable[float]:
        """Note that a neighbour holds these entries, as far as we still have them. Yield any pauses."""
        return ()

    @abstractmethod
    def save_sent(self, arrival: int, holders: bytes) -> None:
        """Remember that our entries up to this arrival number are elsewhere, and with whom."""

    @abstractmethod
    def save_orphans(self, saved: bytes) -> None:
        """Remember what ``Orphans`` knows."""

    @abstractmethod
    def receive(self, peer: EndpointId, message: HistoryMessage) -> None:
        """Handle a neighbour's frame. Raises DecodeError if it is false."""

    @abstractmethod
    def on_offer(self, peer: EndpointId, offer: Capability) -> None:
        """Handle a neighbour's word on what it stores."""

    def access_changed(self) -> None:  # noqa: B027 - overriding it is optional
        """Follow who has gone from a group."""

    def follow_hiding(self) -> None:  # noqa: B027 - overriding it is optional
        """Follow ``topic.access.hidden``."""

    def neighbor_up(self, peer: EndpointId) -> None:
        """Start or restart the exchange with a neighbour."""
        self.exchange.neighbor_up(peer, anyio.current_time())
        self.catch_up.synced = None
        for one in self.proofs:
            one.look_anew()
        self.wake()

    def neighbor_down(self, peer: EndpointId) -> None:
        """End the exchange with a peer that is no longer a neighbour."""
        self.exchange.neighbor_down(peer)
        if not self.exchange.partners:
            self.catch_up.update(None, is_alone=True)
        self.wake()

    @contextmanager
    def standing_still(self) -> Iterator[None]:
        """Store nothing that others write, and catch up afterwards. They see that we lack it."""
        self.is_standing_still = True
        try:
            yield
        finally:
            self.is_standing_still = False
            self.exchange.fetch_again(anyio.current_time())
            self.wake()

    def wake(self) -> None:
        """Look at the exchange in the next iteration of the event loop."""
        if not self.is_closed:
            self._context.timer_queue.set(self, anyio.current_time(), self._poll)

    def changed(self) -> None:
        """Have the file flushed within a second."""
        for one in self.proofs:
            one.look()
        self.unsent.news.ring()
        self._disk.on_change()
        self._disk.on_change_in(self.topic.topic_id)
        self._disk.book(self._flush_booked)

    async def settle(self) -> None:
        """Wait until all that this copy has been given is committed, or the disk has failed."""
        await self.store.settle()

    async def flush(self, *, keeps_log: bool = False) -> None:
        """Bring the disk itself up to date, and go on after a failure that has passed."""
        if (saver := self.saver) is None:
            return
        async with self._lock:
            if self.is_closed or not saver.is_due:
                return
            imports, was_ready = saver.imports, self.is_whole and self.store.is_writable
            await saver.save(keeps_log=keeps_log)
        if saver.imports != imports:
            for one in self.proofs:
                one.forget()
        if saver.imports != imports or (not was_ready and self.is_whole and self.store.is_writable):
            self._recovered(has_imported=saver.imports != imports)
        elif not was_ready:
            self.wake()  # A call that came during the commit of a failed repair still waits.
        if saver.is_due:
            self._disk.book(self._flush_booked)

    async def close(self) -> None:
        """Stop the timers and close the file. What has not been handed to the storage thread is dropped."""
        self.is_closed = True
        for key in (self, self.store, *self.proofs):
            self._context.timer_queue.cancel(key)
        self.catch_up.release()
        for one in self.proofs:
            one.close()
        async with self._lock:
            await self.store.database.writer.drained()
            self.store.is_readable = False  # A late call must not open the file again.
            await self.store.database.close()

    async def _flush_booked(self) -> None:
        await self.flush(keeps_log=True)

    def _is_kept_by(self, peer: EndpointId) -> bool | None:
        return self.topic.part(Comparison).keeps(peer, self.SETTING)

    def _caught_up(self, synced: Synced) -> None:
        self.topic.part(Comparison).caught_up(self.SETTING, synced.older)

    def _recovered(self, *, has_imported: bool) -> None:
        """Fetch what a failure has cost."""
        for peer in list(self.exchange.partners):
            self.neighbor_up(peer)

    def _pause_s(self, now: float) -> float:
        return poll_pause_s(now - self._sent_at, POLL_S, STALLED_POLL_S)

    @abstractmethod
    def _poll(self, now: float) -> None:
        """Send what the exchange has to say, and set the timer for the next time."""
