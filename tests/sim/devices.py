"""A simulated member as its host uses shared state: through the RPC methods, and with a view from events."""

from __future__ import annotations

import base64
import json
from inspect import isawaitable
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

from kukuri_sidecar.events import StateChangedEvent, StateSyncedEvent
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.rpc.methods import contract
from kukuri_sidecar.wire.private_topic import TopicKeys
from kukuri_sidecar.wire.reconcile import decode_reconcile
from sim.keepers import Member
from sim.nodes import TOPIC

KEYS = TopicKeys(bytes(range(32)))
KEEPER = TopicKeys(KEYS.keeper_secret)


def b64(value: bytes | None) -> str | None:
    return None if value is None else base64.b64encode(value).decode()


class Device:
    """A member in one topic with state; ``keys`` make it private."""

    def __init__(self, member: Member, keys: TopicKeys | None = None) -> None:
        self.member, self.keys = member, keys
        self.topic_id = keys.topic_id if keys else TOPIC
        self.mine = f"~{member.id.hex()}/"

    async def enter(self, *others: Device, max_bytes: int = 0) -> Device:
        hints = tuple(other.member.hint for other in others)
        request = JoinRequest(
            self.topic_id, None, hints, Mode.SIGNED, 262_144 + 512, keys=self.keys, state_bytes=max_bytes
        )
        await self.member.topics.join(request)
        return self

    @property
    def replica(self):
        return self.member.states.open[self.topic_id]

    async def call(self, method: str, **params: Any) -> dict[str, Any]:
        member = self.member
        node = SimpleNamespace(
            shared_states=member.states, history=member.history, topics=member.topics, endpoint_id=member.id
        )
        node.accounts = SimpleNamespace(current=None)
        node.room_files = SimpleNamespace(unsent=AsyncMock(return_value=None))  # These devices have no files.
        call = SimpleNamespace(server=SimpleNamespace(node=node))
        result = contract()[method](call, {"topic_id": self.topic_id.hex(), **params})
        return json.loads(bytes(await result if isawaitable(result) else result))

    async def set(self, changes: dict[str, bytes | None]) -> dict[str, Any]:
        entries = [{"key": key, "value_b64": b64(value)} for key, value in changes.items()]
        return await self.call("state.set", entries=entries)

    async def entries(self, **params: Any) -> list[dict[str, Any]]:
        found, after = [], None
        while True:
            page = await self.call("state.list", after=after, **params)
            found += page["entries"]
            if (after := page["next"]) is None:
                return found

    async def map(self, **params: Any) -> dict[str, bytes]:
        return {one["key"]: base64.b64decode(one["value_b64"]) for one in await self.entries(**params)}

    @property
    def changes(self) -> list[StateChangedEvent]:
        return [event for event in self.member.events if isinstance(event, StateChangedEvent)]

    @property
    def synced(self) -> list[tuple[bool, bool]]:
        """(complete, full) of each `state.synced`."""
        return [(one.complete, one.full) for one in self.member.events if isinstance(one, StateSyncedEvent)]

    @property
    def served(self) -> int:
        """The number of writes that it has sent to neighbours."""
        return sum(len(getattr(decode_reconcile(body), "contents", ())) for body in self.member.state_frames)
