"""The signals that a room sends. What cannot leave soon is replaced or dropped, so that nothing piles up."""

from __future__ import annotations

import time
from base64 import b64encode
from typing import Any, Protocol
from weakref import WeakValueDictionary

from kukuri_client.errors import RpcError, SidecarExit
from kukuri_client.rooms.checks import Checks
from kukuri_client.rooms.steps import CallNow, Steps, Turn
from kukuri_client.rooms.values import Signalled, encode

STALE_S = 0.2  # A signal without a key is dropped when it has waited this long, as in the sidecar.
NOBODY = Signalled(0, 0)


class Room(Protocol):
    """What sending needs of a room."""

    id: str
    is_lost: bool
    is_leaving: bool
    checks: Checks

    def require_joined(self) -> None:
        """Raise once the room is over."""

    def call(self, method: str, **params: Any) -> Steps[Any]:
        """Call a method for its topic."""


class SignalsOut:
    """Makes one call at a time for each key."""

    def __init__(self, room: Room) -> None:
        self._room = room
        self._turns: WeakValueDictionary[str | None, Turn] = WeakValueDictionary()
        self._newest: dict[str, bytes] = {}
        self._last = NOBODY

    def send(self, data: object, key: str | None) -> Steps[Signalled]:
        """Send a signal, or a newer one with its key."""
        if key is not None and not (isinstance(key, str) and key):
            raise TypeError('the key of a signal is text that is not empty, such as "cursor"')
        payload = self._room.checks.require_signal(encode(data, "a signal"), key)
        if key is None:
            work = self._send_frame(payload, time.monotonic())
        else:
            self._newest[key], work = payload, self._send_newest(key)
        return (yield from self._turns.setdefault(key, Turn()).take(work))

    def stopped(self) -> None:
        """Drop what was meant for a process that has died."""
        self._newest.clear()
        self._last = NOBODY

    def _send_frame(self, payload: bytes, at: float) -> Steps[Signalled]:
        if time.monotonic() - at > STALE_S:
            return Signalled(self._last.listeners, 0)
        return (yield from self._call(None, payload))

    def _send_newest(self, key: str) -> Steps[Signalled]:
        if key not in self._newest:  # An earlier caller has taken it along.
            return self._last
        return (yield from self._call(key, self._newest.pop(key)))

    def _call(self, key: str | None, payload: bytes) -> Steps[Signalled]:
        room, params = self._room, {"key": key, "payload_b64": b64encode(payload).decode()}
        room.require_joined()
        if room.is_lost or room.is_leaving:
            return NOBODY
        try:
            told = yield CallNow("topic.signal", {"topic_id": room.id, **params})
        except (SidecarExit, TimeoutError):
            told = None
        except RpcError as error:
            if error.kind != "unknown_topic":
                raise
            told = yield from room.call("topic.signal", **params)  # That ends a pause of the topic.
        self._last = Signalled(told["listeners"], told["reached"]) if told else NOBODY
        return self._last
