"""Tracks the delivery of the messages that ``chat`` sends, and explains failures to the user."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable

from kukuri_sidecar.terminal.host import Json

# On exit, wait this long for our messages to be delivered. By default, queued messages expire after 30 s.
DELIVERY_S = 30.0
NOBODY = (
    f"nobody else came within {DELIVERY_S:.0f} s; compare the topic id with your friend's, "
    "add --peer, or run `kukuri-sidecar doctor`"
)
# Key: the delivery state in a ``topic.published`` event. Value: the explanation for the user.
CAUSES = {
    "expired": f"nobody confirmed receipt within {DELIVERY_S:.0f} s",
    "refused": "the other members reject it, perhaps for your clock; run `kukuri-sidecar doctor`",
    "stored": f"nobody confirmed receipt within {DELIVERY_S:.0f} s, though the history still has it",
    "failed": "the chat ended before anybody confirmed receipt",
}
MAX_EARLY = 4_096  # Results that wait for their call. Those of earlier chats never get one.


class ChatOutbox:
    """Tracks the delivery of chat messages. On a failure, it calls ``warn`` and sets ``has_loss``."""

    def __init__(self, warn: Callable[[str], None], *, has_history: bool = False) -> None:
        self.has_history = has_history
        self._has_failed = False
        self._stored: set[str] = set()  # Reported as undelivered, but they can still arrive.
        self._warn = warn
        self._changed = threading.Condition()
        self._sent: set[str] = set()
        # Delivery results by message id. We buffer them because a result can arrive before the publish call
        # has returned the message's id.
        self._states: dict[str, str] = {}
        self._has_met = False
        self._is_ending = False

    @property
    def has_loss(self) -> bool:
        """Whether a line has not been delivered so far."""
        return self._has_failed or bool(self._stored)

    def on_event(self, event: Json) -> None:
        """Track sidecar events that report a new gossip neighbour or a message's delivery result."""
        with self._changed:
            if event["type"] == "topic.neighbor_up":
                self._has_met = True
            elif event["type"] == "topic.published" and event["message_id"] in self._stored:
                self._stored.remove(event["message_id"])
                if event["state"] != "acked":
                    self._has_failed = True
                    self._warn("1 line was not delivered: the history has dropped it")
                elif not self._stored:
                    self._warn("the lines that waited in the history are delivered now")
            elif event["type"] == "topic.published":
                if len(self._states) >= len(self._sent) + MAX_EARLY:
                    del self._states[next(one for one in self._states if one not in self._sent)]
                self._states[event["message_id"]] = event["state"]
                self._changed.notify_all()
                self._settle(event["message_id"])

    def on_sent(self, message_id: str) -> None:
        """Start tracking the delivery of a message that we have just published."""
        with self._changed:
            self._sent.add(message_id)
            self._settle(message_id)

    def on_refused(self, error: Exception) -> None:
        """Warn the user that an input line could not be sent, and record the failure."""
        self._has_failed = True
        self._warn(f"not sent: {error}")

    def warn_if_alone(self) -> None:
        """Print troubleshooting advice if we have not had a gossip neighbour yet."""
        if not self._has_met:
            self._warn(NOBODY)

    def wait(self, timeout_s: float = DELIVERY_S) -> None:
        """Wait until every sent message has a delivery result. On timeout, stop waiting for the rest."""
        with self._changed:
            self._is_ending = True
            self._changed.wait_for(lambda: self._states.keys() >= self._sent, timeout_s)
            self._states = (
                dict.fromkeys(self._sent, "stored" if self.has_history else "expired") | self._states
            )

    def close(self) -> None:
        """Group the undelivered messages by cause of failure, and print one warning per group."""
        with self._changed:
            self._is_ending = True
            counts = Counter(self._states.get(message_id, "failed") for message_id in self._sent)
            for state, count in sorted(counts.items()):
                self._report(state, count)

    def _settle(self, message_id: str) -> None:
        if not self._is_ending and message_id in self._sent and message_id in self._states:
            self._sent.remove(message_id)
            if self._states[message_id] == "stored":
                self._stored.add(message_id)
            self._report(self._states.pop(message_id), 1)

    def _report(self, state: str, count: int) -> None:
        if state != "acked":
            self._has_failed |= state != "stored" or self._is_ending
            cause = NOBODY if state == "expired" and not self._has_met else CAUSES[state]
            if state == "stored" and not self._has_met:
                cause = f"{NOBODY}; the history still has it"
            self._warn(f"{'1 line was' if count == 1 else f'{count} lines were'} not delivered: {cause}")
