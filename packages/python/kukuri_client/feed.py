"""The event queue of one subscription, for both clients. It is thread-safe and never waits."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from kukuri_client.schema import AnyEvent, LaggedEvent

MAX_WAITING_EVENTS = 4096


class Feed:
    """Holds events until the application takes them. ``wake`` is called after every change."""

    def __init__(self, params: Mapping[str, Any], wake: Callable[[], None], *, is_kept: bool) -> None:
        self.params = params  # sent with the next `events.subscribe`
        self.is_kept = is_kept  # a kept feed outlives the sidecar process
        self.id = 0
        self.has_ended = False
        self.unsubscribe: Callable[[], None] = lambda: None
        self._wake = wake
        self._events: deque[AnyEvent] = deque()
        self._lost: LaggedEvent | None = None
        self._error: Exception | None = None
        self._lock = threading.RLock()

    def push(self, event: AnyEvent) -> None:
        """Queue an event. A full queue drops its oldest event and counts it in a ``lagged`` event."""
        with self._lock:
            if self.has_ended:
                return
            self._events.append(event)
            if len(self._events) > MAX_WAITING_EVENTS:
                oldest = self._events.popleft()
                self._lost = self._lost or {
                    "subscription": oldest["subscription"],
                    "seq": oldest["seq"],
                    "ts_ms": oldest["ts_ms"],
                    "type": "lagged",
                    "topic_id": None,
                    "missed": 0,
                }
                self._lost["missed"] += oldest["missed"] if oldest["type"] == "lagged" else 1
        self._wake()

    def take(self, stop: type[Exception]) -> AnyEvent | None:
        """Return the next event, if any. After the last event, raise the feed's error or else ``stop``."""
        with self._lock:
            if self._lost:
                lost, self._lost = self._lost, None
                return lost
            if self._events:
                return self._events.popleft()
            if self.has_ended:
                raise self._error or stop()
            return None

    def end(self, error: Exception | None = None) -> None:
        """Accept no more events. Queued events can still be taken."""
        with self._lock:
            if not self.has_ended:
                self.has_ended, self._error = True, error
        self._wake()

    def close(self) -> list[AnyEvent]:
        """End the feed at once and unsubscribe. Return the events that were still queued."""
        with self._lock:
            unread = [event for event in (self._lost, *self._events) if event]
            self.has_ended, self._lost, self._error = True, None, None
            self._events.clear()
        self.unsubscribe()
        self._wake()
        return unread
