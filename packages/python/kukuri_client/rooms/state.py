"""A room's shared state: a map that all members write."""

from __future__ import annotations

import logging
import re
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Protocol
from weakref import WeakSet

from kukuri_client.errors import RpcError
from kukuri_client.rooms.checks import Checks
from kukuri_client.rooms.steps import Steps
from kukuri_client.rooms.values import Entry, decode, encode
from kukuri_client.rooms.watch import Watcher
from kukuri_client.rooms.writes import Writes
from kukuri_client.session import Json

PAGE_ENTRIES = 1000  # as many as `state.list` gives
NAME_KEY = ".kukuri/name"
NAME_KEYS = re.compile(r"(~[0-9a-f]{64}/)?\.kukuri/name")  # The application does not see these.
FULL = 'this member cannot hold all of a room\'s shared state: join with a larger state={"max_bytes": …}'

LOG = logging.getLogger("kukuri")


class Node(Protocol):
    """What the map needs of the node."""

    id: str

    def current_run(self) -> Steps[int]:
        """Wait for a process, and return what tells it from the others."""


class Room(Protocol):
    """What the map needs of its room."""

    id: str
    is_leaving: bool
    is_lost: bool
    why_over: str | None
    access: str
    checks: Checks

    def call(self, method: str, **params: Any) -> Steps[Any]:
        """Call a method for this topic."""

    def emit(self, name: str, value: object) -> bool:
        """Tell the listeners of an event, and return whether there are any."""


class SharedMap:
    """What both clients' ``State`` objects share."""

    def __init__(
        self, node: Node, room: Room, max_payload_bytes: int, person: Callable[[], str | None]
    ) -> None:
        self._person = person
        self.is_full = False
        self.writing = Writes(node, room)
        self._node, self._room, self._max_payload_bytes = node, room, max_payload_bytes
        self._watchers: WeakSet[Watcher] = WeakSet()
        self._has_ended = False
        self._error: Exception | None = None

    @property
    def mine(self) -> str:
        """The prefix of the keys that only this member can write."""
        return f"~{self._person() or self._node.id}/"

    def set(self, key: str, value: object) -> Steps[None]:
        """Write one key."""
        with self._undoing_edits():
            yield from self.write(**self._encoded(key, value))

    def write(self, **params: object) -> Steps[None]:
        """Call ``state.set``."""
        written = yield from self._call("state.set", **params)
        if "note" in written:
            LOG.warning("%s", written["note"])

    def set_many(
        self, values: Mapping[str, object] | Iterable[tuple[str, object]], delete: Iterable[str]
    ) -> Steps[None]:
        """Delete and write keys in one call."""
        if isinstance(delete, str):
            raise TypeError("`delete` must be a list of keys")
        entries: list[Json] = [{"key": _checked(key), "value_b64": None} for key in delete]
        with self._undoing_edits():
            entries += [self._encoded(key, one) for key, one in dict(values).items()]
            if entries:
                yield from self.write(entries=entries)

    def delete(self, key: str) -> Steps[None]:
        """Delete one key."""
        yield from self._call("state.delete", key=_checked(key))

    def entry(self, key: str, partial: bool) -> Steps[Entry[Any] | None]:
        """Read one key."""
        entry = self._entry((yield from self.read(key, partial=partial)))
        return None if entry.deleted or NAME_KEYS.fullmatch(key) else self._room.checks.require_stored(entry)

    def read(self, key: str, *, partial: bool, with_hidden: bool = False) -> Steps[Any]:
        """Call ``state.get``."""
        yield from self.writing.pass_by()
        more = {"with_hidden": True} if with_hidden else {}
        return (yield from self._call("state.get", key=_checked(key), partial=partial, **more))

    def entries(
        self, prefix: str, limit: int | None, after: str | None, reverse: bool, partial: bool
    ) -> Steps[list[Entry[Any]]]:
        """Read keys in order, page by page."""
        if limit is not None and limit < 1:
            raise ValueError("limit must be a number of entries, at least 1")
        found: list[Entry[Any]] = []
        while True:
            count = PAGE_ENTRIES if limit is None else min(PAGE_ENTRIES, limit - len(found))
            page = yield from self._page(
                prefix=_checked(prefix), after=after, reverse=reverse, limit=count, partial=partial
            )
            partial = True  # The first page has done the waiting.
            found += page["entries"]
            if (after := page["next"]) is None or len(found) == limit:
                return found

    def watch(self, prefix: str) -> Watcher:
        """Begin a loop. It ends by itself when nobody holds it."""
        watcher = Watcher(
            _checked(prefix),
            self._node.current_run,
            lambda after: self._page(prefix=prefix, after=after, partial=True),
        )
        self._watchers.add(watcher)
        if self._has_ended:
            watcher.end(self._error)
        return watcher

    def hear(self, event: Json, run: int) -> None:
        """Take an event ``state.*`` of the process ``run``."""
        if event["type"] == "state.synced":
            self._set_full(event["full"])
            return
        entries = self._entries(event["entries"])
        for watcher in self._watchers:
            watcher.hear(run, event["version"], entries)
        if entries:
            self._room.emit("state", entries)

    def reload(self) -> None:
        """Make up for events that were lost."""
        for watcher in self._watchers:
            watcher.reload()

    def end(self, error: Exception | None) -> None:
        """End the loops."""
        self._has_ended, self._error = True, error
        for watcher in self._watchers:
            watcher.end(error)

    def _page(self, **params: Any) -> Steps[Json]:
        yield from self.writing.pass_by()
        page = yield from self._call("state.list", **params)
        self._set_full(page["full"])
        return {**page, "entries": [one for one in self._entries(page["entries"]) if not one.deleted]}

    def _call(self, method: str, **params: Any) -> Steps[Any]:
        call = self.writing.call if method in ("state.set", "state.delete") else self._room.call
        try:
            return (yield from call(method, **params))
        except RpcError as error:
            if error.kind == "mode_mismatch" and self._room.access != "keeper":
                error.args = (f"{error}; join the room with state=True",)
            elif error.kind == "message_too_large" and "key" in params:
                # An unreadable request gets the limit of all topics.
                error.details["limit"] = min(error.details["limit"], self._max_payload_bytes)
            raise

    def _set_full(self, is_full: bool) -> None:
        if is_full != self.is_full:
            self.is_full = is_full
            if not self._room.emit("full", is_full) and is_full:
                LOG.warning("%s", FULL)

    @contextmanager
    def _undoing_edits(self) -> Iterator[None]:
        try:
            yield
        except BaseException:
            for watcher in self._watchers:
                watcher.undo_edits()
            raise

    def _encoded(self, key: str, value: object) -> Json:
        payload = self._room.checks.require(encode(value, f"the value of {key!r}"), _checked(key))
        return {"key": key, "value_b64": b64encode(payload).decode()}

    def _entries(self, told: Iterable[Json]) -> list[Entry[Any]]:
        shown = (one for one in told if not NAME_KEYS.fullmatch(one["key"]))
        return [self._room.checks.entry(self._entry(one)) for one in shown]

    def _entry(self, told: Json) -> Entry[Any]:
        is_deleted = told["value_b64"] is None
        value = None if is_deleted else decode(b64decode(told["value_b64"]))
        author, person = told["author"], told.get("person")
        return Entry(told["key"], value, author, told["time_ms"], author == self._node.id, is_deleted, person)


def _checked(key: str) -> str:
    if not isinstance(key, str):
        raise TypeError(f"a key or prefix must be text, not {type(key).__name__}")
    key.encode()  # The sidecar cannot read a request with a lone surrogate, which fails other open calls too.
    return key
