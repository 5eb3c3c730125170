"""The sends of a room that wait for a neighbour, because no history has their messages."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from kukuri_client.errors import RpcError
from kukuri_client.rooms.steps import Bell, Steps, Until
from kukuri_client.session import Json

VERDICT_S = 35.0  # The sidecar waits 30 s for a neighbour's verdict. Later, its event must have been lost.
_ADVICE = "send it again when a member is online, or join with `history`"
_WHY = {
    "expired": f"no member has taken the message in time: {_ADVICE}",
    "refused": "the members have refused the message: see `room.diagnose()`",
    "failed": f"the room was left or paused before a member took the message: {_ADVICE}",
    "ended": f"the room was closed or left before a member confirmed the message: {_ADVICE}",
    "stopped": f"the sidecar ended before a member confirmed the message: {_ADVICE}",
    "unknown": f"no member is known to have taken the message: {_ADVICE}",
}


class Untaken:
    """Matches ``topic.published`` events with the sends that wait for them."""

    def __init__(self) -> None:
        self._waiting: list[Json] = []  # the results of their publishes, each of which gains an "outcome"
        self._early: dict[str, str] | None = None  # those that come while a publish awaits its answer
        self._is_over = False
        self._bell = Bell()

    @contextmanager
    def publishing(self) -> Iterator[None]:
        """Keep the events that overtake their answers. Only one such block may run at a time."""
        self._early = {}
        try:
            yield
        finally:
            self._early = None

    def add(self, sent: Json) -> None:
        """Within ``publishing``, take the result of a ``topic.publish``."""
        if "expires_in_ms" in sent:
            sent["outcome"] = (self._early or {}).get(sent["message_id"])
            if not sent["outcome"]:
                self._waiting.append(sent)

    def wait(self, sent: Json) -> Steps[None]:
        """Wait until a neighbour has taken the message. Raises RpcError."""
        try:
            outcome = yield Until(
                lambda: sent["outcome"] or (self._is_over and "ended"),
                sent["expires_in_ms"] / 1000 + VERDICT_S,
                self._bell,
            )
        finally:
            self._waiting = [one for one in self._waiting if one is not sent]
        if outcome != "acked":
            details = {"state": "isolated", "next_attempt_at_ms": None}
            data = {"kind": "no_neighbors", "retryable": True, "details": details}
            raise RpcError(
                "topic.publish", {"code": 1303, "message": _WHY[outcome or "unknown"], "data": data}
            )

    def hear(self, message_id: str, state: str) -> None:
        """Take what ``topic.published`` says."""
        for sent in self._waiting:
            if sent["message_id"] == message_id:
                sent["outcome"] = state
                self._bell.ring()
        # The sender may have been cancelled before it began to wait.
        self._waiting = [sent for sent in self._waiting if not sent["outcome"]]
        if self._early is not None:
            self._early[message_id] = state

    def stopped(self) -> None:
        """Fail the sends that wait, as their messages have gone with the process."""
        for sent in self._waiting:
            sent["outcome"] = sent["outcome"] or "stopped"
        self._bell.ring()

    def end(self) -> None:
        """Fail the sends that wait, and those whose answer is still on its way."""
        self._is_over = True
        self._bell.ring()
