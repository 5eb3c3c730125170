"""Rooms for asyncio and trio. docs/reference/rooms.md describes them."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, TypeVar, cast

import anyio

from kukuri_client.aio.client import AsyncSidecar
from kukuri_client.aio.keep import AsyncKeptSidecar
from kukuri_client.aio.state import AsyncState
from kukuri_client.aio.subscription import AsyncSubscription
from kukuri_client.aio.tasks import AsyncWaiters, background
from kukuri_client.launch import Command
from kukuri_client.logs import Log
from kukuri_client.rooms.base import RoomBase
from kukuri_client.rooms.diagnosis import Diagnosis
from kukuri_client.rooms.group import Invitation
from kukuri_client.rooms.node import LOG, NodeState
from kukuri_client.rooms.options import CreateOptions, JoinOptions, Network, full_path, initialize_params
from kukuri_client.rooms.reader import Reader
from kukuri_client.rooms.requests import EVERYBODY, REQUEST_S, Handler
from kukuri_client.rooms.room import FilePath, Listener, RoomState
from kukuri_client.rooms.steps import Call, NextEvent, Start, Step, Steps, Until
from kukuri_client.rooms.values import Fetched, Message, Page, Sent, Synced
from kukuri_client.session import Json

if TYPE_CHECKING:
    from anyio.abc import TaskGroup
    from typing_extensions import Unpack

    from kukuri_client.schema import AnyEvent, AsyncCall, ProfileBackupResult, ProfileRestoreResult

T = TypeVar("T")


class AsyncKukuri:
    """As ``kukuri_client.Kukuri``. The sidecar runs for the duration of ``async with Kukuri.open(…)``."""

    sidecar: AsyncKeptSidecar
    _events: AsyncSubscription
    _tasks: TaskGroup

    def __init__(self, *, has_profile: bool = True) -> None:
        self._state = NodeState(has_profile=has_profile)
        self._waiters = AsyncWaiters()
        self._rooms: dict[str, AsyncRoom] = {}

    @staticmethod
    @asynccontextmanager
    async def open(
        app: str,
        *,
        network: Network | None = None,
        data_dir: FilePath | None = None,
        ephemeral: bool | None = None,
        config: Mapping[str, Any] | None = None,
        command: Command | None = None,
        env: dict[str, str] | None = None,
        log: Log = LOG,
    ) -> AsyncIterator[AsyncKukuri]:
        """Start a sidecar with the profile of ``app``. Its log goes to the logger ``kukuri``."""
        params = initialize_params(app, network, data_dir, ephemeral, config)
        node = AsyncKukuri(has_profile=not params.get("ephemeral"))

        async def prepare(sidecar: AsyncSidecar) -> None:
            started = await sidecar.call("initialize", **node._state.switch.initialize_params(params))
            mark = node._now(lambda: node._state.started(started["endpoint_id"]))
            if hasattr(node, "_events"):
                node._events._feed.inherit([cast("AnyEvent", mark)])

        def on_down(_reason: Exception, _pause_s: float) -> None:
            node._now(node._state.stopped)

        node.sidecar = AsyncSidecar.keep(prepare, command, env=env, log=log, on_down=on_down)
        async with node.sidecar, background() as tasks:
            node._tasks = tasks
            node._events = await node.sidecar.subscribe(**await node._run(node._state.event_filter()))
            for loop in node._state.loops():
                tasks.start_soon(node._run, loop)
            try:
                yield node
                await node._run(node._state.settle())
            finally:
                node._now(node._state.close)

    @property
    def id(self) -> str:
        """This node's endpoint id."""
        return self._state.id

    @property
    def call(self) -> AsyncCall:
        """As ``Sidecar.call``."""
        return self.sidecar.call

    @property
    def offline(self) -> bool:
        """Whether this node is switched offline."""
        return self._state.switch.is_offline

    async def set_offline(self, offline: bool) -> None:
        """Take this node off the network, or bring it back. Everything local goes on working."""
        await self._run(self._state.switch.set(offline))

    def on(self, name: Literal["offline"], listener: Listener) -> Callable[[], None]:
        """Call ``listener`` at once, and whenever ``offline`` changes. Returns a function that removes it."""
        return self._now(lambda: self._state.switch.on(name, listener))

    async def backup(
        self, path: FilePath, *, password: str | None = None, files: bool = False, overwrite: bool = False
    ) -> ProfileBackupResult:
        """Write the profile into one file. ``files`` adds the stored files."""
        return await self.call(
            "profile.backup", path=full_path(path), password=password, files=files, overwrite=overwrite
        )

    @staticmethod
    async def restore(
        path: FilePath,
        app: str | None = None,
        *,
        data_dir: FilePath | None = None,
        password: str | None = None,
        new_device: bool = False,
        command: Command | None = None,
        env: dict[str, str] | None = None,
        log: Log = LOG,
    ) -> ProfileRestoreResult:
        """Make the profile of ``app``, or one in ``data_dir``, from a backup. Call it before ``open``.

        ``new_device`` keeps the data but takes a new id, as is needed after a theft.
        """
        more: dict[str, Any] = {"new_device": True} if new_device else {}  # Older sidecars refuse the name.
        folder = full_path(data_dir) if data_dir else None
        async with AsyncSidecar(command, env=env, log=log) as sidecar:
            return await sidecar.call(
                "profile.restore", path=full_path(path), password=password, app=app, data_dir=folder, **more
            )

    async def create(self, name: str, **options: Unpack[CreateOptions]) -> AsyncRoom:
        """Make a group that this node owns. It is remembered, and has state and a permanent history."""
        return self._room(await self._run(self._state.create(name, options)))

    async def join(self, which: str, **options: Unpack[JoinOptions]) -> AsyncRoom:
        """Join a room by its name or an invitation. Joining it again returns the same object."""
        return self._room(await self._run(self._state.join(which, options)))

    async def remembered(self, **options: Unpack[JoinOptions]) -> list[AsyncRoom]:
        """Return the rooms joined with ``remember``; takes ``history``, ``state``, ``me`` and ``params``."""
        return [self._room(room) for room in await self._run(self._state.remembered(options))]

    def _room(self, state: RoomState) -> AsyncRoom:
        if state.id not in self._rooms or self._rooms[state.id]._state is not state:
            self._rooms[state.id] = AsyncRoom(state, self)
        return self._rooms[state.id]

    def _now(self, change: Callable[[], T]) -> T:
        self._waiters.wake()
        return change()

    async def _run(self, steps: Steps[T]) -> T:
        resume: Callable[[], Step] = partial(steps.send, None)
        while True:
            try:
                step = self._now(resume)
            except StopIteration as end:
                return cast("T", end.value)
            try:
                resume = partial(steps.send, await self._do(step))
            except BaseException as error:  # a cancellation too, so that the steps give up their turn
                resume = partial(steps.throw, error)

    async def _do(self, step: Step) -> object:
        if isinstance(step, Until):
            return await self._waiters.until(step.poll, step.timeout_s)
        if isinstance(step, Call):
            return await self.sidecar._call(step.method, **step.params)
        if isinstance(step, NextEvent):
            return await self._next_event()
        if isinstance(step, Start):
            return self._tasks.start_soon(self._run_beside, step)
        told = step.listener(step.value)
        return await told if isinstance(told, Awaitable) else told

    async def _run_beside(self, start: Start) -> None:
        async def cancel_when_over(tasks: TaskGroup) -> None:
            await self._waiters.until(start.is_over, None)
            tasks.cancel_scope.cancel()

        # A handler that lets the cancellation of another task escape must not end the node's tasks.
        with suppress(anyio.get_cancelled_exc_class()):
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(cancel_when_over, tasks)
                await self._run(start.steps)
                tasks.cancel_scope.cancel()

    async def _next_event(self) -> object:
        try:
            return await self._events.get()
        except StopAsyncIteration:
            self._now(self._state.close)
        return None


