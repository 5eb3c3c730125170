"""Prints past messages for ``chat --history``.

Peers send us the messages that we missed ("late" messages), newest first. A terminal cannot insert lines
above earlier output. So we wait until the transfer ends, then print the stored history oldest first.
"""

from __future__ import annotations

import threading
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress

from kukuri_sidecar.terminal.host import Host, Json, SidecarGone

HISTORY = {"hours": 24, "max_messages": 1000}
PAGE_MESSAGES = 64  # the largest ``limit`` that ``topic.history`` accepts
# A history transfer from peers counts as complete after this many seconds of silence.
SETTLE_S = 1.0
# If a history transfer lasts longer than SETTLE_ROUNDS * SETTLE_S, print the messages received so far.
SETTLE_ROUNDS = 10


class Backlog:
    """Decides when to print the chat history: at start-up, and after peers send us missed messages."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._late_messages = 0
        self._is_ending = False

    def on_late_message(self) -> None:
        """Wake the printing thread, because a missed message has arrived from a peer."""
        with self._changed:
            self._late_messages += 1
            self._changed.notify()

    @contextmanager
    def following(self, show: Callable[[], None]) -> Iterator[None]:
        """Call ``show`` now, and again after each transfer of missed messages from peers.

        The later calls run on a background thread. If the ``with`` block exits during a transfer, ``show`` is
        called one last time.
        """
        show()
        thread = threading.Thread(target=self._follow, args=(show,), name="backlog", daemon=True)
        thread.start()
        try:
            yield
        finally:
            with self._changed:
                self._is_ending = True
                self._changed.notify()
            thread.join()

    def _follow(self, show: Callable[[], None]) -> None:
        # These errors are safe to ignore here. The main thread hits and reports the same error on its next
        # request or print.
        with suppress(SidecarGone, BrokenPipeError):
            while self._wait_for_transfer():
                is_last = self._is_ending
                show()
                if is_last:
                    return

    def _wait_for_transfer(self) -> bool:
        """Wait until missed messages start to arrive from peers, then until they stop arriving.

        Return False if the program starts to exit before any arrive.
        """
        with self._changed:
            self._changed.wait_for(lambda: self._late_messages or self._is_ending)
            for _ in range(SETTLE_ROUNDS):
                count = self._late_messages
                self._changed.wait_for(lambda: self._is_ending, SETTLE_S)
                if self._late_messages == count:
                    break
            count, self._late_messages = self._late_messages, 0
            return count > 0


def read_history(host: Host, topic_id: str) -> list[Json]:
    """Return all stored messages of a topic, oldest first."""
    messages, before = [], None
    while True:
        page = host.call("topic.history", topic_id=topic_id, before=before, limit=PAGE_MESSAGES)
        messages += page["messages"]
        if (before := page["before"]) is None:
            return in_authors_order(messages)


def in_authors_order(messages: Iterable[Json]) -> list[Json]:
    """Sort by time, but keep each author's messages in sequence even if the author's clock was set back."""
    by_time = sorted(messages, key=lambda message: (message["author_time_ms"], message["author"]))
    sessions: dict[tuple[str, int], list[Json]] = defaultdict(list)
    for message in sorted(by_time, key=lambda message: -message["author_seq"]):
        sessions[message["author"], message["author_session"]].append(message)
    return [sessions[message["author"], message["author_session"]].pop() for message in by_time]
