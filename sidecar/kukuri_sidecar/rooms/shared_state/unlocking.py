"""Makes the entries of a group's state readable again, once this device has their secrets back.

A repair that lacks a secret keeps the write, but cannot put its keys into the index.
"""

from __future__ import annotations

from collections.abc import Callable

import anyio

from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.rooms.shared_state.store import StateStore

PAUSE_S, WAIT_S = 0.002, 0.5  # Between two steps, and between two looks for a secret or a working disk.


class Unlocking:
    """Goes over the index in steps. Calls ``on_step`` with whether the host must list the state again."""

    def __init__(self, topic: Topic, store: StateStore, on_step: Callable[[bool], None]) -> None:
        self._topic, self._store, self._on_step = topic, store, on_step
        self._after: bytes | None = None  # The last slot that this pass has looked at.
        self._secrets = topic.access.secret_count
        self._has_news = self._is_waiting = self._is_closed = False
        store.on_locked = self._wait

    def start(self) -> None:
        """Begin a pass."""
        access, store = self._topic.access, self._store
        is_empty = store.is_readable and not store.size_bytes
        if access.has_persons and access.name != "keeper" and not is_empty:
            self._after = b""
            self._book(0.0)

    def close(self) -> None:
        """Stop the timer."""
        self._is_closed = True
        self._topic.context.timer_queue.cancel(self)

    def _wait(self) -> None:
        if not self._is_waiting:
            self._is_waiting, self._secrets = True, self._topic.access.secret_count
            self._book(PAUSE_S)

    def _book(self, wait_s: float) -> None:
        if not self._is_closed:
            self._topic.context.timer_queue.set(self, anyio.current_time() + wait_s, self._step)

    def _step(self, _: float) -> None:
        store = self._store
        if self._is_waiting and self._secrets != self._topic.access.secret_count:
            self._after, self._is_waiting, self._has_news = b"", False, True
        if self._after is not None:
            if store.is_writable and not store.database.is_committing:
                self._after = store.index_keys(self._after, self._indexed)
            self._book(PAUSE_S if store.is_writable else WAIT_S)
            return
        if self._has_news:
            self._has_news = False
            self._on_step(True)
        if self._is_waiting:
            self._book(WAIT_S)

    def _indexed(self, is_saved: bool | None) -> None:
        self._has_news = True
        if not is_saved:
            self._after = b""
        self._book(0.0)
        self._on_step(False)
