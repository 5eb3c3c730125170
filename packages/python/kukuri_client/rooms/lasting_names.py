"""The names of a group and of its people, which are kept in its state (docs/guides/names.md)."""

from __future__ import annotations

import re
import unicodedata
from base64 import b64decode, b64encode
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Protocol

from kukuri_client.errors import RpcError, SidecarExit
from kukuri_client.rooms.group import Group, Person
from kukuri_client.rooms.state import NAME_KEY, SharedMap
from kukuri_client.rooms.steps import Call, Steps, Turn
from kukuri_client.rooms.values import decode, encode
from kukuri_client.session import TIMEOUT_S, Json

MAX_NAME_BYTES = 256  # as for the name of a topic
_ANY = object()  # It differs from every name.


class Room(Protocol):
    """What the names need of their room."""

    id: str
    name: str | None
    group: Group
    shared: SharedMap

    def emit(self, name: str, value: object) -> bool:
        """Tell the listeners of an event, and return whether there are any."""


class LastingNames:
    """Follows the names of one room, once ``is_on``."""

    def __init__(self, room: Room, adopting: list[LastingNames]) -> None:
        self.is_on = False
        self._adopting = adopting  # those whose `adopt` the node is to run
        self._is_chosen = False  # The app has set the name in this group, so the account's does not fill in.
        self._outdated: set[str] = set()  # the account's earlier names, which this group may still have
        self._room, self._first_name = room, room.name
        self._names: dict[str, str | None] = {}  # by key
        self._fresh: set[str] = set()  # the keys that have not changed since they were read
        self._reading = Turn()  # One read at a time, so that an older answer cannot replace a newer one.

    @property
    def people(self) -> list[Person]:
        """The group's people with their names."""
        view = self._room.group.view
        return [
            one if one.person in view.hidden else replace(one, name=self._names.get(_key_of(one.person)))
            for one in view.people
        ]

    def name_of(self, person: str, with_hidden: bool) -> Steps[str | None]:
        """Read one person's name."""
        person = person.strip().strip("\"'`").lower() if isinstance(person, str) else ""
        if not re.fullmatch("[0-9a-f]{64}", person):
            raise ValueError("name_of takes the id of a person, or outside a group that of a member")
        name = name_in(
            (yield from self._room.shared.read(_key_of(person), partial=True, with_hidden=with_hidden))
        )
        return None if not with_hidden and person in self._room.group.view.hidden else name

    def set_name(self, name: str | None) -> Steps[None]:
        """Store the name of this node's person, whose id is known only once it is let in."""
        self._is_chosen = True
        yield from self._write(self._own_key, name)

    def replace(self, before: str | None, name: str | None) -> Steps[None]:
        """Write the account's new name, unless the person has a different one here, or may not write."""
        view = self._room.group.view
        if any(one.person == view.person and one.read_only for one in view.people):
            return
        if not self._is_active() or (present := (yield from self._own_name())) == name:
            return
        if (yield from self._is_current()) if present is None else present == before:
            yield from self._write(self._own_key, name)

    def may_adopt(self, before: str | None = None) -> None:
        """Note that the account's name, which was ``before``, may be missing here."""
        self.cancel_adoption()
        if self._is_active():
            self._adopting.append(self)
            if before:
                self._outdated.add(before)

    def cancel_adoption(self) -> None:
        """Undo ``may_adopt``."""
        if self in self._adopting:
            self._adopting.remove(self)

    def adopt(self, account_name: Callable[[], Steps[str | None]]) -> Steps[None]:
        """Take the account's name if the person has none here, or an outdated one."""
        self.cancel_adoption()
        name, outdated = (yield from account_name()), set(self._outdated)

        def is_due(present: str | None) -> bool:
            return present != name and (not self._is_chosen if present is None else present in outdated)

        if name and is_due(self._names.get(self._own_key())):
            if not (yield from self._is_current()):
                return
            if is_due((yield from self._own_name())) and self._is_active():
                yield from self._write(self._own_key, name)
        self._outdated -= outdated

    def rename(self, name: str | None) -> Steps[None]:
        """Store the name of the group."""
        if self._room.group.view.standing is None:
            raise RuntimeError("only a group can be renamed, as other rooms are found by their name")
        yield from self._write(lambda: NAME_KEY, name)

    def reload(self) -> Steps[None]:
        """Read all names again, after events were lost."""
        yield from self.refresh(dict.fromkeys(self._fresh, _ANY))

    def refresh(self, written: Mapping[str, object] | None = None) -> Steps[None]:
        """Read the names of newcomers, and the ``written`` keys that are known with another name."""
        if self.is_on and self._room.group.view.standing:
            yield from self._reading.take(self._read(written or {}))
            self.may_adopt()

    def _is_active(self) -> bool:
        return self.is_on and self._room.group.view.standing == "active"

    def _is_current(self) -> Steps[bool]:
        """Until it has caught up, a device may not know of a name that another has chosen for this group."""
        if (yield from self._room.shared.read(self._own_key(), partial=True)).get("partial"):
            return False
        if sum(len(one.devices) for one in self._room.group.view.people) == 1:
            return True
        told = yield Call("topic.sync", {"topic_id": self._room.id, "timeout_ms": 0})
        return bool(told["state"] == "synced")

    def _own_key(self) -> str:
        return self._room.shared.mine + NAME_KEY

    def _own_name(self) -> Steps[str | None]:
        return name_in((yield from self._room.shared.read(self._own_key(), partial=True)))

    def _read(self, written: Mapping[str, object]) -> Steps[None]:
        self._fresh.difference_update(key for key, name in written.items() if name != self._names.get(key))
        if written and self._fresh.issuperset(written):  # So a write and its event cost one read.
            return
        room, before = self._room, self.people
        # A read fails when the room or the process has ended, and the next join reads again.
        with suppress(RpcError, RuntimeError, SidecarExit, TimeoutError):
            for key in [NAME_KEY, *(_key_of(one.person) for one in before)]:
                if key not in self._fresh:
                    told = yield Call("state.get", {"topic_id": room.id, "key": key, "partial": True})
                    self._names[key] = name_in(told)
                    self._fresh.add(key)
        if (name := self._names.get(NAME_KEY) or self._first_name) != room.name:
            room.name = name
            room.emit("name", name)
        if self.people != before:
            room.emit("people", self.people)

    def _write(self, key: Callable[[], str], typed: str | None) -> Steps[None]:
        if not self.is_on:
            raise RuntimeError("this room keeps no names: pass names=True to create, join and remembered")
        name = checked_name(typed)
        if self._room.group.view.standing != "active":
            yield from self._room.group.admitted(TIMEOUT_S)
        yield from self._room.shared.write(entries=[name_entry(key(), name)])
        yield from self.refresh({key(): name})


def checked_name(typed: str | None) -> str | None:
    """Return a name as it is stored."""
    name = unicodedata.normalize("NFC", typed.strip()) if isinstance(typed, str) else typed
    if name is not None and not _is_name(name):
        raise ValueError(f"a name is text of 1 to {MAX_NAME_BYTES} bytes, or None to remove it")
    return name


def name_entry(key: str, name: str | None) -> Json:
    """Return an entry for ``state.set``."""
    return {"key": key, "value_b64": None if name is None else b64encode(encode(name)).decode()}


def _key_of(person: str) -> str:
    return f"~{person}/{NAME_KEY}"


def _is_name(name: object) -> bool:
    try:
        return isinstance(name, str) and 0 < len(name.encode()) <= MAX_NAME_BYTES
    except UnicodeEncodeError:
        return False


def name_in(told: Json) -> str | None:
    """Any member can write anything under these keys."""
    name = None if told["value_b64"] is None else decode(b64decode(told["value_b64"]))
    return name if _is_name(name) else None
