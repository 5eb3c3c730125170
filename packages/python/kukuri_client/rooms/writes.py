"""Sends a room's state writes in their order, many at a time. Each is a call with its own error."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any, Protocol
from weakref import WeakKeyDictionary

from kukuri_client.rooms.steps import Calls, Line, Start, Steps, Until
from kukuri_client.session import Json, Request

MAX_AHEAD = 63  # a node's open writes beyond one for each room; the sidecar runs 288 calls of all kinds
MAX_ROUND_CHARS = 256 << 10  # Large writes gain nothing from company, and an unreadable one must fail alone.

_ahead: WeakKeyDictionary[object, int] = WeakKeyDictionary()  # by node


class Room(Protocol):
    """What the writes need of their room."""

    id: str
    is_leaving: bool
    is_lost: bool
    why_over: str | None

    def call(self, method: str, **params: Any) -> Steps[Any]:
        """Call a method for this topic."""


@dataclass(eq=False)
class Write:
    """A call in the line. Only one that went in a round has an ``answer``."""

    method: str
    params: Json
    answer: Request | None = None
    goes_alone: bool = False


class Writes:
    """The first writer in the line sends the writes of those behind it too."""

    def __init__(self, node: object, room: Room) -> None:
        self._node, self._room = node, room
        self._line: Line[Write] = Line()
        self._is_sending = False
        self._width = 1 + MAX_AHEAD  # how many may go together

    def call(self, method: str, **params: Any) -> Steps[Any]:
        """Write after those that came earlier."""
        return self._in_line(Write(method, params), self._room.call(method, **params))

    def pass_by(self) -> Steps[None]:
        """Wait for the earlier writes, without holding up later ones."""
        return self._line.pass_by()

    def _in_line(self, write: Write, alone: Steps[Any]) -> Steps[Any]:
        self._line.add(write)
        try:
            yield Until(lambda: write.answer or self._line.first is write, bell=self._line.bell_of(write))
            while True:
                yield Until(lambda: write.answer or not self._is_sending)
                if write.answer:
                    return write.answer.outcome(0)
                if len(self._line) == 1 or self._width == 1 or not self._next_round():
                    return (yield from self._send_alone(alone))
                yield from self._start_round()
        finally:
            self._line.remove(write)

    def _send_alone(self, alone: Steps[Any]) -> Steps[Any]:
        """Only such a write can join the room again and be repeated without being overtaken."""
        self._is_sending = True
        try:
            return (yield from alone)
        finally:
            self._is_sending = False

    def _next_round(self) -> list[Write]:
        if self._is_sending or self._room.is_lost or self._room.is_leaving or self._room.why_over:
            return []
        writes, chars = [], 0
        for write in islice(self._line, min(self._width, 1 + MAX_AHEAD - _ahead.get(self._node, 0))):
            chars += len(json.dumps(write.params))
            if write.answer or write.goes_alone or chars > MAX_ROUND_CHARS:
                break
            writes.append(write)
        return writes

    def _start_round(self) -> Steps[None]:
        """A round runs beside the first writer, whose cancellation must not end the writes of others."""
        has_begun = False

        def send() -> Steps[None]:
            nonlocal has_begun
            has_begun = True
            if writes := self._next_round():
                yield from self._send_round(writes)

        yield Start(send(), lambda: False)
        yield Until(lambda: has_begun or self._room.why_over)

    def _send_round(self, writes: Sequence[Write]) -> Steps[None]:
        requests = [Request(one.method, {"topic_id": self._room.id, **one.params}) for one in writes]
        failure: Exception = RuntimeError("this node was closed")
        self._is_sending = True
        _ahead[self._node] = _ahead.get(self._node, 0) + len(writes) - 1
        try:
            yield Calls(requests)
        except Exception as error:  # The writers raise it.
            failure = error
        finally:
            self._is_sending = False
            _ahead[self._node] -= len(writes) - 1
            count = _count_ended(requests)
            for at, request in enumerate(requests[:count]):
                if not request.is_done:
                    request.finish(None, failure)
                writes[at].answer = request
                self._line.bell_of(writes[at]).ring()
            if count < len(writes):
                writes[count].goes_alone = True


def _count_ended(requests: Sequence[Request]) -> int:
    """Writes that found no room are repeated, but never behind a later one that may have been stored."""
    count = len(requests)
    for at in reversed(range(count)):
        kind = getattr(requests[at].error, "kind", None)
        if kind == "unknown_topic":
            count = at
        elif kind != "invalid_params":
            break
    return count
