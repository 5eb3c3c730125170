"""Says, without asking anybody, in which groups this device may lack something."""

from __future__ import annotations

from contextlib import suppress
from math import inf

import anyio

from kukuri_sidecar.errors import DecodeError, SidecarError
from kukuri_sidecar.notes import Note
from kukuri_sidecar.proto.group.account.status import Room
from kukuri_sidecar.proto.history.state_exchange import StateExchange
from kukuri_sidecar.proto.pins import PinKind
from kukuri_sidecar.rooms.account.driver import NodeDriver
from kukuri_sidecar.rooms.account.inventory import Inventory
from kukuri_sidecar.rooms.replication.local_copy import LocalCopy
from kukuri_sidecar.rooms.replication.part import copies_of
from kukuri_sidecar.rooms.room_files.service import RoomFiles
from kukuri_sidecar.wire.account import Report, decode_name, decode_report
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash, EndpointId

READING_S = 10.0  # Ours: a removal must answer well within the 30 s for which clients wait.
CATCHING_UP = Note(
    "catching_up", "this device is still catching up: keep it online, and another device or member too"
)


def has_all_of(copy: LocalCopy, device: bytes, since: float = -inf) -> bool:
    """Return whether the latest pass over a neighbour's store, begun after ``since``, left nothing out."""
    exchange = copy.exchange
    one = exchange.partners.get(EndpointId(device))
    is_owed = isinstance(exchange, StateExchange) and device in exchange.retries
    return bool(one and one.started_at >= since and one.result == (True, False) and not is_owed)


class Completeness:
    """Serves the notes of `account.get`, and the results of a fetch and a removal."""

    def __init__(self, driver: NodeDriver, files: RoomFiles) -> None:
        # By device and room: how many private messages a fetch has shown to be closed to that device too.
        self.foreign: dict[tuple[bytes, bytes], int] = {}
        self.skipped: dict[tuple[bytes, bytes], set[bytes]] = {}  # Likewise the files that it lacks too.
        self._driver, self._files = driver, files
        self._at_removal: dict[bytes, dict[bytes, bool]] = {}

    def catching_up(self) -> set[bytes]:
        """Return the groups that are being fetched, or whose first fetch was cut short."""
        behind, found = self._driver.ledger.behind, set()
        for room, group in self._driver.groups().items():
            exchanges = [one.exchange for one in self.copies(room)]
            ends = (
                any(one.result and one.result.complete for one in each.partners.values())
                for each in exchanges
            )
            if group.is_in and room in behind and (len(group.roster.active) == 1 or all(ends)):
                behind.discard(room)
            if group.is_in and (room in behind or any(one.expected for one in exchanges)):
                found.add(room)
        return found

    def rooms_of(self, device: bytes) -> list[bytes]:
        """Return the groups that a device is in, by its own word or by their logs."""
        rooms = {room for room, one in self._reports(device).items() if one.state == "in"}
        grants = ((room, one.roster.active.get(device)) for room, one in self._driver.groups().items())
        return sorted(rooms | {bytes(room) for room, one in grants if one and one.kind == "device"})

    def shares(self, room: bytes, device: bytes) -> bool:
        """Return whether this device and another are in a group as one person."""
        group = self._driver.groups().get(room)
        other = group.roster.active.get(device) if group and group.is_in else None
        return bool(group and group.own and other and other.person.key == group.own.person.key)

    def lacks_key(self, room: Room, device: bytes) -> bool:
        """Return whether a device has stored a person's key of which we have no sealed copy."""
        return not room.recoverable and self._reports(device).get(room.topic_id, Report("left")).has_key

    def removing(self, device: bytes) -> None:
        """Note what we have compared with a device, before its removal ends the connection."""
        self._at_removal[device] = self._compared(device)

    def _compared(self, device: bytes) -> dict[bytes, bool]:
        rooms = dict(self._at_removal.get(device, {}))
        for room in self.rooms_of(device):
            copies = (self._driver.state, *self.copies(room))
            rooms.setdefault(
                room, self.shares(room, device) and all(has_all_of(one, device) for one in copies)
            )
        return rooms

    async def incomplete(self, device: bytes, *, dry_run: bool = False) -> list[bytes]:
        """Return the groups of which a removed device may hold more than this one."""
        rooms, whole = self._compared(device) if dry_run else self._at_removal[device], set()
        with anyio.move_on_after(READING_S), suppress(SidecarError):
            for room, was_compared in rooms.items():
                if was_compared and (membership := self._driver.find(room)):
                    ours = Inventory(membership)
                    is_read = await ours.update() and len(ours.unopened) <= self.foreign.get(
                        (device, room), 0
                    )
                    if is_read and (not ours.files or await self._has_files(ours, device)):
                        whole.add(room)
        return sorted(rooms.keys() - whole)

    async def _has_files(self, ours: Inventory, device: bytes) -> bool:
        store, room = await self._files.blobs.transfers.loaded(), ours.topic.topic_id
        for name in ours.files.keys() - self.skipped.get((device, room), set()):
            blob_hash, is_folder = BlobHash(name[:ID_BYTES]), name[ID_BYTES]
            # Of a folder that has come only in part, the list is held as a single blob.
            is_part = is_folder and blob_hash not in store.folders.held
            is_spare = (held := store.record(blob_hash)) and held.has(room.hex(), PinKind.SPARE)
            if is_part or not (is_spare or room.hex() in store.topics_of(blob_hash)):
                return False
        return True

    def copies(self, room: bytes) -> list[LocalCopy]:
        """Return a group's history and state, as far as this device stores them."""
        return copies_of(self._files.groups.topics.get(room))

    def _reports(self, device: bytes) -> dict[bytes, Report]:
        reports = {}
        for name, value in self._driver.written_by(device).items():
            with suppress(DecodeError):
                if name.startswith(b"room/"):
                    reports[decode_name(name)[1]] = decode_report(value)
        return reports
