"""Sends a room's messages, edits and reactions in their order.

Messages go together only while no neighbour takes them, as they then share a commit. Otherwise they may wait
for their turn in the sidecar, and time out.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence

from kukuri_client.rooms.loops import Loops
from kukuri_client.rooms.steps import Steps, T
from kukuri_client.rooms.untaken import Untaken
from kukuri_client.rooms.writes import Room, Write, Writes
from kukuri_client.session import Json

SLOW_ROUND_S = 5.0  # Ours: twice as many messages as took this long are still answered within the time-out.


class Sends(Writes):
    """``begin_loops`` gives the room's filtered loops their cursors, so that none misses what is sent."""

    def __init__(
        self, node: object, room: Room, loops: Loops, untaken: Untaken, begin_loops: Callable[[], Steps[None]]
    ) -> None:
        super().__init__(node, room)
        self._loops, self._untaken, self._begin_loops = loops, untaken, begin_loops
        self._width = 1

    def take(self, work: Steps[T]) -> Steps[T]:
        """Run ``work`` alone, after what came earlier."""
        result: T = yield from self._in_line(Write("", {}, goes_alone=True), work)
        return result

    def publish(self, params: Json) -> Steps[Json]:
        """Call ``topic.publish``. If the result has ``expires_in_ms``, ``Untaken.wait`` must follow."""
        write = Write("topic.publish", params, goes_alone=not params["keep"])
        return self._in_line(write, self._publish_alone(params))

    def _publish_alone(self, params: Json) -> Steps[Json]:
        yield from self._begin_loops()
        began, self._width = time.monotonic(), 1
        with self._untaken.publishing():
            sent: Json = yield from self._room.call("topic.publish", **params)
            self._note([sent], began)
        return sent

    def _next_round(self) -> list[Write]:
        lacks_cursor = any(loop.filters and loop.needs_cursor for loop in self._loops.all)
        return [] if lacks_cursor else super()._next_round()

    def _send_round(self, writes: Sequence[Write]) -> Steps[None]:
        began = time.monotonic()
        with self._untaken.publishing():
            yield from super()._send_round(writes)
            self._note([write.answer.result if write.answer else None for write in writes], began)

    def _note(self, results: Sequence[Json | None], began: float) -> None:
        for sent in filter(None, results):
            self._loops.sent(sent)
            self._untaken.add(sent)
        is_queued = (results[-1] or {}).get("state") == "queued"
        self._width = 2 * len(results) if is_queued and time.monotonic() - began < SLOW_ROUND_S else 1
