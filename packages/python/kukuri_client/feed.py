"""The event queue of one subscription, for both clients. It is thread-safe and never waits."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Literal, TypedDict, cast

if TYPE_CHECKING:
    from kukuri_client.schema import AnyEvent, LaggedEvent

MAX_WAITING_EVENTS = 4096
GRANT_EVENTS = 256  # credit goes back to the sidecar in batches of this size
GRANT_S = 0.1  # a reader with a backlog returns credit this often, so that senders see its progress


class RestartedEvent(TypedDict):
    """The sidecar was started again. Events may be missing, and what lasted only for a process is gone."""

    type: Literal["restarted"]
    ts_ms: int


class Feed:
    """Holds events until the application takes them. ``wake`` is called after every change.

    The sidecar gets one credit for each free place in the queue, and holds back further events.
    """

    def __init__(self, params: Mapping[str, Any], wake: Callable[[], None], *, is_kept: bool) -> None:
        self.params = params  # sent with the next `events.subscribe`
        self.is_kept = is_kept  # a kept feed outlives the sidecar process
        self.tells_restarts = False
        self.id = 0
        self.last_seqs: dict[int, int] = {}  # the highest `seq` received under each number that it has had
        self.position: tuple[int, int] | None = None  # `subscription` and `seq` of the last event taken
        self.has_ended = False
        self.error: Exception | None = None
        self.unsubscribe: Callable[[], None] = lambda: None
        self._wake = wake
        self._events: deque[AnyEvent] = deque()
        self._held: RestartedEvent | None = None  # Readers stop before it until calls reach the new process.
        self._grant: Callable[[int], None] | None = None
        self._taken = 0  # events taken whose credit we have not returned yet
        self._granted_at = 0.0
        self._lock = threading.RLock()

    def first_credit(self) -> int:
        """Return the credit for a new `events.subscribe`. Unread events of dead processes reduce it."""
        with self._lock:
            self._grant, self._taken = None, 0
            return max(0, MAX_WAITING_EVENTS - len(self._events))

    def grant_through(self, grant: Callable[[int], None]) -> None:
        """Return credit by calling ``grant``, which must not wait for a lock."""
        with self._lock:
            self._grant = grant
            self._return_credit()

    def inherit(self, events: list[AnyEvent]) -> None:
        """Queue the events that another feed has left unread."""
        with self._lock:
            if not self.has_ended:
                self._events.extend(events)
        self._wake()

    def hold_for_restart(self) -> None:
        """Queue one ``restarted`` before the events of a new process, however many starts it takes."""
        with self._lock:
            if self.tells_restarts and self.id and not self._held:
                self._held = {"type": "restarted", "ts_ms": int(time.time() * 1000)}
                self._events.append(cast("AnyEvent", self._held))

    def release(self) -> None:
        """Let readers take ``restarted`` and what follows it."""
        with self._lock:
            self._held = None
        self._wake()

    def take_over(self, previous: Feed, position: tuple[int, int], last_dead: int) -> None:
        """End ``previous``, and go on after ``position`` in a dead process, which no sidecar can replay.

        Of the subscriptions up to the number ``last_dead``, unread events stay, and others become ``lagged``.
        """
        unread = [event for event in previous.close() if "seq" in event]
        self.id, self.params, self.position = previous.id, previous.params, position
        self.last_seqs = dict(previous.last_seqs)
        for number, last_seq in self.last_seqs.items():
            if position[0] <= number <= last_dead:
                seen = position[1] if number == position[0] else 0
                kept = [event for event in unread if event["subscription"] == number and event["seq"] > seen]
                missed = (kept[0]["seq"] - 1 if kept else last_seq) - seen
                gap = [_lagged(number, seen + 1, int(time.time() * 1000), missed)] if missed > 0 else []
                self.inherit([*gap, *kept])
        self.hold_for_restart()

    def push(self, event: AnyEvent) -> None:
        """Queue an event."""
        with self._lock:
            if self.has_ended:
                return
            self._events.append(event)
            number = event["subscription"]
            self.last_seqs[number] = max(self.last_seqs.get(number, 0), _last_seq(event))
        self._wake()

    def take(self, stop: type[Exception]) -> AnyEvent | None:
        """Return the next event, if any. After the last event, raise the feed's error or else ``stop``."""
        with self._lock:
            if self._events and self._events[0] is not cast(object, self._held):
                event = self._events.popleft()
                if "seq" in event:
                    self.position = event["subscription"], _last_seq(event)
                self._taken += 1
                self._return_credit()
                return event
            if self.has_ended:
                raise self.error or stop()
            return None

    def end(self, error: Exception | None = None) -> None:
        """Accept no more events. Queued events can still be taken."""
        with self._lock:
            if not self.has_ended:
                self.has_ended, self.error = True, error
        self._wake()

    def close(self) -> list[AnyEvent]:
        """End the feed at once and unsubscribe. Return the events that were still queued."""
        with self._lock:
            unread = list(self._events)
            self.has_ended, self.error = True, None
            self._events.clear()
        self.unsubscribe()
        self._wake()
        return unread

    def _return_credit(self) -> None:
        if not self._grant or not self._taken or self.has_ended:
            return
        batch, now = min(GRANT_EVENTS, MAX_WAITING_EVENTS // 2), time.monotonic()
        if self._taken >= batch or (len(self._events) > batch and now >= self._granted_at + GRANT_S):
            self._grant(self._taken)
            self._taken, self._granted_at = 0, now


def _last_seq(event: AnyEvent) -> int:
    return event["seq"] + event["missed"] - 1 if event["type"] == "lagged" else event["seq"]


def _lagged(subscription: int, seq: int, ts_ms: int, missed: int) -> LaggedEvent:
    return {
        "subscription": subscription,
        "seq": seq,
        "ts_ms": ts_ms,
        "type": "lagged",
        "topic_id": None,
        "missed": missed,
    }
