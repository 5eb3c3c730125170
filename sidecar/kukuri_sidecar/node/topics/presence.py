"""Connects each signed topic's ``Roll`` to neighbours, timers and the application."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Any, Literal

import anyio
import msgspec
from msgspec import Struct, field

from kukuri_sidecar.events import TopicMemberEvent
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.swarm import Swarm
from kukuri_sidecar.node.topics.topic import JoinedTopic
from kukuri_sidecar.proto.presence import MAX_MEMBERS, Change, Roll
from kukuri_sidecar.wire.delivery import Present
from kukuri_sidecar.wire.ids import EndpointId, TopicId

State = dict[str, Any]  # any JSON object


class _Entry(Struct):
    topic: JoinedTopic
    roll: Roll
    shown: dict[EndpointId, State] = field(default_factory=dict)  # the members as the application knows them


class Presence:
    """The members of all joined topics. Use it on the event loop only."""

    def __init__(self, context: NodeContext, swarm: Swarm) -> None:
        self._context = context
        self._swarm = swarm
        self._entries: dict[TopicId, _Entry] = {}

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the usage of the fullest topic, as limit name -> (used, maximum)."""
        return {
            "topic_members": (max((len(one.roll) for one in self._entries.values()), default=0), MAX_MEMBERS)
        }

    def members(self, topic_id: TopicId) -> tuple[dict[EndpointId, State], bool]:
        """Return the other members of a topic, and whether further ones may have found no room."""
        entry = self._entries.get(topic_id)
        return (entry.shown, len(entry.roll) >= MAX_MEMBERS) if entry else ({}, False)

    def open(self, topic: JoinedTopic) -> None:
        """Start passing a signed topic's records on, and show our state if the topic has one."""
        if topic.mode is not Mode.SIGNED:
            return
        context = self._context
        if topic.topic_id not in self._entries:
            roll = Roll(topic.topic_id, context.secret, topic.keys, context.rng, context.wall_ms)
            self._entries[topic.topic_id] = _Entry(topic, roll)
        if topic.presence is not None:
            entry = self._entries[topic.topic_id]
            entry.roll.show(topic.presence, anyio.current_time())
            self._report(entry, (Change(*member) for member in entry.roll.members().items()))

    def close(self, topic_id: TopicId) -> None:
        """Say that we leave. Call it while the topic still has its neighbours."""
        if entry := self._entries.pop(topic_id, None):
            self._context.timer_queue.cancel((self, topic_id))
            self._send(topic_id, entry.roll.leave(anyio.current_time()))

    def neighbor_up(self, topic_id: TopicId, peer: EndpointId) -> None:
        """Start the exchange with a neighbour, or start it again on a new connection."""
        if entry := self._entries.get(topic_id):
            entry.roll.neighbor_up(peer, anyio.current_time())
            self._report(entry, ())

    def neighbor_down(self, topic_id: TopicId, peer: EndpointId) -> None:
        """Forget a neighbour."""
        if entry := self._entries.get(topic_id):
            entry.roll.neighbor_down(peer)

    def told(self, peer: EndpointId, topic_id: TopicId, message: Present) -> None:
        """Handle a neighbour's records. Raises DecodeError if one is forged."""
        if entry := self._entries.get(topic_id):
            self._report(entry, entry.roll.receive(peer, message, anyio.current_time()))

    def _on_deadline(self, entry: _Entry, now: float) -> None:
        gone, messages = entry.roll.on_deadline(now)
        self._send(entry.topic.topic_id, messages)
        self._report(entry, gone)

    def _send(self, topic_id: TopicId, messages: Iterable[tuple[EndpointId, Present]]) -> None:
        for peer, message in messages:
            # Records are renewed, so a neighbour that does not read can do without these.
            if not self._swarm.is_released(peer) and self._swarm.may_answer(
                peer, overtakes=True, is_overdue=True
            ):
                self._swarm.tell(peer, topic_id, message)

    def _report(self, entry: _Entry, changes: Iterable[Change]) -> None:
        """Emit the changes, and set the roll's timer."""
        topic = entry.topic
        try:
            for change in changes:
                if topic.presence is not None:
                    self._emit(entry, change)
        finally:
            key, deadline = (self, topic.topic_id), entry.roll.deadline()
            self._context.timer_queue.set(key, deadline, partial(self._on_deadline, entry))

    def _emit(self, entry: _Entry, change: Change) -> None:
        before = entry.shown.get(change.member)
        what: Literal["joined", "changed", "left", "timed_out"]
        if change.state is None:
            state, what = entry.shown.pop(change.member), "timed_out" if change.is_timeout else "left"
        else:
            state = entry.shown[change.member] = _parsed(change.state)
            what = "joined" if before is None else "changed"
            if state == before:
                return
        self._context.emit(TopicMemberEvent(entry.topic.topic_id.hex(), change.member.hex(), what, state))


def _parsed(state: bytes) -> State:
    """Return a member's state; an empty one if it is no object, or nests deeper than hosts can read."""
    try:
        return msgspec.json.decode(state, type=State) if state.count(b"{") + state.count(b"[") <= 64 else {}
    except (msgspec.DecodeError, UnicodeDecodeError):
        return {}