class AsyncRoom(RoomBase):
    """As ``kukuri_client.Room``."""

    def __init__(self, state: RoomState, node: AsyncKukuri) -> None:
        self._state, self._node = state, node
        self.state: AsyncState[Any] = AsyncState(state.shared, node)

    def on(self, name: str, listener: Listener) -> Callable[[], None]:
        """Listen to an event that docs/reference/rooms.md names, such as ``members``, ``gap`` or ``state``.

        The listener may be async. Returns a function that removes the listener.
        """
        return self._node._now(lambda: self._state.on(name, listener))

    async def set_me(self, me: Mapping[str, Any]) -> None:
        """Change what the others see of this node."""
        await self._node._run(self._state.set_me(me))

    async def set_name(self, name: str | None) -> None:
        """Store the name of this node's person for all members. It needs the option ``names``."""
        await self._node._run(self._state.names.set_name(name))

    async def name_of(self, person: str) -> str | None:
        """Return a person's stored name, also after a removal. Outside a group, pass a member's id."""
        return await self._node._run(self._state.names.name_of(person))

    async def rename(self, name: str | None) -> None:
        """Change a group's ``name`` for all members. Any member can. It needs the option ``names``."""
        await self._node._run(self._state.names.rename(name))

    async def send(self, data: object, *, keep: bool = True, to: str = EVERYBODY) -> Sent:
        """Send text, a JSON value or bytes, and wait for its turn. ``keep=False`` skips the history.

        With ``to`` it goes to that member alone, and the call returns once its program has the message.
        """
        return await self._node._run(self._state.send(data, keep, to))

    async def handle(self, name: str, handler: Handler | None) -> None:
        """Answer the members' requests of this name with ``handler(data, member_id)``; None removes it.

        The handler may be async. Each call is a task, which is cancelled once nobody waits for the answer.
        A handler with a further parameter ``person`` gets the member's person in a group.
        """
        await self._node._run(self._state.requests.handle(name, handler))

    async def request(
        self, member_id: str, name: str, data: object = None, *, timeout_s: float = REQUEST_S
    ) -> Any:
        """Return what a member's handler answers. Cancelling the caller cancels the request.

        Raises RpcError, with a ``kind`` such as ``no_handler``, ``handler_failed``, ``member_absent`` or
        ``request_timeout``.
        """
        return await self._node._run(self._state.requests.request(member_id, name, data, timeout_s, None))

    def messages(self, *, past: bool = False, after: str | None = None) -> AsyncMessages:
        """Iterate each message once, including your own.

        With ``past``, the stored ones come first. With ``after``, it continues from that ``position``.
        """
        return AsyncMessages(self._node._now(lambda: self._state.messages(past, after)), self._node)

    async def history(self, *, before: str | None = None, limit: int = 50) -> Page:
        """Return the newest stored messages, or those before an earlier page."""
        return await self._node._run(self._state.history(before, limit))

    async def synced(self, *, timeout_s: float = 30.0, on_progress: Listener | None = None) -> Synced:
        """Wait until this node has caught up with its neighbours. A time-out is no error: see ``state``."""
        return await self._node._run(self._state.synced(timeout_s, on_progress))

    async def diagnose(self, *, timeout_s: float = 12.0) -> Diagnosis:
        """Say why nobody is found or data does not pass. A healthy room has no ``findings``."""
        return await self._node._run(self._state.diagnose(timeout_s))

    async def retract(self, message_id: str) -> None:
        """Delete a stored message of yours from every member's history.

        In a group, your other devices and admins can delete it too.
        """
        await self._node._run(self._state.retract(message_id))

    async def share(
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
        return await self._node._run(self._state.share(source, name, fields or {}, copy))

    async def add(
        self, source: FilePath | bytes, *, name: str | None = None, copy: bool | Literal["required"] = True
    ) -> Json:
        """Offer a file as ``share`` does, but send nothing. Put the result into the state or a message."""
        return await self._node._run(self._state.add(source, name, copy))

    async def remove_file(self, file: Mapping[str, Any]) -> bool:
        """Remove this device's copy, but no file at a path of yours. Return whether the room had one."""
        return await self._node._run(self._state.remove_file(file))

    async def file_usage(self) -> Json:
        """Return the room's ``files``, ``stored_bytes``, ``mirrored_bytes`` and ``trash_bytes`` here."""
        return await self._node._run(self._state.file_usage())

    async def kept(self, file: Mapping[str, Any], *, timeout_s: float = 30.0) -> str:
        """Wait until a keeper holds a file, and return the ``state`` of ``blob.kept``."""
        return await self._node._run(self._state.kept(file, timeout_s))

    async def fetch(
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
        return await self._node._run(self._state.fetch(file, path, overwrite, on_progress, wait))

    async def invite(
        self, role: str = "member", *, uses: int | None = None, expires_s: float | None = None
    ) -> str:
        """Return a string for ``join``. That of a private room is a secret.

        That of a group admits ``uses`` times, by default once, and for ``expires_s``, by default 7 days.
        """
        return await self._node._run(self._state.group.invite(role, uses, expires_s))

    async def admitted(self, *, timeout_s: float = 30.0) -> None:
        """Wait until a member has let this node into the group. In other rooms, return at once.

        Raises RpcError: ``invitation_used``, ``invitation_expired``, ``invitation_withdrawn``, ``removed``,
        or at the time-out ``not_admitted``.
        """
        await self._node._run(self._state.group.admitted(timeout_s))

    async def link(self, *, expires_s: float | None = None) -> str:
        """Return a secret string for ``join``, with which one more device becomes this node's person."""
        return await self._node._run(self._state.group.invite("device", None, expires_s))

    async def invitations(self) -> list[Invitation]:
        """Return a group's invitations and links, whoever has made them."""
        return await self._node._run(self._state.group.invitations())

    async def withdraw(self, invitation_id: str) -> str | None:
        """Withdraw one of ``invitations``. Return a warning in English, or None."""
        return await self._node._run(self._state.group.withdraw(invitation_id))

    async def remove(self, whom: str, *, device_only: bool = False) -> str | None:
        """Remove a keeper, or a person by its id or that of a device. Return a warning in English, or None.

        With ``device_only``, the person's other devices stay.
        """
        return await self._node._run(self._state.group.remove(whom, device_only))

    async def confirm(self, whom: str) -> str | None:
        """Bring back one of ``in_doubt``. Return a warning in English, or None."""
        return await self._node._run(self._state.group.confirm(whom))

    async def revert(self, whom: str) -> tuple[int, int]:
        """Write back the values that late writes have replaced. Return the numbers restored and skipped."""
        return await self._node._run(self._state.group.revert(whom))

    async def set_role(self, whom: str, role: Literal["admin", "member"]) -> None:
        """Change the role of a person, given by its id or that of a device. Only the owner can."""
        await self._node._run(self._state.group.set_role(whom, role))

    async def export_key(self, *, forget: bool = False) -> str:
        """Return a secret that never expires, with which ``join`` restores this person.

        ``forget`` also erases the key here, so save the result of a call without it first.
        """
        return await self._node._run(self._state.group.export_key(forget))

    async def leave(self, *, remove_files: bool = False) -> None:
        """Leave for good and delete the history, with ``remove_files`` also the files in the store.

        This device then stops being a member of a group. To keep the history, close the node instead.
        """
        await self._node._run(self._node._state.leave(self._state, remove_files))


class AsyncMessages(AsyncIterator[Message]):
    """An iterator over a room's messages. It ends with the room. Cancelling a read loses no message."""

    def __init__(self, reader: Reader, node: AsyncKukuri) -> None:
        self._reader, self._node = reader, node

    async def __anext__(self) -> Message:
        return await self.get()

    async def get(self, timeout_s: float | None = None) -> Message:
        """Return the next message. Raises TimeoutError, or StopAsyncIteration at the end."""
        if message := await self._node._run(self._reader.take(timeout_s)):
            return message
        raise StopAsyncIteration

    def close(self) -> None:
        """End the iterator. One that is kept but not read can block the node's events."""
        self._node._now(self._reader.close)
