"""What a kept sidecar remembers across restarts, for both clients. It is thread-safe and never waits."""

from __future__ import annotations

import json
import math
import threading
import time
from collections.abc import Callable, Mapping
from typing import Generic, Protocol, TypeVar

from kukuri_client.errors import RpcError, SidecarTooOld, refusal
from kukuri_client.feed import Feed
from kukuri_client.patches import Patches
from kukuri_client.session import Request, Session

FIRST_PAUSE_S = 1.0
LONGEST_PAUSE_S = 30.0
GOOD_LIFE_S = 60.0  # a process that runs this long resets the backoff
NUMBERS_PER_PROCESS = 10**9  # exceeds the number of subscriptions that one process ever creates

OnDown = Callable[[Exception, float], object]


class _HasSession(Protocol):
    _session: Session


Client = TypeVar("Client", bound=_HasSession)


class Restarts(Generic[Client]):
    """Tracks the latest process, feeds, patches and backoff. ``wake`` is called when waiters can proceed."""

    def __init__(self, first_pause_s: float, wake: Callable[[], None]) -> None:
        self.latest: Client | None = None
        self.is_closed = False
        self.patches = Patches()
        self._first_pause_s = self._pause_s = first_pause_s
        self._wake = wake
        self._failure: Exception | None = None
        self._prepared: Client | None = None
        self._prepared_at: float | None = None
        self._feeds: list[Feed] = []
        self.lock = threading.RLock()

    def ready(self) -> Client | None:
        """Return the process if it is prepared and running. Raises RuntimeError after ``close``."""
        self._require_open()
        process = self._prepared
        return process if process and not process._session.exit else None

    def add(self, feed: Feed) -> Callable[[], bool]:
        """Subscribe a feed now and after every restart. Return a predicate: has the sidecar answered?"""
        json.dumps(feed.params)  # params that are not JSON must fail here, not at every restart
        with self.lock:
            self._feeds = [*self._open_feeds(), feed]
            if self.is_closed:
                feed.end(self._failure)
            elif self.latest and not self._resume_from_dead(self.latest._session, feed):
                request = self._subscribe(self.latest, feed)
                return lambda: request.is_done
            return lambda: True

    def has_subscribed(self, feed: Feed) -> bool:
        """Return whether a process has accepted the feed. Raises its refusal, or RuntimeError after close."""
        self._require_open()
        if feed.error:
            raise feed.error
        return bool(feed.id)

    def on_spawned(self, process: Client) -> Callable[[], bool]:
        """Subscribe all feeds at a new process. Return a predicate: has the sidecar answered them all?"""
        with self.lock:
            self._require_open()
            if self.latest:
                dead = self.latest._session
                process._session.offset = dead.offset + NUMBERS_PER_PROCESS
                for feed in self._open_feeds():
                    if not self._resume_from_dead(dead, feed):
                        dead.resume_after_exit(feed)
                    feed.hold_for_restart()
            self.latest, process._session.patches = process, self.patches
            requests = [self._subscribe(process, feed) for feed in self._open_feeds()]
        return lambda: all(request.is_done for request in requests)

    def on_prepared(self) -> None:
        """Let calls through to the latest process."""
        self._prepared, self._prepared_at = self.latest, time.monotonic()
        self._wake()
        for feed in self._feeds:
            feed.release()

    def next_pause_s(self) -> float:
        """Return the delay before the next start, and double the delay that follows it."""
        if self._prepared_at is not None and time.monotonic() - self._prepared_at >= GOOD_LIFE_S:
            self._pause_s = self._first_pause_s
        self._prepared_at = None
        pause_s, self._pause_s = self._pause_s, min(2 * self._pause_s, LONGEST_PAUSE_S)
        return pause_s

    def pause_after_s(self, reason: Exception) -> float:
        """As ``next_pause_s``, but end everything if each further process would fail in the same way."""
        is_locked = isinstance(reason, RpcError) and reason.kind == "profile_locked"
        if not (is_locked or isinstance(reason, SidecarTooOld)):
            return self.next_pause_s()
        self._failure = reason
        self.close()
        self.end_feeds()
        return math.inf

    def close(self) -> Client | None:
        """Refuse further calls and restarts. Return the process that the caller must close."""
        with self.lock:
            self.is_closed = True
        self._wake()
        return self.latest

    @property
    def storage_error(self) -> str | None:
        """Why the closed process could not save everything."""
        return self.latest._session.storage_error if self.latest else None

    def end_feeds(self) -> None:
        """End all loops over events. Call this after the last process has exited."""
        for feed in self._feeds:
            feed.end(self._failure)

    def _require_open(self) -> None:
        if self.is_closed:
            raise self._failure or RuntimeError("this sidecar was closed")

    def _open_feeds(self) -> list[Feed]:
        return [feed for feed in self._feeds if not feed.has_ended]

    def _resume_from_dead(self, session: Session, feed: Feed) -> bool:
        """Resume or refuse a feed that follows another from a dead process. Return False for any other."""
        number, seq = feed.params.get("subscription"), feed.params.get("after_seq")
        if not isinstance(number, int):
            return False
        previous = next((one for one in self._open_feeds() if number in one.last_seqs), None)
        if not previous or not previous.position:
            return False
        if number == previous.id and previous.position[0] < number:
            # The application has passed `events.id`, but its last event is from an earlier process.
            number, seq = previous.position[0], seq or previous.position[1]
        if number > session.offset and not session.exit:
            return False
        if error := _refusal_of(feed.params, seq or 0, previous.last_seqs[number]):
            feed.end(error)
            return True
        session.resume_from_dead(previous, feed, (number, seq or 0))
        if self._prepared is self.latest and not session.exit:
            feed.release()
        return True

    def _subscribe(self, process: Client, feed: Feed) -> Request:
        request = Request("events.subscribe", feed.params, self._wake, feed)
        process._session.send(request)
        return request


def _refusal_of(params: Mapping[str, object], seq: object, last_seq: int) -> RpcError | None:
    """Judge the params of a resumption as the sidecar would have."""
    if any(params.get(name) is not None for name in ("types", "topic_ids", "cursor_prefix")):
        path, reason = "subscription", "its filter cannot change: unsubscribe and subscribe anew"
    elif not isinstance(seq, int) or not 0 <= seq <= last_seq:
        path, reason = "after_seq", f"the last event has seq {last_seq}"
    else:
        return None
    return refusal("events.subscribe", "invalid_params", f"{path}: {reason}", path=path, reason=reason)
