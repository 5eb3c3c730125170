"""Reads what one group holds on this device: the files that it names, and its private messages."""

from __future__ import annotations

import json
from contextlib import suppress

import anyio

from kukuri_sidecar.rooms.groups.membership import Membership
from kukuri_sidecar.rooms.history.steps import PAUSE_S
from kukuri_sidecar.rooms.room_files.scanner import Scanner
from kukuri_sidecar.wire.envelope import Envelope
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.history import position_of
from kukuri_sidecar.wire.private_files import Lock, locks_in

POLL_S = 0.1
NAME_CHARS = 255  # No file system has longer names, and a member may write anything.


class Inventory(Scanner):
    """Call ``update`` before looking at it."""

    def __init__(self, membership: Membership) -> None:
        super().__init__(membership.topic)
        self.membership = membership
        self.files: dict[bytes, tuple[str, Lock | None]] = {}  # The tickets, by the files' names.
        self.shared_as: dict[str, str] = {}  # The names that authors have given, by ticket.
        self.opened: set[bytes] = set()  # The positions of private messages.
        self.unopened: set[bytes] = set()  # Nothing shows whether these are for us or for others.
        self.has_earlier = False  # Whether some are of an earlier person, which a handover may not cover.
        self.attach()

    @property
    def digest(self) -> bytes:
        """Equal on two devices that can read the same private messages."""
        return content_hash(b"".join(sorted(self.opened)))

    @property
    def ends(self) -> tuple[int, ...]:
        """Changes with each message or write that the group's stores take."""
        return tuple(one.store.last for one in self.copies.values())

    async def update(self) -> bool:
        """Read on to the end, and return whether all could be read."""
        for copy in self.copies.values():
            await copy.settle()
        history = self.history
        while history and history.opener and history.opener.is_before(history.store.last):  # noqa: ASYNC110
            await anyio.sleep(POLL_S)
        while self.is_behind:
            for found in self.read():
                locks = locks_in(found.payload)
                if found.tickets:
                    with suppress(ValueError, RecursionError):  # A payload need not be JSON.
                        json.loads(found.payload, object_hook=self._note_name)
                self.files.update(
                    (name, (one, locks.get(name))) for name, one in found.tickets.items() if one
                )
            await anyio.sleep(PAUSE_S)
        return self.is_sound

    def _note_name(self, fields: dict[str, object]) -> None:
        ticket, name = fields.get("ticket"), fields.get("name")
        if isinstance(ticket, str) and isinstance(name, str) and name:
            self.shared_as.setdefault(ticket, name[:NAME_CHARS].encode(errors="replace").decode())

    def _payload(self, envelope: Envelope) -> bytes:
        access = self.membership.access
        if (payload := access.open(envelope)) is not None:
            return payload
        if opened := access.open_private(envelope):
            self.opened.add(position_of(envelope))
            self.unopened.discard(position_of(envelope))
            self.has_earlier |= access.own_persons[0] not in (envelope.person, opened.to_person)
            return opened.payload
        if (layer := access.layer_of(envelope)) and not layer.handed_over(self.membership.group.device):
            self.unopened.add(position_of(envelope))
        return b""
