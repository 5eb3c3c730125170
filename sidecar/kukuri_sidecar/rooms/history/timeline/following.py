"""The cursors of all topics, by their numbers."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count
from typing import TYPE_CHECKING

from kukuri_sidecar.errors import LimitReached, ModeMismatch
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.wire.ids import TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.history.queries.matching import Filter
    from kukuri_sidecar.rooms.history.timeline.cursors import Cursor, TopicCursors
    from kukuri_sidecar.rooms.history.timeline.position import Position
    from kukuri_sidecar.rooms.history.topic_history import TopicHistory

MAX_CURSORS = 2_048  # A room takes two, and one for each filtered reader.


class Following:
    """Opens and closes cursors."""

    def __init__(self) -> None:
        self.topics: dict[TopicId, TopicCursors] = {}
        self._numbers = count(1)
        self._inherited: dict[TopicId, list[Cursor]] = {}

    def __len__(self) -> int:
        return sum(len(one.cursors) for one in self.topics.values())

    def names(self, topic_hex: str) -> Iterator[str | None]:
        """Yield the names of a topic's cursors."""
        if topic := self.topics.get(TopicId(bytes.fromhex(topic_hex))):
            yield from (one.name for one in topic.cursors.values())

    def require_room(self, topic_id: TopicId, name: str | None) -> None:
        """Raise LimitReached unless another cursor fits, or replaces the one that has its name."""
        if len(self) >= MAX_CURSORS and not self._named(topic_id, name):
            raise LimitReached(
                "too many cursors are open: close one with topic.unfollow",
                limit="cursors",
                max=MAX_CURSORS,
                retry_at_ms=None,
            )

    def follow(
        self,
        topic: Topic,
        history: TopicHistory | None,
        name: str | None,
        after: Position | None,
        *,
        past: bool,
        wanted: Filter | None = None,
    ) -> tuple[int, str]:
        """Open a cursor, and return its number and position. Raises ModeMismatch or LimitReached."""
        if topic.access.name == "keeper":
            raise ModeMismatch("a keeper cannot read: join with a member's invitation")
        if wanted and history is None and (wanted.folded or wanted.unread is not None):
            raise ModeMismatch("`folded` and `unread` need a history: join in mode signed with `history`")
        self.require_room(topic.topic_id, name)
        for old in self._named(topic.topic_id, name):
            self.topics[topic.topic_id].drain(old)
            self.unfollow(old)
        number = next(self._numbers)
        return number, str(self._of(topic, history).add(number, name, after, past=past, wanted=wanted))

    def unfollow(self, number: int) -> bool:
        """End a cursor, and return whether it was open."""
        for topic_id, one in self.topics.items():
            if one.cursors.pop(number, None):
                if not one.cursors:
                    self.end(topic_id)
                return True
        return False

    def has_others(self, topic_id: TopicId, prefix: str) -> bool:
        """Return whether a topic has cursors that ``release`` would leave open."""
        cursors = self.topics[topic_id].cursors.values() if topic_id in self.topics else ()
        return any(one.name is None or not one.name.startswith(prefix) for one in cursors)

    def release(self, topic_id: TopicId, prefix: str) -> bool:
        """End a topic's cursors whose names begin with ``prefix``, and return whether it has others."""
        for one in list(self.topics[topic_id].cursors.values()) if topic_id in self.topics else ():
            if one.name is not None and one.name.startswith(prefix):
                self.unfollow(one.number)
        return topic_id in self.topics

    def end(self, topic_id: TopicId) -> None:
        """End all cursors of a topic."""
        if one := self.topics.pop(topic_id, None):
            one.close()

    def adopt(self, predecessor: Following) -> None:
        """Take over the cursors of a node whose key is replaced."""
        self._numbers = predecessor._numbers
        self._inherited = {
            topic_id: list(one.cursors.values()) for topic_id, one in predecessor.topics.items()
        }

    def resume(self, topic: Topic, history: TopicHistory | None) -> None:
        """Open a topic's adopted cursors."""
        for old in self._inherited.pop(topic.topic_id, ()):
            self._of(topic, history).add(old.number, old.name, old.position, past=False, wanted=old.wanted)

    def _named(self, topic_id: TopicId, name: str | None) -> list[int]:
        cursors = self.topics[topic_id].cursors.values() if topic_id in self.topics else ()
        return [one.number for one in cursors if name is not None and one.name == name]

    def _of(self, topic: Topic, history: TopicHistory | None) -> TopicCursors:
        from kukuri_sidecar.rooms.history.timeline.cursors import TopicCursors

        if topic.topic_id not in self.topics:
            self.topics[topic.topic_id] = TopicCursors(topic, history)
        return self.topics[topic.topic_id]
