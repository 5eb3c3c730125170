"""A person's devices, settings and name (docs/reference/accounts.md). No secret is kept here."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any, Literal, Protocol

from kukuri_client.errors import RpcError, SidecarExit
from kukuri_client.rooms.checks import Checks
from kukuri_client.rooms.lasting_names import LastingNames, checked_name, name_entry, name_in
from kukuri_client.rooms.notes import Note, notes_of
from kukuri_client.rooms.room import Listener
from kukuri_client.rooms.state import NAME_KEY, SharedMap
from kukuri_client.rooms.state import Node as MapNode
from kukuri_client.rooms.steps import Call, Steps, Turn
from kukuri_client.session import Json

NO_SETTINGS = (
    "settings and the name need an account: "
    "call account.create or account.join, and wait until its standing is active"
)


@dataclass(frozen=True)
class AccountDevice:
    """A device of the account. One that is ``held`` gets no groups until it is released."""

    id: str
    standing: Literal["active", "held", "left", "removed"]
    own: bool
    name: str | None = None
    linked_ms: int | None = None


@dataclass(frozen=True)
class AccountRoom:
    """A group, and whether this device is in it. ``recoverable``: the secret brings its key back."""

    id: str
    name: str | None
    person: str | None
    status: Literal["in", "waiting", "offered", "local"]
    left_by: list[str]
    recoverable: bool
    note: str | None
    notes: list[Note] = field(default_factory=list, compare=False)


@dataclass(frozen=True)
class AccountInfo:
    """``standing`` is None without an account. ``note`` explains an obstacle, in English."""

    standing: str | None
    unlocked: bool
    name: str | None
    note: str | None
    devices: list[AccountDevice]
    keepers: list[str]
    rooms: list[AccountRoom]
    notes: list[Note] = field(default_factory=list, compare=False)


@dataclass(frozen=True)
class DeviceRemoval:
    """Groups whose key the device stored, groups that have yet to hear, and devices outside the account."""

    exposed: list[str]
    pending: list[str]
    unknown: list[str]
    incomplete: list[str]
    """Groups of which the device may hold more than this one."""
    note: str | None = None
    """Warnings in English, each with the groups that it concerns."""
    notes: list[Note] = field(default_factory=list, compare=False)


@dataclass(frozen=True)
class UnreadableFile:
    """A file that the other device can no longer read. Show its ``name``, but never use it as a path.

    ``rest`` is a folder with the other files of its folder. Pass it to ``room.fetch``.
    """

    room_id: str
    ticket: str
    name: str | None
    rest: Json | None


@dataclass(frozen=True)
class DeviceFetch:
    """Groups that were fetched whole, those that were not, and why."""

    fetched: list[str]
    incomplete: list[str]
    note: str | None
    unreadable: list[UnreadableFile] = field(default_factory=list)  # of groups that lack nothing else
    notes: list[Note] = field(default_factory=list, compare=False)


@dataclass(frozen=True)
class DeviceMove:
    """Groups that the new device has whole, rooms that stay on this one, and what the user should know."""

    moved: list[str]
    incomplete: list[str]
    note: str | None
    notes: list[Note] = field(default_factory=list, compare=False)


@dataclass(frozen=True)
class FetchProgress:
    """How far ``account.fetch`` has got. ``files`` grows as groups are read."""

    rooms_done: int
    rooms: int
    files_done: int
    files: int


class Node(MapNode, Protocol):
    """What the account needs of the node."""

    def tell(self, listener: Listener, value: object) -> None:
        """Call a listener soon."""

    def names(self) -> list[LastingNames]:
        """Return those of the open rooms."""

    def leave_groups(self, leave: Call) -> Steps[Json]:
        """Make a call that leaves groups, and end their rooms."""


class AccountState:
    """Follows the account once somebody wants to know. To its settings, it stands in for a room."""

    access = "private"
    is_leaving = False
    is_lost = True  # Each write then goes through `call`, which finds the store.
    why_over: str | None = None

    def __init__(self, node: Node) -> None:
        self.id = ""  # the topic id of the settings
        self.is_stale = False
        self.checks = Checks(self.emit)
        self.shared = SharedMap(node, self, sys.maxsize, lambda: None)
        self._node = node
        self._info: AccountInfo | None = None
        self._is_wanted = False
        self._fetches: list[tuple[str, Listener | None]] = []
        self._listeners: dict[Listener, AccountInfo | None] = {}  # each with what it was last told
        self._reading = Turn()  # One read at a time, so that an older answer cannot replace a newer one.

    def on(self, listener: Listener) -> Callable[[], None]:
        """Add a listener, and return a function that removes it."""
        self._listeners[listener] = None
        self.is_stale = True

        def remove() -> None:
            self._listeners = {one: last for one, last in self._listeners.copy().items() if one != listener}

        return remove

    def changed(self) -> None:
        """Note that the account may have changed."""
        self.is_stale |= self._is_wanted

    def hear(self, event: Json, run: int) -> None:
        """Take an event ``state.*`` of the settings."""
        self.shared.hear(event, run)
        entries = event.get("entries")
        # Without entries, any key may have changed.
        if entries == [] or any(one["key"] == NAME_KEY for one in entries or ()):
            self.changed()

    def read(self) -> Steps[AccountInfo]:
        """Ask the sidecar."""
        self._is_wanted, self.is_stale = True, False
        return (yield from self._reading.take(self._read()))

    def name(self) -> Steps[str | None]:
        """Return the person's name."""
        return (self._info or (yield from self.read())).name

    def set_name(self, typed: str | None) -> Steps[None]:
        """Store the name, and copy it into the open groups."""
        name, before = checked_name(typed), (yield from self.read()).name
        yield from self.shared.write(entries=[name_entry(NAME_KEY, name)])
        for names in self._node.names():
            yield from names.replace(before, name)
        yield from self.read()

    def fetch(self, device_id: str, on_progress: Listener | None) -> Steps[DeviceFetch]:
        """Fetch what another device holds."""
        self._fetches.append((device_id, on_progress))
        try:
            told = yield Call("account.fetch", {"endpoint_id": device_id})
        finally:
            self._fetches.remove((device_id, on_progress))
        unreadable = [
            UnreadableFile(one["topic_id"], one["ticket"], one["name"], one["rest"])
            for one in told["unreadable"]
        ]
        return DeviceFetch(told["fetched"], told["incomplete"], told["note"], unreadable, notes_of(told))

    def finish_move(self, device_id: str, without: Sequence[str], remove_files: bool) -> Steps[DeviceMove]:
        """Leave the groups that another device holds whole, and the account."""
        params = {"endpoint_id": device_id, "without": without, "remove_blobs": remove_files}
        yield from self.shared.writing.pass_by()
        told = yield from self._node.leave_groups(Call("account.finish_move", params))
        with suppress(RpcError, RuntimeError, SidecarExit, TimeoutError):  # The result must not be lost.
            yield from self.read()
        return move_of(told)

    def fetching(self, event: Json) -> None:
        """Take an event ``account.fetching``."""
        progress = FetchProgress(event["rooms_done"], event["rooms"], event["files_done"], event["files"])
        for device_id, listener in self._fetches.copy():
            if listener and device_id == event["endpoint_id"]:
                self._node.tell(listener, progress)

    def change(self, verb: str, **params: object) -> Steps[Any]:
        """Call a method of the account."""
        result = yield Call(f"account.{verb}", params)
        with suppress(RpcError, RuntimeError, SidecarExit, TimeoutError):  # The result must not be lost.
            yield from self.read()
        return result

    def preview(self, verb: str, **params: object) -> Steps[Any]:
        """Return the result of a dry run."""
        return (yield Call(f"account.{verb}", {**params, "dry_run": True}))

    def call(self, method: str, **params: Any) -> Steps[Any]:
        """Call a method for the settings."""
        if not self.id:
            yield from self.read()
        if not self.id:
            raise RuntimeError(NO_SETTINGS)
        return (yield Call(method, {"topic_id": self.id, **params}))

    def emit(self, name: str, value: object) -> bool:
        """Tell nobody, as settings are followed with ``watch``."""
        return False

    def _read(self) -> Steps[AccountInfo]:
        told, name = (yield Call("account.get", {})), None
        if self.id and told["store"] != self.id:
            self.shared.reload()
        self.id = told["store"] or ""  # From now on its events count, as one may overtake the name's answer.
        if told["store"]:
            name = name_in(
                (yield Call("state.get", {"topic_id": told["store"], "key": NAME_KEY, "partial": True}))
            )
        before = self._info.name if self._info else None
        self._info = _info_of(told, name, self._node.id)
        for names in self._node.names() if name and name != before else ():
            names.may_adopt(before)
        listeners = self._listeners
        for listener, last in listeners.items():
            if last != self._info:
                listeners[listener] = self._info
                self._node.tell(listener, self._info)
        return self._info


def move_of(told: Json) -> DeviceMove:
    """Read a result of ``account.finish_move``."""
    return DeviceMove(told["moved"], told["incomplete"], told["note"], notes_of(told))


def removal_of(told: Json) -> DeviceRemoval:
    """Read a result of ``account.remove``."""
    return DeviceRemoval(
        told["exposed"],
        told["pending"],
        told["unknown"],
        told["incomplete"],
        told["note"],
        notes_of(told),
    )


def _info_of(told: Json, name: str | None, own_id: str) -> AccountInfo:
    devices = [
        AccountDevice(
            one["endpoint_id"],
            one["standing"],
            one["endpoint_id"] == own_id,
            one["name"],
            one["linked_ms"],
        )
        for one in told["devices"]
    ]
    fields = ("topic_id", "name", "person", "status", "left_by", "recoverable", "note")
    rooms = [replace(AccountRoom(*map(one.get, fields)), notes=notes_of(one)) for one in told["rooms"]]
    return AccountInfo(
        told["standing"],
        told["unlocked"],
        name,
        told["note"],
        devices,
        told["keepers"],
        rooms,
        notes_of(told),
    )
