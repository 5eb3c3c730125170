"""The service that keeps the shared state of topics."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, cast

import anyio

from kukuri_sidecar.errors import ModeMismatch
from kukuri_sidecar.node.disk import Disk
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import Fill, NodeContext
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import TopicSettings
from kukuri_sidecar.node.topics.topic import Handle, Place, Topic
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.proto.history.limits import MEMORY_STATE_BYTES, STATE_BYTES
from kukuri_sidecar.rooms.replication.inbox import MAX_INBOX_BYTES
from kukuri_sidecar.rooms.replication.part import copies_of
from kukuri_sidecar.rooms.replication.service import LAST_SEND_S, Replication, chosen
from kukuri_sidecar.rooms.replication.stream import HistorySender
from kukuri_sidecar.rooms.shared_state.files import MAX_WAITING_BYTES, STATE_STREAM, file_name
from kukuri_sidecar.wire.ids import TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.replication.hidden_state import HiddenState
    from kukuri_sidecar.rooms.replication.saver import Saver
    from kukuri_sidecar.rooms.replication.sql_store import SqlStore
    from kukuri_sidecar.rooms.shared_state.layouts import Layouts
    from kukuri_sidecar.rooms.shared_state.replica import Replica
    from kukuri_sidecar.rooms.shared_state.store import StateStore

POLL_S = 0.005

state_of: Handle[Replica] = Handle(Place.STATE)
if TYPE_CHECKING:
    _as_a_history_sees_it: Handle[HiddenState] = state_of


class SharedStates(Replication["Replica", "StateStore"]):
    """Keeps the shared state of topics."""

    PLACE, STREAM, FRAME_BYTES = Place.STATE, STATE_STREAM, MAX_INBOX_BYTES

    def __init__(
        self, context: NodeContext, peers: PeerPool, topics: Topics, disk: Disk, sender: HistorySender
    ) -> None:
        super().__init__(context, peers, topics, disk, sender)
        self.backlogged: set[TopicId] = set()  # Where the host writes faster than the disk.
        self._layouts: Layouts | None = None

    @property
    def is_nearly_full(self) -> bool:
        """Whether a state has refused a neighbour's write, or takes 90 % of its limit."""
        return any(one.is_full or 10 * one.used_bytes >= 9 * one.limit_bytes for one in self.open.values())

    def of(self, topic_id: TopicId) -> Replica:
        """Return the state of a joined or paused topic. Raises UnknownTopic or ModeMismatch."""
        if self._topics.require(topic_id).access.name == "keeper":
            raise ModeMismatch("a keeper can neither read nor write: join with a member's invitation")
        if state := self.open.get(topic_id):
            return state
        raise ModeMismatch("this topic has no shared state: join it in mode signed with `state`")

    async def _before_ending(self, topic_id: TopicId | None) -> None:
        """Wait for the unsent entries of histories too, as this step comes last and both share its time."""
        states = chosen(self.open, topic_id)
        topics = self._topics.loaded() if topic_id is None else [self._topics.get(topic_id)]
        waiting = [one.unsent for topic in topics for one in copies_of(topic)]
        while waiting := [one for one in waiting if await one.can_be_sent()]:
            for one in waiting:
                one.hurry()
            await anyio.sleep(POLL_S)
        await self._send_held(states)

    async def _send_held(self, copies: Iterable[Replica]) -> None:
        """A neighbour ignores writes that arrive after our goodbye, which travels on another stream."""
        with anyio.move_on_after(LAST_SEND_S):  # A leave goes on with its handover.
            while copies := [one for one in copies if one.is_pushing]:  # noqa: ASYNC110 - no one event ends it
                await anyio.sleep(POLL_S)

    # --- for each topic's part -----------------------------------------------------------------------------

    def apply(
        self, topic: Topic, loaded: tuple[StateStore, Saver | None] | None, before: TopicSettings | None
    ) -> None:
        """Start the state or change its limit."""
        if loaded:
            from kukuri_sidecar.rooms.shared_state.replica import Replica

            new = self.open[topic.topic_id] = Replica(topic, *loaded, self.sender, self.disk, self.backlogged)
            new.exchange.own_devices += self._former_devices or ()
            new.changed()
            for peer in topic.join.neighbors:
                new.neighbor_up(peer)
        if (state := self.open.get(topic.topic_id)) and (most := topic.settings.state_bytes):
            state.limit(most if self.disk.profile else min(most, MEMORY_STATE_BYTES))

    async def load(self, topic: Topic, settings: TopicSettings) -> tuple[SqlStore, Saver | None] | None:
        """Check a group's index while the file is open, as a start of many topics soon closes it."""
        loaded = await super().load(topic, settings)
        if loaded and topic.access.has_persons:
            cast("StateStore", loaded[0]).check_index()
        return loaded

    async def _new_store(
        self, topic: Topic, settings: TopicSettings
    ) -> tuple[StateStore, Saver | None] | None:
        """A member takes over what it has stored as a keeper."""
        if not settings.state_bytes:
            return None
        await self._prepare(_import_modules)
        from kukuri_sidecar.node.storage.database import Database
        from kukuri_sidecar.rooms.replication.saver import Saver
        from kukuri_sidecar.rooms.shared_state.layouts import Layouts
        from kukuri_sidecar.rooms.shared_state.merge import PARTIAL_SCHEMA, SCHEMA
        from kukuri_sidecar.rooms.shared_state.store import StateStore

        profile, access = self.disk.profile, topic.access
        schema = PARTIAL_SCHEMA if topic.is_newcomer or not access.has_persons else SCHEMA
        database = Database(self.disk.writer, file_name(topic.topic_id, access.name), schema)
        self._layouts = self._layouts or Layouts()
        store = StateStore(database, access, self._context.wall_ms, self._layouts)
        kept = [file_name(topic.topic_id, "keeper")] if access.name == "private" else []
        return store, Saver(profile, store, *kept) if profile else None

    def _file_names(self, topic: Topic) -> list[str]:
        if topic.keys:
            return [file_name(topic.topic_id, "private"), file_name(topic.topic_id, "keeper")]
        return [file_name(topic.topic_id, "public")] if topic.settings.mode is Mode.SIGNED else []

    def _host_has_room(self, topic_id: TopicId) -> bool:
        return self._context.host.takes_changes(topic_id.hex())

    # --- reports -------------------------------------------------------------------------------------------

    def fill(self) -> Fill:
        """Return (used, maximum) for each limit, in the fullest topic."""
        sizes = [(min(one.used_bytes, one.limit_bytes), one.limit_bytes) for one in self.open.values()]
        waiting = max((one.waiting_bytes for one in self.open.values()), default=0)
        return {
            "state_bytes": max(sizes, key=lambda one: one[0] / one[1], default=(0, STATE_BYTES)),
            "state_waiting_bytes": (waiting, MAX_WAITING_BYTES),
        }

    def observable(self) -> Sequence[str]:
        """Return a line of the privacy report for each topic with state."""
        places = {
            "public": "unencrypted on disk",
            "private": "on disk, its values encrypted but not its keys",
            "keeper": "encrypted on disk",
        }
        return [
            f"the shared state of topic {topic_id.hex()} is kept "
            f"{places[one.topic.access.name] if self.disk.profile else 'in memory'}; every neighbour in "
            "that topic may ask for it, and a keeper sees who changes an entry when, but no key or value"
            for topic_id, one in self.open.items()
            if not one.topic.settings.account
        ]


def _import_modules() -> None:
    import kukuri_sidecar.rooms.shared_state.replica  # noqa: F401
