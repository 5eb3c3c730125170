"""Tells the host when a limit that it has left out drops a message of a private history."""

from __future__ import annotations

from collections.abc import Iterable

from kukuri_sidecar.events import TopicTrimmedEvent
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.history.limits import HIGHEST_LIMITS, HistoryLimits

REMEDY = "To keep them, join with `forever` as the history on every device; to accept it, name that limit."


class LeftOutLimits:
    """Reports each limit once."""

    def __init__(self, topic: Topic) -> None:
        self._topic = topic
        self._told: set[str] = set()

    def dropped(self, limits: HistoryLimits, names: Iterable[str]) -> None:
        """Handle the loss of messages to these fields of ``limits``."""
        topic = self._topic
        if topic.keys is None or limits.forever_bytes:
            return
        for name in names:
            # Neither an invitation nor the profile says who chose a limit, but a left-out one is the highest.
            is_left_out = getattr(limits, name) == getattr(HIGHEST_LIMITS, name)
            if is_left_out and name not in topic.named_limits and name not in self._told:
                self._told.add(name)
                setting = f"history.{name}"
                message = (
                    f"The history drops its oldest messages, as `{setting}` was left out "
                    f"and cannot be more than {getattr(limits, name)}."
                )
                topic.context.emit(TopicTrimmedEvent(topic.topic_id.hex(), setting, message, REMEDY))
