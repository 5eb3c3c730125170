"""Has the new device confirm, by a fetch of its own, that it holds all that the old one is about to erase.

- A confirmation repeats the question's nonce, so it tells of a fetch that began after the question.
- A device that is finishing a move confirms nothing, so two devices never rely on each other.
- A device fetches for another only if its own host has fetched from that one before.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from contextlib import asynccontextmanager, suppress
from itertools import count

import anyio
from anyio.abc import TaskGroup

from kukuri_sidecar.errors import DecodeError, MemberAbsent, SidecarError
from kukuri_sidecar.proto.group.account.core import Account
from kukuri_sidecar.proto.group.account.driver import Plan
from kukuri_sidecar.proto.group.keyring import random_bytes
from kukuri_sidecar.rooms.account.driver import NodeDriver
from kukuri_sidecar.rooms.account.fetching import Outcome, require_other_device
from kukuri_sidecar.rooms.account.giving import PATIENCE_S
from kukuri_sidecar.rooms.account.inventory import POLL_S
from kukuri_sidecar.wire.account import Confirmation, decode_confirmation, encode_confirmation, encode_name
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId

BEAT_S = PATIENCE_S / 3  # A fetch may take hours, so its device says this often that it goes on.
WITHDRAWING_S = 2.0  # Ours: a question that stays costs the other device only one more fetch.

FetchRooms = Callable[[EndpointId, Collection[bytes]], Awaitable[Outcome]]


class Confirming:
    """Both sides: ``ask`` is the old device's, and ``look`` the new one's."""

    def __init__(
        self, driver: NodeDriver, rules: Callable[[], Account], fetch: FetchRooms, tasks: TaskGroup
    ) -> None:
        self._driver, self._rules, self._fetch, self._tasks = driver, rules, fetch, tasks
        self._own_id = bytes(driver.home.group.device.endpoint_id)
        self._finishing = anyio.Lock()
        self._answering: dict[bytes, tuple[bytes, anyio.CancelScope]] = {}  # The questions, by device.

    @asynccontextmanager
    async def finishing(self, device: EndpointId) -> AsyncIterator[None]:
        """Enclose the questions to a device, and the leaves that rely on them. Raises UnknownMember."""
        async with self._finishing:
            require_other_device(self._rules(), device)
            yield

    async def ask(self, device: EndpointId, rooms: Collection[bytes]) -> set[bytes]:
        """Return those of the groups that the device has now fetched whole. Raises MemberAbsent."""
        nonce, name = random_bytes(self._driver.home.group.rng), encode_name("move", device)
        try:
            await self._write(name, nonce + b"".join(rooms))
            confirmation = await self._wait(device, nonce)
        finally:
            with anyio.move_on_after(WITHDRAWING_S, shield=True), suppress(SidecarError):
                await self._write(name, None)
        if confirmation is None or confirmation.state == "failed":
            text = "the new device has not confirmed the move: keep it online, and update it if it is older"
            raise MemberAbsent(text, reason="gone" if confirmation else "unreachable")
        return set(confirmation.fetched).intersection(rooms)

    def look(self) -> None:
        """Begin to answer the new questions, and stop answering those that were withdrawn."""
        name, driver = encode_name("move", self._own_id), self._driver
        questions = {one: driver.written_by(one).get(name, b"") for one in driver.home.group.roster.active}
        for device, (question, scope) in list(self._answering.items()):
            if questions.get(device) != question:
                scope.cancel()
                del self._answering[device]
        for device, question in questions.items():
            if len(question) >= ID_BYTES and device not in self._answering:
                given = self._read(self._own_id, device, question[:ID_BYTES])
                if given is None or given.state == "fetching":
                    self._answering[device] = question, (scope := anyio.CancelScope())
                    self._tasks.start_soon(self._answer, EndpointId(device), question, scope)

    async def _wait(self, device: EndpointId, nonce: bytes) -> Confirmation | None:
        last = None
        with anyio.move_on_after(PATIENCE_S) as scope:
            while not (found := self._read(device, self._own_id, nonce)) or found.state == "fetching":
                if found != last:
                    last, scope.deadline = found, anyio.current_time() + PATIENCE_S
                await anyio.sleep(POLL_S)
            return found
        return None

    async def _answer(self, device: EndpointId, question: bytes, scope: anyio.CancelScope) -> None:
        async def tell(confirmation: Confirmation) -> None:
            with suppress(SidecarError):  # The other device then gives up.
                value = question[:ID_BYTES] + encode_confirmation(confirmation)
                await self._write(encode_name("moved", device), value)

        async def beat() -> None:
            for beats in count():
                await anyio.sleep(BEAT_S)
                await tell(Confirmation("fetching", beats))

        with scope:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(beat)
                confirmation = await self._confirm(device, question[ID_BYTES:])
                tasks.cancel_scope.cancel()
            await tell(Confirmation("failed") if self._finishing.locked() else confirmation)

    async def _confirm(self, device: EndpointId, ids: bytes) -> Confirmation:
        ours, ending = self._driver.written_by(self._own_id), device.hex().encode()
        has_begun = any(name.startswith(b"ask/") and name.endswith(ending) for name in ours)
        rooms = {ids[at : at + ID_BYTES] for at in range(0, len(ids), ID_BYTES)} if has_begun else set()
        with suppress(SidecarError):
            outcome = await self._fetch(device, rooms)
            if outcome.has_home:
                return Confirmation("done", fetched=tuple(outcome.fetched))
        return Confirmation("failed")

    def _read(self, author: bytes, asker: bytes, nonce: bytes) -> Confirmation | None:
        value = self._driver.written_by(author).get(encode_name("moved", asker), b"")
        with suppress(DecodeError):
            return decode_confirmation(value[len(nonce) :]) if value.startswith(nonce) else None
        return None

    async def _write(self, name: bytes, value: bytes | None) -> None:
        self._rules().require_writer()
        await self._driver.carry_out(Plan(entries={name: value}), {})
