"""A room's listeners and forwards. The rules are the sidecar's (docs/reference/streams.md)."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol, Union

from kukuri_client.errors import RpcError, SidecarExit
from kukuri_client.rooms.group import Person
from kukuri_client.rooms.requests import LOG
from kukuri_client.rooms.steps import Call, Start, Steps, Until
from kukuri_client.rooms.values import Member
from kukuri_client.session import Json

STREAM_TYPES = ("stream.*",)

Place = Union[int, str, "os.PathLike[str]"]


@dataclass(frozen=True)
class Caller:
    """The member whose stream a connection is."""

    id: str
    person: str | None
    """Whose device this is, in a group."""
    ended: bool = False
    """True if the connection has ended. ``id`` is then empty, as ports are reused."""


class End:
    """A listener or a forward, which is what ``Exposed`` and ``Forward`` have in common."""

    def __init__(self, method: str, params: Json) -> None:
        self._method, self._params = method, params
        self._key: tuple[int, int] | None = None  # the process and the number, as each process counts from 1
        self._is_closed = False

    @property
    def name(self) -> str:
        """The name of the service in the room."""
        return str(self._params["alpn"])

    @property
    def port(self) -> int | None:
        """The port on 127.0.0.1; None if it has a ``path``."""
        return self._params.get("port")

    @property
    def path(self) -> str | None:
        """The path of the Unix socket; None if it has a ``port``."""
        return self._params.get("path")

    @property
    def closed(self) -> bool:
        """Whether it has ended: by ``close``, with the room, or as it could not come back after a restart."""
        return self._is_closed


@dataclass(frozen=True)
class StreamFailure:
    """A connection was refused or cut, or ``stream`` is closed as it could not come back after a restart."""

    stream: End
    """What ``expose`` or ``forward`` has returned."""
    member: str | None
    reason: str
    """That of the event ``stream.failed``, or else the kind of an error, such as ``address_in_use``."""
    message: str


class Room(Protocol):
    """What streams need of their room."""

    id: str

    def require_joined(self) -> None:
        """Raise RuntimeError once the room is over."""

    def emit(self, name: str, value: object) -> bool:
        """Tell the listeners of an event, and return whether there are any."""


class Node(Protocol):
    """What streams need of their node."""

    @property
    def latest_run(self) -> int:
        """What tells the latest process from the others."""

    def in_turn(self, work: Steps[None]) -> Steps[None]:
        """Run ``work`` while no room is being joined."""


class Streams:
    """Changes run in the node's turn, so a ``stream.close`` that reaches a later process hits nothing."""

    def __init__(self, node: Node, room: Room, ready: Callable[[], Steps[None]]) -> None:
        self._node, self._room = node, room
        self._ready = ready  # waits until a process has the room
        self._ends: list[End] = []
        self._has_ended = False

    def add(self, end: End) -> Steps[None]:
        """Open an end. If the caller is cancelled, it is closed again, as nobody has its handle."""

        def work() -> Steps[None]:
            yield from self._ready()
            if not end.closed:
                yield from self._open(end)
                end._is_closed |= self._has_ended
                self._ends.append(end)

        self._room.require_joined()
        try:
            yield from self._beside(work())
        except (Exception, GeneratorExit):
            raise
        except BaseException:
            end._is_closed = True
            if not self._has_ended:
                yield Start(self._node.in_turn(self.free()), lambda: False)
            raise

    def close(self, end: End) -> Steps[None]:
        """End a listener or a forward, even if the caller is cancelled."""
        end._is_closed = True
        if not self._has_ended:
            yield from self._beside(self.free())

    def whose(self, end: End, source_port: int) -> Steps[Caller | None]:
        """Return the member behind a connection that the service has accepted."""
        if not isinstance(source_port, int):
            raise TypeError("whose takes the port from which a connection comes, such as client_address[1]")
        ended = Caller("", None, ended=True)
        try:
            listed = yield Call("stream.list", {})
        except (RuntimeError, RpcError, SidecarExit):
            if end.closed:
                return ended
            raise
        for one in listed["streams"]:
            for connection in one["connections"] if end._key == self._key_of(one) else ():
                if connection["source_port"] == source_port:
                    return Caller(connection["endpoint_id"], connection["person"])
        return ended if source_port in listed["ended_ports"] else None

    def restore(self) -> Steps[None]:
        """Open again what the sidecar has lost, by a restart or by a ``topic.leave`` past the room."""
        listed = (yield Call("stream.list", {}))["streams"] if self._ends else ()
        still_open = set(map(self._key_of, listed))
        for end in list(self._ends):
            try:
                if not end.closed and end._key not in still_open:
                    yield from self._open(end)
            except RpcError as error:
                self._ends.remove(end)
                end._is_closed = True
                text = f"{end.name!r} has not come back after a restart of the sidecar: {error}"
                failure = StreamFailure(end, end._params.get("peer"), error.kind, text)
                if not self._room.emit("stream_failed", failure):
                    LOG.warning("%s", text)

    def hear(self, event: Json, run: int) -> None:
        """Take a ``stream.failed`` of the process ``run``, which may be another room's."""
        for end in self._ends:
            if end._key == (run, event["stream"]) and not end.closed:
                failure = StreamFailure(end, event["endpoint_id"], event["reason"], event["message"])
                self._room.emit("stream_failed", failure)

    def end(self) -> None:
        """Note that the room is over. ``free`` must follow, unless the sidecar stops too."""
        self._has_ended = True
        for end in self._ends:
            end._is_closed = True

    def free(self) -> Steps[None]:
        """Close in the sidecar what is closed here."""
        for end in [one for one in self._ends if one.closed]:
            self._ends.remove(end)
            if end._key and end._key[0] == self._node.latest_run:
                with suppress(RuntimeError, SidecarExit, TimeoutError):  # It ends with its process.
                    yield Call("stream.close", {"stream": end._key[1]})

    def _key_of(self, told: Json) -> tuple[int, int]:
        return self._node.latest_run, told["stream"]

    def _open(self, end: End) -> Steps[None]:
        opened = yield Call(end._method, {"topic_id": self._room.id, **end._params})
        end._key = self._key_of(opened)
        if opened.get("port"):  # The next process takes the same one.
            end._params["port"] = opened["port"]

    def _beside(self, work: Steps[None]) -> Steps[None]:
        """Run ``work`` in the node's turn, where a cancellation of the caller does not reach it."""
        outcome: list[Exception | None] = []

        def run() -> Steps[None]:
            try:
                yield from self._node.in_turn(work)
            except Exception as error:  # The caller raises it.
                outcome.append(error)
            finally:
                outcome.append(None)

        yield Start(run(), lambda: False)
        yield Until(lambda: outcome)
        if outcome[0]:
            raise outcome[0]


