"""The signals that rooms receive. They have a subscription and a caller of listeners of their own.

So they and the rooms' other events never wait for each other.
"""

from __future__ import annotations

import logging
from base64 import b64decode
from collections.abc import Callable, Hashable
from typing import Any, Protocol, TypeVar

from kukuri_client.errors import RpcError, SidecarExit, SidecarTooOld
from kukuri_client.feed import Feed
from kukuri_client.rooms.checks import Checks
from kukuri_client.rooms.requests import Requests
from kukuri_client.rooms.steps import Bell, NextEvent, Start, Steps, Subscribe, Tell, Until
from kukuri_client.rooms.values import Signal, decode
from kukuri_client.session import Json

# The sidecar has the same bounds.
MAX_FRAMES = 64
MAX_KEYS = 64
MAX_SENDERS = 256
MAX_WAITING = 4096  # Ours: for all listeners of a node.
SAME_TIME_MS = 1000  # The time on the way differs between a value and its repeat.

LOG = logging.getLogger("kukuri")

Listener = Callable[[Any], object]
K = TypeVar("K")
V = TypeVar("V")


class Events(Protocol):
    """A subscription of either client."""

    _feed: Feed


class Room(Protocol):
    """What receiving needs of a room."""

    id: str
    why_over: str | None
    checks: Checks
    requests: Requests


class SignalsIn:
    """One room's listeners, and each member's standing values for those that come later."""

    def __init__(self, room: Room, feed: SignalFeed) -> None:
        self.room, self._feed = room, feed
        self.listeners: dict[object, Listener] = {}
        self.standing: dict[str, dict[str, Signal]] = {}
        self._present: set[str] = set()

    def on(self, listener: Listener) -> Callable[[], None]:
        """Add a listener, and return a function that removes it."""
        name = object()
        self.listeners[name] = listener
        for values in self.standing.values():
            for signal in values.values():
                self._feed.offer(self, name, signal)
        self.review()

        def remove() -> None:
            self.listeners.pop(name, None)
            self.review()

        return remove

    def review(self) -> None:
        """Have the sidecar listen exactly while the room has listeners."""
        self._feed.review(self)

    def listed(self, present: set[str]) -> None:
        """Forget the members who have gone. A signal may come before its sender's presence."""
        for member in self._present - present:
            self.standing.pop(member, None)
        self._present = present

    def hear(self, event: Json) -> None:
        """Take a `topic.signal`."""
        data, author = decode(b64decode(event["payload_b64"])), event["endpoint_id"]
        time = event["ts_ms"] - event["age_ms"]
        signal = Signal(data, event["key"], author, event.get("person"), event["number"], time)
        known = self.standing.get(author, {}).get(event["key"])
        if (known and _is_repeat(signal, known)) or not self.room.checks.passes_signal(signal):
            return
        if signal.key is not None:
            _renew(self.standing, author, self.standing.get(author, {}), MAX_SENDERS)
            _renew(self.standing[author], signal.key, signal, MAX_KEYS)
        for name in self.listeners:
            self._feed.offer(self, name, signal)


class SignalFeed:
    """A node's subscription to signals, which exists only while one of its rooms listens."""

    def __init__(self, call_listener: Callable[[Tell], Steps[None]]) -> None:
        self.due: dict[SignalsIn, None] = {}  # the rooms that `update` must look at
        self._call_listener = call_listener
        self._listening: dict[str, SignalsIn] = {}
        self._events: Events | None = None
        self._waiting: dict[Hashable, tuple[SignalsIn, object, Signal]] = {}
        self._is_telling = False
        self._bell = Bell()

    def review(self, one: SignalsIn) -> None:
        """Note that a room's wish may have changed."""
        if one.listeners or one in self._listening.values():
            self.due[one] = None

    def update(self) -> Steps[None]:
        """Let the first room that is due begin or cease to listen."""
        one = next(iter(self.due))
        del self.due[one]
        is_wanted = bool(one.listeners) and not one.room.why_over
        if is_wanted == (self._listening.get(one.room.id) is one):
            return
        try:
            yield from self._start(one) if is_wanted else self._stop(one)
        except (RpcError, RuntimeError, SidecarExit, SidecarTooOld, TimeoutError) as error:
            self._forget(one)  # After a restart, the room is reviewed again.
            if is_wanted and isinstance(error, RpcError):
                LOG.warning("the room gets no signals: %s", error)

    def offer(self, one: SignalsIn, name: object, signal: Signal) -> None:
        """Let a signal wait for a listener, in place of an older one."""
        slot = name, signal.author, signal.key or signal.number % MAX_FRAMES
        if signal.key and slot in self._waiting:  # It keeps its place, or a busy key would never be told.
            self._waiting[slot] = one, name, signal
        else:
            _renew(self._waiting, slot, (one, name, signal), MAX_WAITING)
        self._bell.ring()

    def _start(self, one: SignalsIn) -> Steps[None]:
        self._listening[one.room.id] = one
        if self._events is None:
            self._events = events = yield Subscribe({"types": ["topic.signal"]})
            yield Start(self._read(events), lambda: False)
        if not self._is_telling:
            self._is_telling = True
            yield Start(self._tell(), lambda: False)
        yield from one.room.requests.listen(True)

    def _stop(self, one: SignalsIn) -> Steps[None]:
        self._forget(one)
        yield from one.room.requests.listen(False)

    def _forget(self, one: SignalsIn) -> None:
        one.standing.clear()
        if self._listening.get(one.room.id) is one:
            del self._listening[one.room.id]
        if self._events and not self._listening:
            self._events._feed.close()
            self._events = None
            self._bell.ring()

    def _read(self, events: Events) -> Steps[None]:
        try:
            while event := (yield NextEvent(events)):
                if one := self._listening.get(event.get("topic_id", "")):
                    one.hear(event)
        except (RpcError, SidecarTooOld):
            pass  # No further process will be started, which also ends the rooms.
        finally:
            if self._events is events:
                self._events = None
                self._bell.ring()

    def _tell(self) -> Steps[None]:
        while (yield Until(lambda: self._waiting or not self._events, bell=self._bell)) and self._events:
            one, name, signal = self._waiting.pop(next(iter(self._waiting)))
            if name in one.listeners and not one.room.why_over:
                yield from self._call_listener(Tell(one.listeners[name], signal))
        self._waiting.clear()
        self._is_telling = False


def _is_repeat(signal: Signal, known: Signal) -> bool:
    """Values come again after each `topic.handle`. A sender's restart resets the number, so compare more."""
    is_same = signal.number == known.number and signal.data == known.data
    return is_same and signal.time - known.time < SAME_TIME_MS


def _renew(table: dict[K, V], key: K, value: V, most: int) -> None:
    """Set the newest entry of a table, which drops its oldest above ``most``."""
    table.pop(key, None)
    table[key] = value
    if len(table) > most:
        del table[next(iter(table))]
