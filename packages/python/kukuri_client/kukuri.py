"""Rooms for the blocking client. docs/reference/rooms.md describes them."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, TypeVar, cast

from kukuri_client.client import Sidecar
from kukuri_client.launch import Command
from kukuri_client.logs import Log
from kukuri_client.rooms.base import RoomBase
from kukuri_client.rooms.diagnosis import Diagnosis
from kukuri_client.rooms.group import Invitation
from kukuri_client.rooms.node import LOG, NodeState
from kukuri_client.rooms.options import CreateOptions, JoinOptions, Network, full_path, initialize_params
from kukuri_client.rooms.reader import Reader
from kukuri_client.rooms.requests import EVERYBODY, REQUEST_S, Handler, Signal
from kukuri_client.rooms.room import FilePath, Listener, RoomState
from kukuri_client.rooms.steps import Call, NextEvent, Start, Step, Steps, Until
from kukuri_client.rooms.values import Fetched, Message, Page, Sent, Synced
from kukuri_client.session import Json
from kukuri_client.state import State
from kukuri_client.subscription import Subscription
from kukuri_client.waiting import bounded

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from kukuri_client import schema

T = TypeVar("T")


class Kukuri:
    """A running sidecar with its rooms. It is started again when it dies. ``Kukuri.open`` makes one."""

    def __init__(self, params: Json, command: Command | None, env: dict[str, str] | None, log: Log) -> None:
        self._state = NodeState(has_profile=not params.get("ephemeral"))
        self._changed = threading.Condition()
        self._rooms: dict[str, Room] = {}

        def prepare(sidecar: Sidecar) -> None:
            started = sidecar.call("initialize", **self._state.switch.initialize_params(params))
            mark = self._now(lambda: self._state.started(started["endpoint_id"]))
            if hasattr(self, "_events"):
                self._events._feed.inherit([cast("schema.AnyEvent", mark)])

        self.sidecar = Sidecar.keep(prepare, command, env=env, log=log, on_down=self._on_down)
        """The ``KeptSidecar`` below the rooms, for ``subscribe``."""
        self.sidecar.start()
        try:
            self._events: Subscription = self.sidecar.subscribe(**self._run(self._state.event_filter()))
        except BaseException:
            self.sidecar.close()
            raise
        for loop in self._state.loops():
            threading.Thread(target=self._run, args=(loop,), name="kukuri-rooms", daemon=True).start()

    @classmethod
    def open(
        cls,
        app: str,
        *,
        network: Network | None = None,
        data_dir: FilePath | None = None,
        ephemeral: bool | None = None,
        config: Mapping[str, Any] | None = None,
        command: Command | None = None,
        env: dict[str, str] | None = None,
        log: Log = LOG,
    ) -> Kukuri:
        """Start a sidecar with the profile of ``app``. Its log goes to the logger ``kukuri``.

        ``data_dir`` names another folder for the profile. ``ephemeral`` uses none, which is the default in a
        test ``network``. ``config`` is that of ``initialize``; the other arguments are those of ``Sidecar``.
        """
        return cls(initialize_params(app, network, data_dir, ephemeral, config), command, env, log)

    @property
    def id(self) -> str:
        """This node's endpoint id."""
        return self._state.id

    @property
    def call(self) -> schema.Call:
        """As ``Sidecar.call``."""
        return self.sidecar.call

    def __enter__(self) -> Kukuri:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def offline(self) -> bool:
        """Whether this node is switched offline."""
        return self._state.switch.is_offline

    def set_offline(self, offline: bool) -> None:
        """Take this node off the network, or bring it back. Everything local goes on working."""
        self._run(self._state.switch.set(offline))

    def on(self, name: Literal["offline"], listener: Listener) -> Callable[[], None]:
        """Call ``listener`` at once, and whenever ``offline`` changes. Returns a function that removes it."""
        return self._now(lambda: self._state.switch.on(name, listener))

    def backup(
        self, path: FilePath, *, password: str | None = None, files: bool = False, overwrite: bool = False
    ) -> schema.ProfileBackupResult:
        """Write the profile into one file. ``files`` adds the stored files."""
        return self.call(
            "profile.backup", path=full_path(path), password=password, files=files, overwrite=overwrite
        )

    @staticmethod
    def restore(
        path: FilePath,
        app: str | None = None,
        *,
        data_dir: FilePath | None = None,
        password: str | None = None,
        new_device: bool = False,
        command: Command | None = None,
        env: dict[str, str] | None = None,
        log: Log = LOG,
    ) -> schema.ProfileRestoreResult:
        """Make the profile of ``app``, or one in ``data_dir``, from a backup. Call it before ``open``.

        ``new_device`` keeps the data but takes a new id, as is needed after a theft.
        """
        more: dict[str, Any] = {"new_device": True} if new_device else {}  # Older sidecars refuse the name.
        folder = full_path(data_dir) if data_dir else None
        with Sidecar(command, env=env, log=log) as sidecar:
            return sidecar.call(
                "profile.restore", path=full_path(path), password=password, app=app, data_dir=folder, **more
            )

    def create(self, name: str, **options: Unpack[CreateOptions]) -> Room:
        """Make a group that this node owns. It is remembered, and has state and a permanent history."""
        return self._room(self._run(self._state.create(name, options)))

    def join(self, which: str, **options: Unpack[JoinOptions]) -> Room:
        """Join a room by its name or an invitation. Joining it again returns the same object."""
        return self._room(self._run(self._state.join(which, options)))

    def remembered(self, **options: Unpack[JoinOptions]) -> list[Room]:
        """Return the rooms joined with ``remember``; takes ``history``, ``state``, ``me`` and ``params``."""
        return [self._room(room) for room in self._run(self._state.remembered(options))]

    def close(self) -> None:
        """End all iterators, and stop the sidecar. Later calls of a room raise RuntimeError."""
        self._run(self._state.settle())
        self._now(self._state.close)
        self.sidecar.close()

    def _on_down(self, _reason: Exception, _pause_s: float) -> None:
        self._now(self._state.stopped)

    def _room(self, state: RoomState) -> Room:
        with self._changed:
            if state.id not in self._rooms or self._rooms[state.id]._state is not state:
                self._rooms[state.id] = Room(state, self)
            return self._rooms[state.id]

    def _now(self, change: Callable[[], T]) -> T:
        with self._changed:
            self._changed.notify_all()
            return change()

    def _run(self, steps: Steps[T]) -> T:
        resume: Callable[[], Step] = partial(steps.send, None)
        with self._changed:
            while True:
                try:
                    step = resume()
                except StopIteration as end:
                    return cast("T", end.value)
                finally:
                    self._changed.notify_all()
                try:
                    resume = partial(steps.send, self._do(step))
                except BaseException as error:  # Ctrl-C too, so that the steps give up their turn
                    resume = partial(steps.throw, error)

    def _do(self, step: Step) -> object:
        if isinstance(step, Until):
            return self._changed.wait_for(step.poll, bounded(step.timeout_s))
        self._changed.release()
        try:
            if isinstance(step, Call):
                return self.sidecar._call(step.method, **step.params)
            if isinstance(step, NextEvent):
                return self._next_event()
            if isinstance(step, Start):
                threading.Thread(
                    target=self._run, args=(step.steps,), name="kukuri-request", daemon=True
                ).start()
                return None
            return step.listener(step.value)
        finally:
            self._changed.acquire()

    def _next_event(self) -> object:
        try:
            return self._events.get()
        except StopIteration:
            self._now(self._state.close)
        return None


