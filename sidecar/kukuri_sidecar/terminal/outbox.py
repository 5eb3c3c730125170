"""Tracks whether the lines that ``chat`` sends are delivered, and explains why not."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable

from kukuri_sidecar.terminal.host import Json

DELIVERY_S = 30.0  # how long to wait for delivery before exiting; equals the default of queue_ttl_ms
NOBODY = (
    f"nobody else came within {DELIVERY_S:.0f} s; compare the topic id with your friend's, "
    "add --peer, or run `kukuri-sidecar doctor`"
)
# Key: a state of the event ``topic.published``. Value: the cause that we print.
CAUSES = {
    "expired": f"nobody confirmed receipt within {DELIVERY_S:.0f} s",
    "refused": "the other members' clocks differ from yours; run `kukuri-sidecar doctor`",
    "failed": "the chat ended before anybody confirmed receipt",
}


class ChatOutbox:
    """Calls ``warn`` with a sentence when lines are lost. ``has_loss`` is True from then on."""

    def __init__(self, warn: Callable[[str], None]) -> None:
        self.has_loss = False
        self._warn = warn
        self._changed = threading.Condition()
        self._sent: set[str] = set()
        self._states: dict[str, str] = {}
        self._has_met = False
        self._is_ending = False

    def on_event(self, event: Json) -> None:
        """Record a new neighbour or the outcome of a delivery."""
        with self._changed:
            if event["type"] == "topic.neighbor_up":
                self._has_met = True
            elif event["type"] == "topic.published":
                self._states[event["message_id"]] = event["state"]
                self._changed.notify_all()
                if not self._is_ending:
                    self._report(event["state"], 1)
                    self._sent.discard(event["message_id"])

    def on_sent(self, message_id: str) -> None:
        """Record a line that the sidecar has accepted."""
        with self._changed:
            self._sent.add(message_id)

    def on_refused(self, error: Exception) -> None:
        """Report input that could not be sent."""
        self.has_loss = True
        self._warn(f"not sent: {error}")

    def warn_if_alone(self) -> None:
        """Say what to try if no other member has appeared yet."""
        if not self._has_met:
            self._warn(NOBODY)

    def wait(self, timeout_s: float = DELIVERY_S) -> None:
        """Wait for the outcome of each sent line. Lines without one count as expired after the timeout."""
        with self._changed:
            self._is_ending = True
            self._changed.wait_for(lambda: self._states.keys() >= self._sent, timeout_s)
            self._states = dict.fromkeys(self._sent, "expired") | self._states

    def close(self) -> None:
        """Report the remaining undelivered lines, in one sentence per cause."""
        with self._changed:
            self._is_ending = True
            counts = Counter(self._states.get(message_id, "failed") for message_id in self._sent)
            for state, count in sorted(counts.items()):
                self._report(state, count)

    def _report(self, state: str, count: int) -> None:
        if state != "acked":
            self.has_loss = True
            cause = NOBODY if state == "expired" and not self._has_met else CAUSES[state]
            self._warn(f"{'1 line was' if count == 1 else f'{count} lines were'} not delivered: {cause}")
