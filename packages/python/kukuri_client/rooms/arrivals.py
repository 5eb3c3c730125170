"""The node's event ``room``: remembered rooms that came by the account, by ``call`` or in an earlier run."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from kukuri_client.errors import RpcError
from kukuri_client.rooms.options import JoinOptions
from kukuri_client.rooms.room import Listener, RoomState
from kukuri_client.rooms.state import LOG
from kukuri_client.rooms.steps import Steps
from kukuri_client.session import Json


class Node(Protocol):
    """What the event needs of the node."""

    def tell(self, listener: Listener, value: object) -> None:
        """Call a listener soon."""

    def is_own(self, topic_id: str) -> bool:
        """Return whether the app has this room from ``create`` or ``join``."""

    def remembered_topics(self) -> Steps[list[Json]]:
        """List the topics that are remembered rooms."""

    def open_remembered(self, topic: Json, options: JoinOptions) -> Steps[RoomState]:
        """Within a turn, open one of them."""


@dataclass(eq=False)
class _Watcher:
    listener: Listener
    options: JoinOptions
    seen: set[str] = field(default_factory=set)


class Arrivals:
    """The node runs ``open_new`` in a turn whenever ``is_due``."""

    def __init__(self, node: Node) -> None:
        self.is_due = False
        self._node = node
        self._watchers: list[_Watcher] = []

    def on(self, listener: Listener, options: JoinOptions) -> Callable[[], None]:
        """Add a listener, and return a function that removes it."""
        watcher = _Watcher(listener, options)
        self._watchers = [*self._watchers, watcher]
        self.look()

        def remove() -> None:
            self._watchers = [one for one in self._watchers if one is not watcher]

        return remove

    def hear(self, event: Json) -> None:
        """Take any event."""
        for watcher in self._watchers if event["type"] in ("topic.state", "group.changed") else ():
            if event.get("state") == "left":
                watcher.seen.discard(event["topic_id"])
            elif event["topic_id"] not in watcher.seen and not self._node.is_own(event["topic_id"]):
                self.look()

    def look(self) -> None:
        """Note that a room may have arrived."""
        self.is_due = bool(self._watchers)

    def open_new(self) -> Steps[None]:
        """Open the rooms that a listener has not been told of."""
        self.is_due = False
        for topic in (yield from self._node.remembered_topics()):
            for watcher in self._watchers:
                if topic["topic_id"] in watcher.seen or self._node.is_own(topic["topic_id"]):
                    continue
                try:
                    room = yield from self._node.open_remembered(topic, watcher.options)
                except (RpcError, TypeError, ValueError) as error:
                    LOG.warning("a room has arrived, but could not be opened: %s", error)
                else:
                    watcher.seen.add(room.id)
                    self._node.tell(watcher.listener, room)
