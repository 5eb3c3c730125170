"""Lets the questions of all rooms wait for their peer without a task each, which would take 10 kB."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Awaitable, Callable

import anyio
from anyio.abc import TaskGroup

from kukuri_sidecar.rooms.room_files.questions import ANSWER_S, PARALLEL_QUESTIONS
from kukuri_sidecar.wire.ids import EndpointId

Ask = Callable[[bool], Awaitable[bool]]
"""Returns whether the peer has answered. With False it takes the answer for lost, and does not ask."""


class AskingTurns:
    """Each peer gets its questions in order, as many at once as one connection carries."""

    def __init__(self, tasks: TaskGroup) -> None:
        self._tasks = tasks
        self._waiting: dict[EndpointId, deque[tuple[float, Ask]]] = {}
        self._running: Counter[EndpointId] = Counter()

    def add(self, peer: EndpointId, ask: Ask) -> None:
        """Call ``ask`` in its turn."""
        self._waiting.setdefault(peer, deque()).append((anyio.current_time(), ask))
        if self._running[peer] < PARALLEL_QUESTIONS:
            self._running[peer] += 1
            self._tasks.start_soon(self._work, peer)

    async def _work(self, peer: EndpointId) -> None:
        waiting, silent_since = self._waiting[peer], None
        while waiting:
            (added_at, ask), began_at = waiting.popleft(), anyio.current_time()
            # A peer that hangs must not cost each question that has waited for it a timeout of its own.
            if silent_since is not None and added_at <= silent_since:
                await ask(False)
            elif not await ask(True) and anyio.current_time() >= began_at + ANSWER_S:
                silent_since = anyio.current_time() - ANSWER_S
        self._running[peer] -= 1
        if not self._running[peer]:
            del self._running[peer], self._waiting[peer]
