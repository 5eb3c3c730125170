"""Holds back requests for a topic that an earlier ``topic.join`` may be about to open.

A join may have to derive its topic's id from a password first, so we cannot tell which join a request needs.
Requests for topics that are open already pass this line, and so do those for no topic.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable

from kukuri_sidecar.rpc.messages import RpcRequest

JOIN = "topic.join"


class JoinLine:
    """The running joins, and the requests behind them. The dispatcher's bounds cover both."""

    def __init__(self, is_open: Callable[[str], bool]) -> None:
        self._is_open = is_open
        self.running: set[Hashable] = set()
        self.waiting: dict[Hashable, RpcRequest] = {}  # oldest first

    def holds(self, message: RpcRequest) -> bool:
        """Return whether a new request has to wait."""
        if message.method == JOIN:
            return bool(self.waiting)  # It must not overtake a leave of the same topic.
        topic = _topic_of(message)
        return topic is not None and (self._lacks(topic) or topic in map(_topic_of, self.waiting.values()))

    def is_due(self, request: Hashable) -> bool:
        """Return whether a waiting request may start."""
        first, message = next(iter(self.waiting.items()))
        return first is request and (message.method == JOIN or not self._lacks(_topic_of(message)))

    def remove(self, request: Hashable) -> None:
        """Forget a request, if it is known."""
        self.running.discard(request)
        self.waiting.pop(request, None)

    def _lacks(self, topic: str | None) -> bool:
        return bool(self.running) and topic is not None and not self._is_open(topic)


def _topic_of(message: RpcRequest) -> str | None:
    topic = message.params.get("topic_id") if isinstance(message.params, dict) else None
    return topic if isinstance(topic, str) else None
