"""Shows the messages of a ``chat`` with history: the stored ones, the missed ones and the live ones.

The sidecar's cursor gives each message once. Missed ("late") ones come newest first, and a terminal cannot
insert lines above earlier output, so they are collected for a moment and printed oldest first.
"""

from __future__ import annotations

import heapq
import threading
import time
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from queue import Empty, Queue
from typing import Protocol

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.terminal.host import Host, Json, RpcError, SidecarGone

PAGE_MESSAGES = 50
BLOCK_MESSAGES = 10_000  # Without pages, this many are sorted and printed at once.
KNOWN_MESSAGES = 10_000  # A retraction is shown if its message is among the last so many that were printed.
QUIET_S = 0.3  # Missed messages are printed when none has come for this long.
STALLED_S = 5.0  # The stored messages are taken to be complete when the cursor is silent for this long.
CURSOR_NAME = "chat"
PRIVATE: Json = {"with_person": True}
_Key = tuple[int, int, int, str]


class Screen(Protocol):
    """Where messages and notes go."""

    def show(self, messages: list[Json], *, is_past: bool) -> None:
        """Print messages, oldest first."""

    def show_retraction(self, message: Json) -> None:
        """Say that a printed message was taken back."""

    def note(self, text: str) -> None:
        """Print a remark for people."""