class Room(RoomBase):
    """A signed topic with its members, messages and files."""

    def __init__(self, state: RoomState, node: Kukuri) -> None:
        self._state, self._node = state, node
        self.state: State[Any] = State(state.shared, node)
        """The shared map. It needs the option ``state``, or an invitation to a room with it."""

    def on(self, name: str, listener: Listener) -> Callable[[], None]:
        """Listen to an event that docs/reference/rooms.md names, such as ``members``, ``gap`` or ``state``.

        The listener runs in a background thread. Returns a function that removes the listener.
        """
        return self._node._now(lambda: self._state.on(name, listener))

    def set_me(self, me: Mapping[str, Any]) -> None:
        """Change what the others see of this node."""
        self._node._run(self._state.set_me(me))

    def set_name(self, name: str | None) -> None:
        """Store the name of this node's person for all members. It needs the option ``names``."""
        self._node._run(self._state.names.set_name(name))

    def name_of(self, person: str) -> str | None:
        """Return a person's stored name, also after a removal. Outside a group, pass a member's id."""
        return self._node._run(self._state.names.name_of(person))

    def rename(self, name: str | None) -> None:
        """Change a group's ``name`` for all members. Any member can. It needs the option ``names``."""
        self._node._run(self._state.names.rename(name))

    def send(self, data: object, *, keep: bool = True, to: str = EVERYBODY) -> Sent:
        """Send text, a JSON value or bytes, and wait for its turn. ``keep=False`` skips the history.

        With ``to`` it goes to that member alone, and the call returns once its program has the message.
        """
        return self._node._run(self._state.send(data, keep, to))

    def handle(self, name: str, handler: Handler | None) -> None:
        """Answer the members' requests of this name with ``handler(data, member_id)``; None removes it.

        Each call runs in a thread of its own. A handler with a parameter ``signal`` gets a
        ``threading.Event`` that is set once nobody waits for the answer. One with a further
        parameter ``person`` gets the member's person in a group.
        """
        self._node._run(self._state.requests.handle(name, handler))

    def request(
        self,
        member_id: str,
        name: str,
        data: object = None,
        *,
        timeout_s: float = REQUEST_S,
        signal: Signal | None = None,
    ) -> Any:
        """Return what a member's handler answers. Setting the event ``signal`` cancels the request.

        Raises RpcError, with a ``kind`` such as ``no_handler``, ``handler_failed``, ``member_absent`` or
        ``request_timeout``.
        """
        return self._node._run(self._state.requests.request(member_id, name, data, timeout_s, signal))

    def messages(self, *, past: bool = False, after: str | None = None) -> Messages:
        """Iterate each message once, including your own.

        With ``past``, the stored ones come first. With ``after``, it continues from that ``position``.
        """
        return Messages(self._node._now(lambda: self._state.messages(past, after)), self._node)

    def history(self, *, before: str | None = None, limit: int = 50) -> Page:
        """Return the newest stored messages, or those before an earlier page."""
        return self._node._run(self._state.history(before, limit))

    def synced(self, *, timeout_s: float = 30.0, on_progress: Listener | None = None) -> Synced:
        """Wait until this node has caught up with its neighbours. A time-out is no error: see ``state``."""
        return self._node._run(self._state.synced(timeout_s, on_progress))

    def diagnose(self, *, timeout_s: float = 12.0) -> Diagnosis:
        """Say why nobody is found or data does not pass. A healthy room has no ``findings``."""
        return self._node._run(self._state.diagnose(timeout_s))

    def retract(self, message_id: str) -> None:
        """Delete a stored message of yours from every member's history.

        In a group, your other devices and admins can delete it too.
        """
        self._node._run(self._state.retract(message_id))

    def share(
        self,
        source: FilePath | bytes,
        *,
        name: str | None = None,
        fields: Mapping[str, Any] | None = None,
        copy: bool | Literal["required"] = True,
    ) -> Json:
        """Offer a file, or up to 750 KiB of bytes, and send ``{**fields, "file": file}``. Return ``file``.

        A file that fits the sidecar's store is copied there, unless ``copy`` is false. One that does not
        fit has ``"copied": False``, or with ``"required"`` is an error.
        """
        return self._node._run(self._state.share(source, name, fields or {}, copy))

    def add(
        self, source: FilePath | bytes, *, name: str | None = None, copy: bool | Literal["required"] = True
    ) -> Json:
        """Offer a file as ``share`` does, but send nothing. Put the result into the state or a message."""
        return self._node._run(self._state.add(source, name, copy))

    def remove_file(self, file: Mapping[str, Any]) -> bool:
        """Remove this device's copy, but no file at a path of yours. Return whether the room had one."""
        return self._node._run(self._state.remove_file(file))

    def file_usage(self) -> Json:
        """Return the room's ``files``, ``stored_bytes``, ``mirrored_bytes`` and ``trash_bytes`` here."""
        return self._node._run(self._state.file_usage())

    def kept(self, file: Mapping[str, Any], *, timeout_s: float = 30.0) -> str:
        """Wait until a keeper holds a file, and return the ``state`` of ``blob.kept``."""
        return self._node._run(self._state.kept(file, timeout_s))

    def fetch(
        self,
        file: Mapping[str, Any],
        *,
        path: FilePath | None = None,
        overwrite: bool = False,
        on_progress: Listener | None = None,
        wait: bool = False,
    ) -> Fetched:
        """Download and verify a file, by default into the sidecar's store.

        With ``wait``, the call waits while nobody who has the file is online.
        """
        return self._node._run(self._state.fetch(file, path, overwrite, on_progress, wait))

    def invite(self, role: str = "member", *, uses: int | None = None, expires_s: float | None = None) -> str:
        """Return a string for ``join``. That of a private room is a secret.

        That of a group admits ``uses`` times, by default once, and for ``expires_s``, by default 7 days.
        """
        return self._node._run(self._state.group.invite(role, uses, expires_s))

    def admitted(self, *, timeout_s: float = 30.0) -> None:
        """Wait until a member has let this node into the group. In other rooms, return at once.

        Raises RpcError: ``invitation_used``, ``invitation_expired``, ``invitation_withdrawn``, ``removed``,
        or at the time-out ``not_admitted``.
        """
        self._node._run(self._state.group.admitted(timeout_s))

    def link(self, *, expires_s: float | None = None) -> str:
        """Return a secret string for ``join``, with which one more device becomes this node's person."""
        return self._node._run(self._state.group.invite("device", None, expires_s))

    def invitations(self) -> list[Invitation]:
        """Return a group's invitations and links, whoever has made them."""
        return self._node._run(self._state.group.invitations())

    def withdraw(self, invitation_id: str) -> str | None:
        """Withdraw one of ``invitations``. Return a warning in English, or None."""
        return self._node._run(self._state.group.withdraw(invitation_id))

    def remove(self, whom: str, *, device_only: bool = False) -> str | None:
        """Remove a keeper, or a person by its id or that of a device. Return a warning in English, or None.

        With ``device_only``, the person's other devices stay.
        """
        return self._node._run(self._state.group.remove(whom, device_only))

    def confirm(self, whom: str) -> str | None:
        """Bring back one of ``in_doubt``. Return a warning in English, or None."""
        return self._node._run(self._state.group.confirm(whom))

    def revert(self, whom: str) -> tuple[int, int]:
        """Write back the values that late writes have replaced. Return the numbers restored and skipped."""
        return self._node._run(self._state.group.revert(whom))

    def set_role(self, whom: str, role: Literal["admin", "member"]) -> None:
        """Change the role of a person, given by its id or that of a device. Only the owner can."""
        self._node._run(self._state.group.set_role(whom, role))

    def export_key(self, *, forget: bool = False) -> str:
        """Return a secret that never expires, with which ``join`` restores this person.

        ``forget`` also erases the key here, so save the result of a call without it first.
        """
        return self._node._run(self._state.group.export_key(forget))

    def leave(self, *, remove_files: bool = False) -> None:
        """Leave for good and delete the history, with ``remove_files`` also the files in the store.

        This device then stops being a member of a group. To keep the history, close the node instead.
        """
        self._node._run(self._node._state.leave(self._state, remove_files))


class Messages(Iterator[Message]):
    """An iterator over a room's messages. It ends with the room."""

    def __init__(self, reader: Reader, node: Kukuri) -> None:
        self._reader, self._node = reader, node

    def __next__(self) -> Message:
        return self.get()

    def get(self, timeout_s: float | None = None) -> Message:
        """Return the next message. Raises TimeoutError, or StopIteration at the end."""
        if message := self._node._run(self._reader.take(timeout_s)):
            return message
        raise StopIteration

    def close(self) -> None:
        """End the iterator. One that is kept but not read can block the node's events."""
        self._node._now(self._reader.close)
