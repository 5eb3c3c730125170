"""Holds the node's account, if it has one. It imports the implementation on first use."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

import anyio
from anyio.abc import TaskGroup, TaskStatus

from kukuri_sidecar.errors import ModeMismatch
from kukuri_sidecar.events import AccountChangedEvent, Emit, Event
from kukuri_sidecar.node.service import Service
from kukuri_sidecar.node.topics.remembered import RememberedTopic
from kukuri_sidecar.notes import Note
from kukuri_sidecar.rooms.enrolment.service import Enrolment
from kukuri_sidecar.rooms.room_files.service import RoomFiles
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.ids import TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.account.account import Account
    from kukuri_sidecar.rooms.account.entering import Entrance

ACCOUNT_SHOWS = (
    "the account's devices see the list of its groups and its settings, and find each other as the members "
    "of a group do; its keeper sees the devices and when they write"
)


class EventFilter:
    """Stands between the services and the host, and keeps the home's events from it."""

    def __init__(self, emit: Emit) -> None:
        self.home: str | None = None  # Its id in hex.
        self.on_home: Callable[[Event], None] | None = None
        self._emit = emit

    def emit(self, event: Event) -> None:
        """Pass an event on to the host or to the account."""
        if self.home is None or getattr(event, "topic_id", None) != self.home:
            self._emit(event)
        elif self.on_home:
            self.on_home(event)


class Accounts(Service):
    """Must start after the saved topics are restored and ``Autosave`` runs."""

    _tasks: TaskGroup

    def __init__(
        self,
        files: RoomFiles,
        enrolment: Enrolment,
        events: EventFilter,
        saved: Sequence[RememberedTopic],
        own_ticket: Callable[[], str],
    ) -> None:
        self.current: Account | None = None
        self._groups, self._events, self._own_ticket = files.groups, events, own_ticket
        self._files, self._enrolment = files, enrolment
        self._lock = anyio.Lock()
        self._hide(next((one.id for one in saved if one.account), None))

    async def prepare(self) -> None:
        """Import what a saved account needs. Call it before ``run``."""
        if self._groups.topics.hidden:
            await anyio.to_thread.run_sync(_import_modules)

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Run the account of the profile, or one that comes later."""
        async with anyio.create_task_group() as self._tasks:
            if (home := self._groups.topics.hidden) and not self._groups.topics.find(home):
                self._hide(None)  # This start has finished a leave.
            if home := self._groups.topics.hidden:
                self._start(home)
            else:
                self._stop_deferring()
            task_status.started()
            await anyio.sleep_forever()

    async def stop(self, deadline: float) -> None:
        """Stop following before the groups are closed."""
        if self.current:
            await self.current.stop(deadline)

    def observable(self) -> Sequence[str]:
        """Say what an account does not hide, if we have one."""
        return [ACCOUNT_SHOWS] if self.current else []

    def require(self) -> Account:
        """Return the account. Raises ModeMismatch."""
        if self.current is None:
            raise ModeMismatch("this device has no account: call account.create or account.join")
        return self.current

    async def create(self, *, private_messages: bool, name: str) -> str:
        """Make an account, and return its secret. Raises ModeMismatch or StorageError."""
        async with self._lock:
            await anyio.to_thread.run_sync(_import_modules)
            from kukuri_sidecar.rooms.account import entering

            self._require_none()
            recovery, entrance = entering.new(self._groups)
            await self._enter(entrance, private_messages=private_messages, name=name)
            return recovery

    async def join(
        self,
        text: str,
        bootstrap: tuple[PeerHint, ...],
        *,
        private_messages: bool,
        name: str,
        same_device: bool,
    ) -> None:
        """Enter by a link or the secret. Also raises InvalidParams, InvitationExpired and DeviceKeyShared."""
        async with self._lock:
            await anyio.to_thread.run_sync(_import_modules)
            from kukuri_sidecar.rooms.account import entering

            entrance = entering.read(self._groups, text, bootstrap)
            await self._groups.prepare()
            self._require_none()
            if not same_device:
                entrance.refuse_shared_key(self._groups)
            await self._enter(entrance, private_messages=private_messages, name=name)

    async def leave(self) -> list[Note]:
        """Leave the account, and return warnings. Raises ModeMismatch or StorageError."""
        async with self._lock:
            notes = await self.require().leave()
            await self._erase()
            return notes

    def _require_none(self) -> None:
        if self.current and not self.current.is_empty:
            raise ModeMismatch("this device has an account already: unlock it, or call account.leave first")

    async def _enter(self, entrance: Entrance, *, private_messages: bool, name: str) -> None:
        await self._erase()
        if self._groups.topics.find(home := entrance.request.topic_id):
            raise ModeMismatch(
                "this node has joined the account as a topic, as a keeper does: leave that first"
            )
        self._hide(home)
        try:
            await entrance.join(self._groups, private_messages=private_messages, name=name)
            await self._start(home).begin(entrance.secret)
        except BaseException:  # Nobody must be left with an account whose secret was never shown.
            await self._erase()
            raise

    def _start(self, home: TopicId) -> Account:
        from kukuri_sidecar.rooms.account.account import Account

        self.current = account = Account(self._files, self._enrolment, home, self._own_ticket, self._tasks)
        self._events.on_home = account.heard
        self._tasks.start_soon(account.run)
        return account

    async def _erase(self) -> None:
        account, topics = self.current, self._groups.topics
        self.current = self._events.on_home = None
        if account:
            account.close()
            self._events.emit(AccountChangedEvent(None, False))
        try:
            if topics.hidden and (home := topics.find(topics.hidden)) and home.settings.account:
                with anyio.CancelScope(shield=True):
                    await topics.leave(home.topic_id)
        finally:
            self._hide(None)
            self._stop_deferring()

    def _stop_deferring(self) -> None:
        """Without an account there is no device to wait for."""
        for room in self._groups.open:
            self._groups.ask_now(room)

    def _hide(self, home: TopicId | None) -> None:
        self._groups.topics.hidden, self._events.home = home, home.hex() if home else None


def _import_modules() -> None:
    import kukuri_sidecar.rooms.account.account  # noqa: F401
