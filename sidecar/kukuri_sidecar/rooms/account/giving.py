"""Answers a device that fetches from this one, as only we know which private messages and files we have."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

import anyio
from anyio import to_thread
from anyio.abc import TaskGroup

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.proto.group.account.core import Account
from kukuri_sidecar.proto.group.account.driver import Plan
from kukuri_sidecar.rooms.account.driver import NodeDriver
from kukuri_sidecar.rooms.account.inventory import Inventory
from kukuri_sidecar.rooms.groups.handover import Handover
from kukuri_sidecar.rooms.room_files.service import RoomFiles
from kukuri_sidecar.wire.account import QUESTION_BYTES, Answer, encode_answer, encode_name
from kukuri_sidecar.wire.ids import EndpointId

PATIENCE_S = 30.0  # Ours: more than the 20 s after which a device tries its next link.
FILES_AT_ONCE = 6  # Of the fetching node's eight downloads, two stay free for its host.
LIST_S = 300.0  # Ours: the device asks for its list as soon as it has our answer.
BYTES_PER_S = 100_000  # Ours: even a slow computer reads its history faster.


class Giving:
    """Works on one answer at a time for each device and group."""

    def __init__(
        self, driver: NodeDriver, rules: Callable[[], Account], files: RoomFiles, tasks: TaskGroup
    ) -> None:
        self._driver, self._rules, self._files, self._tasks = driver, rules, files, tasks
        self._busy: set[bytes] = set()
        # By device and room: where our stores ended at the first answer since the entry was dropped.
        self.answered: dict[tuple[bytes, bytes], tuple[int, ...]] = {}

    def look(self) -> None:
        """Begin to answer the new questions."""
        home = self._driver.home.group
        ours = self._driver.written_by(own_id := home.device.endpoint_id)
        rooms = {encode_name("ask", room, own_id): one for room, one in self._files.groups.open.items()}
        for device in home.roster.active:
            for asked, question in self._driver.written_by(device).items():
                if (membership := rooms.get(asked)) and len(question) == QUESTION_BYTES:
                    name = encode_name("answer", membership.topic.topic_id, device)
                    is_shared = membership.topic.topic_id in self._driver.ledger.rooms
                    if is_shared and name not in self._busy and not ours.get(name, b"").startswith(question):
                        self._busy.add(name)
                        self._tasks.start_soon(self._answer, Inventory(membership), device, name, question)

    async def _answer(self, ours: Inventory, device: bytes, name: bytes, question: bytes) -> None:
        with suppress(SidecarError):  # The other device then reports the group as incomplete.
            self._rules().require_writer()
            await ours.update()
            has_handed = not question.endswith(ours.digest) and await self._hand_over(ours, device)
            is_sound = await ours.update()  # It reads the handover, and what has come meanwhile.
            self.answered.setdefault((device, ours.topic.topic_id), ours.ends)
            listed = await self._list_files(ours, EndpointId(device), question) if ours.files else b""
            answer = Answer(is_sound, has_handed, len(ours.opened), ours.digest, listed)
            self._rules().require_writer()
            await self._driver.carry_out(Plan(entries={name: question + encode_answer(answer)}), {})
        self._busy.discard(name)

    async def _list_files(self, ours: Inventory, device: EndpointId, question: bytes) -> bytes:
        """Keep a list for the device in memory, and return its name; nothing if the store does not open."""
        from kukuri_sidecar.rooms.account.holdings import holdings
        from kukuri_sidecar.wire.file_list import encode_list, name_of_list

        try:
            store = await self._files.blobs.transfers.loaded()
        except SidecarError:
            return b""
        room, lists = ours.topic.topic_id, self._files.rooms.answers.lists
        files = list(ours.files)
        data = await to_thread.run_sync(lambda: encode_list(question, holdings(store, room.hex(), files)))
        name = name_of_list(data)
        lists[room, device] = name, data

        def drop(_now: float) -> None:
            lists.pop((room, device), None)

        self._files.context.timer_queue.set(("file list", room, device), anyio.current_time() + LIST_S, drop)
        return name

    async def _hand_over(self, ours: Inventory, device: bytes) -> bool:
        """An earlier handover lacks what friends have written before they knew of the device."""
        rules, roster, done = self._rules(), ours.membership.group.roster, anyio.Event()
        is_trusted = rules.ledger.private_messages and rules.status().devices.get(device) == "active"
        heir = roster.active.get(device)
        if is_trusted and heir and not roster.is_excess(heir) and ours.history:
            handover = Handover(
                ours.history, ours.membership.access, self._files.groups.topics, lambda _: done.set()
            )
            handover.start(heir)
            with anyio.move_on_after(answer_s(ours)):
                await done.wait()
            handover.stop()
        return done.is_set() and not ours.has_earlier


def answer_s(inventory: Inventory) -> float:
    """Return how long an answer about a group may take."""
    return PATIENCE_S + sum(one.exchange.store.size_bytes for one in inventory.copies.values()) / BYTES_PER_S