class ChatHistory:
    """Follows one topic. With ``has_pages`` it shows only the newest messages unless asked for more."""

    def __init__(self, screen: Screen, *, has_pages: bool) -> None:
        self._screen = screen
        self._has_pages = has_pages
        self._events: Queue[Json | None] = Queue()
        self._lock = threading.Lock()
        self._own: deque[str] = deque(maxlen=PAGE_MESSAGES)
        self._printed: BoundedMap[str, Json] = BoundedMap(KNOWN_MESSAGES)
        self._gone: BoundedMap[str, None] = BoundedMap(KNOWN_MESSAGES)  # /more has read a page ahead.
        self._missed: dict[str, Json] = {}
        self._late_at = self._missed_at = 0.0  # When a late message last came, and last one to be printed.
        self._newest: list[_Key] = []  # A heap of the last page; /more goes on below it.
        self._hidden = 0
        self._older: Iterator[Json] | None = None
        self._synced: Json | None = None  # It is told after the messages that it follows.
        self._is_syncing = False
        self._status = ""

    def on_event(self, event: Json) -> None:
        """Take an event. This never waits, as the same thread reads the sidecar's answers."""
        if event["type"] in ("topic.entry", "topic.syncing", "topic.synced", "lagged"):
            self._events.put(event)

    @contextmanager
    def following(self, host: Host, joined: Json, own_id: str, *, is_group: bool) -> Iterator[None]:
        """Print the stored messages, and then follow the cursor of ``joined`` in a thread.

        In a group, a second cursor gives the private messages.
        """
        self._host, self._topic_id, self._own_id = host, joined["topic_id"], own_id
        self._filters: dict[str, Json] = {CURSOR_NAME: {}}
        self._cursors: dict[str, Json] = {CURSOR_NAME: joined["follow"]}
        if is_group:
            self._filters["private chat"] = PRIVATE
            self._open_cursor("private chat", past=not self._has_pages)
        if self._has_pages:
            self._show_last_page()
        else:
            self._show_all_stored()
        thread = threading.Thread(target=self._follow, name="history", daemon=True)
        thread.start()
        try:
            yield
        finally:
            self._events.put(None)
            thread.join()

    def on_sent(self, message_id: str) -> None:
        """Note our newest message."""
        self._own.append(message_id)

    def undo(self) -> None:
        """Take back our newest message."""
        if not self._own:
            self._screen.note("you have no recent message to take back")
            return
        try:
            self._host.call("topic.retract", topic_id=self._topic_id, message_id=self._own.pop())
        except RpcError as exc:
            self._screen.note(f"not taken back: {exc}")
        else:
            self._screen.note("you took back your last message; those who have read it may still know it")

    def more(self) -> None:
        """Print the page before the oldest one on the screen."""
        with self._lock:
            self._show_missed()
            if self._older is None:
                shown, floor = {key[-1] for key in self._newest}, min(self._newest, default=(0,))[0]
                self._older = (
                    one
                    for one in self._stored()
                    if _times(one)[0] <= floor and one["message_id"] not in shown
                )
            page = list(
                islice((one for one in self._older if one["message_id"] not in self._gone), PAGE_MESSAGES)
            )
            self._show(page, is_past=True)
            if len(page) < PAGE_MESSAGES:
                self._screen.note("nothing older is stored here")

    def _open_cursor(self, name: str, **start: object) -> None:
        params = {"name": name, **self._filters[name], **start}
        self._cursors[name] = self._host.call("topic.follow", topic_id=self._topic_id, **params)

    def _stored(self) -> Iterator[Json]:
        """Yield the stored messages, newest first."""
        return iter(heapq.merge(*map(self._pages, self._filters.values()), key=_key, reverse=True))

    def _pages(self, filters: Json) -> Iterator[Json]:
        before = None
        while True:
            page = self._host.call("topic.history", topic_id=self._topic_id, before=before, **filters)
            yield from page["messages"]
            if (before := page["before"]) is None:
                return

    def _show_last_page(self) -> None:
        stored = self._stored()
        page = list(islice(stored, PAGE_MESSAGES))
        self._newest = sorted(map(_key, page))
        self._show(page, is_past=True)
        self._own += [one["message_id"] for one in in_authors_order(page) if one["author"] == self._own_id]
        if next(stored, None):
            self._screen.note("/more shows older messages")

    def _show_all_stored(self) -> None:
        """Print what the cursor begins with, before input is read: an empty input ends the chat at once."""
        left = self._host.call("topic.sync", topic_id=self._topic_id, timeout_ms=0)["messages"]
        if len(self._filters) > 1:  # That number includes the private messages of others.
            counts = (
                self._host.call("topic.count", topic_id=self._topic_id, **one)
                for one in self._filters.values()
            )
            left = sum(one["count"] for one in counts)
        with suppress(Empty):
            while left > 0 and (event := self._events.get(timeout=STALLED_S)):
                if self._is_ours(event) and event["kind"] == "message":
                    left -= event["stored"]
                    if event["author"] == self._own_id:
                        self._own.append(event["message_id"])
                    event = {**event, "late": event["stored"]}
                self._take(event)
        self._show_missed()

    def _follow(self) -> None:
        # The main thread meets and reports the same error with its next request or print.
        with suppress(SidecarGone, BrokenPipeError):
            while True:
                try:
                    is_waiting = self._missed or self._synced or (self._hidden and not self._is_syncing)
                    event = self._events.get(timeout=QUIET_S if is_waiting else None)
                except Empty:
                    event = {"type": "quiet"}
                with self._lock:
                    if event is None:
                        self._show_missed()
                        return
                    self._take(event)
                    self._show_what_is_due()

    def _is_ours(self, event: Json) -> bool:
        cursor = self._cursors.get(event["cursor_name"]) if event["type"] == "topic.entry" else None
        return cursor is not None and event["cursor"] == cursor["cursor"]

    def _take(self, event: Json) -> None:
        if event["type"] == "lagged":
            for name, cursor in list(self._cursors.items()):
                self._open_cursor(name, after=cursor["position"])
        elif event["type"] in ("topic.syncing", "topic.synced"):
            self._is_syncing = event["type"] == "topic.syncing"
            self._synced = None if self._is_syncing else event
            self._late_at = time.monotonic()  # The cursor passes the fetched messages after this event.
        elif self._is_ours(event):
            self._cursors[event["cursor_name"]]["position"], message_id = (
                event["position"],
                event["message_id"],
            )
            self._gone.pop(message_id, None)
            if event["kind"] == "retraction":
                self._gone.add(message_id, None)
                self._missed.pop(message_id, None)
                if (message := self._printed.pop(message_id, None)) and not event["own"]:
                    self._screen.show_retraction(message | {"is_erased": not event["stored"]})
            elif message_id in self._printed:
                return  # It arrived after the join, and a page has shown it.
            elif event["late"]:
                self._collect(event)
            elif not event["own"]:
                self._show([event], is_past=False)

    def _collect(self, message: Json) -> None:
        self._late_at = time.monotonic()
        self._missed[message["message_id"]] = message
        if self._has_pages:
            heapq.heappush(self._newest, _key(message))
            oldest = heapq.heappop(self._newest)[-1] if len(self._newest) > PAGE_MESSAGES else None
            if oldest in self._missed:
                del self._missed[oldest]
                self._hidden, self._older = self._hidden + 1, None
        elif len(self._missed) >= BLOCK_MESSAGES:
            self._show_missed()
        if message["message_id"] in self._missed:
            self._missed_at = self._late_at

    def _show_what_is_due(self) -> None:
        quiet_since = time.monotonic() - QUIET_S
        if self._missed_at <= quiet_since:
            self._show_missed()
        if self._late_at > quiet_since or self._is_syncing:
            return
        if self._hidden:
            count = "1 older message" if self._hidden == 1 else f"{self._hidden:,} older messages"
            self._screen.note(f"{count} arrived; /more shows the next page")
        # The event comes again with each new neighbour, which is no news unless the outcome differs.
        if self._synced and self._status != (status := _status(self._synced)):
            self._status = status
            self._screen.note(status)
        self._hidden, self._synced = 0, None

    def _show_missed(self) -> None:
        missed, self._missed = self._missed, {}
        self._show(missed.values(), is_past=True)

    def _show(self, messages: Iterable[Json], *, is_past: bool) -> None:
        if ordered := in_authors_order(messages) if is_past else list(messages):
            self._screen.show(ordered, is_past=is_past)
        for message in ordered:
            self._printed.add(message["message_id"], message)


def _status(synced: Json) -> str:
    if synced["older"]:
        return "caught up, but members hold older messages than this chat keeps; --forever fetches them"
    return (
        "caught up" if synced["complete"] else "perhaps not caught up: no member here has given its history"
    )


def _times(message: Json) -> tuple[int, int]:
    date_ms: int = message["author_time_ms"]
    return message.get("sort_time_ms", date_ms), date_ms


def _key(message: Json) -> _Key:
    return *_times(message), message["author_seq"], message["message_id"]


def in_authors_order(messages: Iterable[Json]) -> list[Json]:
    """Sort by time, but keep each author's messages in sequence even if the author's clock was set back."""
    by_time = sorted(messages, key=lambda message: (*_times(message), message["author"]))
    sessions: dict[tuple[str, int], list[Json]] = defaultdict(list)
    for message in sorted(by_time, key=lambda message: -message["author_seq"]):
        sessions[message["author"], message["author_session"]].append(message)
    return [sessions[message["author"], message["author_session"]].pop() for message in by_time]
