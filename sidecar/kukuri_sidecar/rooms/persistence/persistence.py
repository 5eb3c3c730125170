"""The services that restore the node's saved state at start-up and save it while the node runs."""

from __future__ import annotations

from contextlib import suppress
from functools import partial

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.dht.memory import DhtMemory
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import NodeContext, Service
from kukuri_sidecar.node.topics.topic import Part, Place, Topic
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.rooms.persistence.memory import (
    Keeper,
    Memory,
    held_bans,
    held_opinions,
    met_peers,
    needed_hints,
    resume_bans,
    seen_records,
)
from kukuri_sidecar.rooms.persistence.saved_topics import SavedTopics, Saving
from kukuri_sidecar.rooms.persistence.startup_state import StartupState
from kukuri_sidecar.wire.ids import EndpointId


class Restorer(Service):
    """Restores the state of peers and topics after a restart or an identity rotation."""

    def __init__(self, context: NodeContext, state: StartupState, peers: PeerPool, topics: Topics) -> None:
        self._wall_ms = context.wall_ms
        self._state = state
        self._peers = peers
        self._topics = topics
        peers.opinions.restore(state.opinions.items())
        peers.authors.restore(state.authors)

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Restore the bans, dial the peers that the application asked for, and rejoin the saved topics."""
        state, peers = self._state, self._peers
        resume_bans(state.bans, peers.reputation, self._wall_ms)
        peers.on_opinion()
        peers.keep(state.kept, persist=True)
        peers.keep(state.wanted, persist=False)
        # Opened one by one, topics would call the members that they share again and again.
        loaded = [
            await self._topics.load_saved(one, remember=one.topic_id not in state.transient_topics)
            for one in state.topics
        ]
        for one, topic in zip(loaded, state.topics, strict=True):
            self._topics.open_saved(one, topic)
            if topic.is_left and topic.is_paused:  # An older version may have resumed it since.
                with suppress(StorageError):  # A failing disk must not prevent the start.
                    await self._topics.leave(topic.id)
        task_status.started()


class _SavingHints(Part):
    """Saves at once the addresses that a join names or a new member has: they may be the only way back in."""

    def __init__(self, topic: Topic, keeper: Keeper) -> None:
        super().__init__(topic)
        self._keeper = keeper
        self._expects_member = False

    def access_changed(self) -> None:
        if not self.topic.is_passive:
            self._expects_member = True
            self._keeper.hurry()

    def neighbor_up(self, peer: EndpointId) -> None:
        if self._expects_member:  # Its relay is saved only once it has been a neighbour.
            self._expects_member = False
            self._keeper.hurry()

    async def save(self) -> None:
        topic = self.topic
        # The hints come from all topics, and a client joins each remembered one again.
        if topic.settings.remember and topic.join.named and not (topic.is_open and topic.is_rejoined):
            await self._keeper.save_hints()


class Autosave(Service):
    """Saves the node's state periodically and at shutdown. Must be started after ``Restorer``."""

    def __init__(
        self,
        context: NodeContext,
        files: Memory,
        state: StartupState,
        peers: PeerPool,
        topics: Topics,
        dht: Dht,
    ) -> None:
        self._dht = dht
        self.topics = SavedTopics(files, topics, state.saved_topics)
        topics.parts[Place.SAVING] = partial(Saving, files=self.topics)
        self.keeper = Keeper(
            files,
            partial(met_peers, peers.book, peers),
            partial(seen_records, state.freshness),
            partial(held_opinions, peers.opinions),
            partial(held_bans, peers.reputation, context.wall_ms),
            partial(needed_hints, peers.book, peers, topics.remembered),
        )
        topics.parts[Place.SAVING_HINTS] = partial(_SavingHints, keeper=self.keeper)
        self.dht_memory = DhtMemory(files, context.config.dht.bootstrap_nodes)
        self.configure(context.config)

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Save at intervals until cancelled."""
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self.keeper.run)
            tasks.start_soon(self.dht_memory.run, self._dht.saved)
            tasks.start_soon(self.topics.run)
            self.topics.is_running = True
            task_status.started()

    async def save(self) -> None:
        """Save without waiting for the interval."""
        if self.topics.is_running:
            await self.topics.try_write()
            await self.keeper.save()
            await self.dht_memory.save(self._dht.saved)

    async def stop(self, deadline: float) -> None:
        """Save a final time, before shutdown makes the node leave its topics."""
        # Skip saving if start-up failed: a partly restored topic list would overwrite the complete one.
        if self.topics.is_running:
            await self.topics.try_write()
            self.topics.is_running = False
            await self.keeper.save()
            self.keeper.is_on = False
        await self.dht_memory.save(self._dht.saved)

    def configure(self, config: Config) -> None:
        """Apply the options that control whether known peers and the DHT routing table are saved."""
        self.keeper.is_on = self.topics.saves_members = config.persist_peers
        self.dht_memory.is_on = config.dht.persist_table
        self.dht_memory.moved(config.dht.bootstrap_nodes)