def listen_params(name: str, place: Place) -> Json:
    """Return the params of ``stream.listen``. Raises TypeError."""
    if not isinstance(name, str):
        raise TypeError('expose takes a name, and then a port or a path: expose("web", 3000)')
    if isinstance(place, str) and (named := re.fullmatch(r"(127\.0\.0\.1|\[::1\]):(\d+)", place.strip())):
        return {"alpn": name, "host": named[1].strip("[]"), "port": int(named[2])}
    return {"alpn": name, **_place_of(place)}


def forward_params(peer: str, name: str, port: int | None, path: str | os.PathLike[str] | None) -> Json:
    """Return the params of ``stream.forward``. Raises TypeError."""
    if not isinstance(name, str):
        raise TypeError("forward takes a member, a name, and perhaps port or path")
    params = {"alpn": name, "peer": peer, **(_place_of(port) if port else {})}
    return params if path is None else {**params, "path": os.fspath(Path(path).absolute())}


def device_of(member: str | Member | Person, people: list[Person], own_id: str) -> str:
    """Return the id of a device. A person stands for its only one. Raises TypeError."""
    given = member.person if isinstance(member, Person) else getattr(member, "id", member)
    if not isinstance(given, str):
        raise TypeError("forward needs a member: pass one of room.members, or its id")
    person = next((one for one in people if one.person == given.strip().lower()), None)
    others = [one for one in person.devices if one != own_id] if person else [given]
    if len(others) != 1:
        raise TypeError(
            f"this is a person with {len(others)} other devices: "
            "pass the id of the device that exposes the service, as in room.members"
        )
    return others[0]


def _place_of(place: Place) -> Json:
    """A port may be text, as from the environment."""
    if isinstance(place, int) or (isinstance(place, str) and place.strip().isdecimal()):
        return {"port": place if isinstance(place, int) else int(place)}
    if isinstance(place, (str, os.PathLike)) and not re.search(r"^\s*$|:\d+$|://", os.fspath(place)):
        return {"path": os.fspath(Path(place).absolute())}
    raise TypeError("pass the number of a port on this computer, such as 3000, or the path of a Unix socket")
