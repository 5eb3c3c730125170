"""The part of a topic that passes its events to its history or its state, once it has one."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import inf
from typing import TYPE_CHECKING, Any, Protocol

import anyio

from kukuri_sidecar.common_types import NeighborDownReason
from kukuri_sidecar.node.topics.settings import TopicSettings
from kukuri_sidecar.node.topics.streams import Told
from kukuri_sidecar.node.topics.topic import Handle, Part, Place, Topic
from kukuri_sidecar.rooms.replication.handover import PREVIEW_S, hand_over
from kukuri_sidecar.wire.capabilities import Capability
from kukuri_sidecar.wire.ids import EndpointId, TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.replication.local_copy import LocalCopy
    from kukuri_sidecar.rooms.replication.saver import Saver
    from kukuri_sidecar.rooms.replication.sql_store import SqlStore

POLL_S = 0.05
_COPIES: tuple[Handle[LocalCopy], ...] = Handle(Place.HISTORY), Handle(Place.STATE)


def copies_of(topic: Topic | None) -> list[LocalCopy]:
    """Return a topic's history and state, as far as it has them."""
    return [copy for of in _COPIES if (copy := of(topic))]


async def has_unsent(copies: Sequence[LocalCopy]) -> bool:
    """Return whether an entry or a change to a group that this device has written may be nowhere else."""
    return any([await one.unsent.exists() or one.topic.access.awaits_receipt() for one in copies])


class Owner(Protocol):
    """What the part needs of ``service.Replication``."""

    @property
    def open(self) -> Mapping[TopicId, LocalCopy]:
        """The copies of joined and paused topics."""

    async def load(self, topic: Topic, settings: TopicSettings) -> tuple[Any, Saver | None] | None:
        """Open a topic's store, if the settings ask for one."""

    def apply(
        self, topic: Topic, loaded: tuple[Any, Saver | None] | None, before: TopicSettings | None
    ) -> None:
        """Start keeping what ``load`` has returned, and follow the topic's limits."""

    def would_lose(self, store: Any, saver: Saver | None, settings: TopicSettings) -> bool:
        """Return whether the limits of ``settings`` would delete something of a store."""

    async def send_pending(self, topic_id: TopicId, *, is_last: bool) -> None:
        """Send what has been held back, before a pause or, if it ``is_last``, a leave."""

    def take_pushes(self, peer: EndpointId, topic_id: TopicId) -> None:
        """Handle what a neighbour has pushed, and is still queued."""

    async def release(self, topic_id: TopicId) -> None:
        """Close a topic's copy."""

    async def erase(self, topic: Topic) -> None:
        """Delete a topic's copy."""


class CopyPart(Part):
    """Starts, limits and ends one copy of one topic."""

    def __init__(self, topic: Topic, service: Owner) -> None:
        super().__init__(topic)
        self._service = service
        self._loaded: tuple[SqlStore, Saver | None] | None = None
        self._copy: LocalCopy | None = None

    @property
    def held(self) -> LocalCopy | None:
        """The copy, from its start until it is released or erased."""
        copy = self._service.open.get(self.topic.topic_id)
        return copy if copy and copy.topic is self.topic else None

    async def load(self, settings: TopicSettings) -> None:
        """Open the topic's file."""
        if self._copy is None and self._loaded is None:
            self._loaded = await self._service.load(self.topic, settings)

    def would_lose(self, settings: TopicSettings) -> bool:
        """Ask the store, which may not have been started yet."""
        held = (self._copy.store, self._copy.saver) if self._copy else self._loaded
        return held is not None and self._service.would_lose(*held, settings)

    def apply(self, before: TopicSettings | None) -> None:
        """Start the copy or change its limits."""
        loaded, self._loaded = self._loaded, None
        self._service.apply(self.topic, loaded, before)
        self._copy = self.held

    def access_changed(self) -> None:
        """Follow who has gone from a group."""
        if self._copy:
            self._copy.access_changed()
            for one in self._copy.proofs:
                one.access_changed()

    def refused_changed(self) -> None:
        """Follow whom the user refuses."""
        if self._copy:
            self._copy.follow_hiding()

    async def pausing(self) -> None:
        """Send what has been held back. The service of states also waits for a history without a state."""
        await self._service.send_pending(self.topic.topic_id, is_last=False)

    async def finish_writing(self) -> None:
        """Write what has been held back."""
        if self._copy:
            await self._service.send_pending(self.topic.topic_id, is_last=True)

    async def hand_over(self) -> bool:
        """Wait for a neighbour to hold what we, and the devices that have left, have written."""
        from kukuri_sidecar.proto.history.exchange import Spared

        if (copy := self._copy) is None:
            return True
        await copy.settle()
        copy.orphans.access_changed()
        if await hand_over(self.topic, copy.exchange, copy.wake, Spared()):
            return not await copy.hides_unsent() and copy.is_whole
        if await copy.lacking():
            return False
        if not self._can_compare(copy):
            return True
        # The neighbours may be full, which loses nothing that an absent member holds.
        held = Spared(copy.unsent.with_members(), copy.orphans.with_members())
        return any(held) and await hand_over(self.topic, copy.exchange, copy.wake, held) and copy.is_whole

    def _can_compare(self, copy: LocalCopy) -> bool:
        now, is_in = anyio.current_time(), self.topic.is_open and self.topic.access.is_admitted
        return is_in and copy.exchange.handover_moved_at(now, now) != -inf

    async def would_hand_over(self) -> bool:
        """Wait briefly for what is unsent. That only hurries a comparison that runs anyway."""
        if (copy := self._copy) is None:
            return True
        with anyio.move_on_after(PREVIEW_S):
            while copy.is_whole:
                if not (lacking := await copy.lacking()):
                    return True
                if not self._can_compare(copy):
                    return False
                for one in lacking:
                    one.hurry()
                await anyio.sleep(POLL_S)
        return False

    async def departing(self) -> None:
        """Tell the neighbours of a private room, which has no log to say who has left."""
        if self._copy and self.topic.keys and not self.topic.access.has_persons:
            await self._copy.leavers.ask()

    def close(self) -> None:
        """End the exchanges. The copy of a paused topic stays open."""
        for peer in self.topic.join.neighbors:
            self.neighbor_down(peer, "local")

    async def release(self) -> None:
        """Close the copy."""
        await self._service.release(self.topic.topic_id)

    async def erase(self) -> None:
        """Delete the copy."""
        await self._service.erase(self.topic)

    def neighbor_up(self, peer: EndpointId) -> None:
        """Start the exchange with a neighbour."""
        if self._copy:
            self._copy.neighbor_up(peer)

    def reconnected(self, peer: EndpointId) -> None:
        """Start the exchange again."""
        self.neighbor_up(peer)

    def neighbor_down(self, peer: EndpointId, reason: NeighborDownReason) -> None:
        """End the exchange with a neighbour."""
        if self._copy:
            # A goodbye can overtake the last writes. A removal looks like a goodbye, but must cut them off.
            if reason != "local" and self.topic.access.lets_in(peer):
                self._service.take_pushes(peer, self.topic.topic_id)
            self._copy.neighbor_down(peer)

    def told(self, peer: EndpointId, message: Told) -> None:
        """Take a neighbour's offer."""
        if self._copy and isinstance(message, Capability):
            self._copy.on_offer(peer, message)
