"""Decides when a device opens private messages by other keys than its own, and when it hands them over."""

from __future__ import annotations

from copy import copy
from functools import partial
from typing import TYPE_CHECKING

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.events import GroupChangedEvent
from kukuri_sidecar.node.storage.writer import Writer
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.log import Grant
from kukuri_sidecar.proto.group.private import is_first_device
from kukuri_sidecar.rooms.groups.log_file import NOTE, LogFile
from kukuri_sidecar.rooms.history.history import history_of

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.groups.handover import Handover
    from kukuri_sidecar.rooms.groups.opener import Opener


class Conversations:
    """Call ``update`` when the log or the keys may have changed.

    ``notes`` are saved in the log's file. Each is the id of a link that has promised a handover, that of
    a device's grant that has got one, or the public key of a person whose key the host has exported.
    """

    def __init__(
        self,
        topic: Topic | None,
        group: Group,
        access: GroupAccess,
        topics: Topics,
        file: LogFile | None,
        writer: Writer,
    ) -> None:
        self.notes: list[bytes] = []
        self._topic, self._group, self._access, self._topics = topic, group, access, topics
        self._file, self._writer = file, writer
        self._opener: Opener | None = None
        self._handover: Handover | None = None

    def update(self) -> None:
        """Start what has become necessary."""
        group = self._group
        if (history := history_of(self._topic)) is None:
            return
        if self._opener is None and self._has_come_later():
            from kukuri_sidecar.rooms.groups.opener import Opener

            self._opener = Opener(history, group, self._access)
        if self._opener:
            self._opener.committed()
        if history.topic.is_open and (heir := self.next_heir()):
            from kukuri_sidecar.rooms.groups.handover import Handover

            self._handover = self._handover or Handover(history, self._access, self._topics, self._handed)
            self._handover.start(heir)

    async def promise(self, link: bytes) -> None:
        """Hand over to the device that will come by a link. Raises StorageError."""
        if self._file and (trouble := await self._writer.call(self._file.append, [NOTE + link])):
            raise StorageError(f"no link was made, as {trouble}", operation="write")
        self.notes.append(link)

    async def note_export(self, person: bytes) -> None:
        """Remember that the host has a person's key. If the disk fails, a later leave asks for it again."""
        if not self.is_exported(person):
            self.notes.append(person)
            if self._file:
                await self._writer.call(self._file.append, [NOTE + person])

    def is_exported(self, person: bytes) -> bool:
        """Return whether ``note_export`` has been called for a person."""
        return person in self.notes

    async def secure(self) -> None:
        """Make the stored messages readable without the person's key. Raises StorageError."""
        self.update()
        if self._opener:
            await self._opener.secure()

    def seen_in(self, group: Group) -> Conversations:
        """Return a view that reads ``heirs`` and ``has_open_promise`` from a copy of the group."""
        view = copy(self)
        view._group = group
        return view

    @property
    def has_open_promise(self) -> bool:
        """Whether a link that has promised a handover can still be used."""
        return any(not self._group.obstacle(link) for link in self._promises())

    def heirs(self) -> list[Grant]:
        """Return the devices that still wait for a handover, also after this one has left."""
        roster, own_id = self._group.roster, self._group.device.endpoint_id
        users = [*(one for link in self._promises() for one in roster.users_of(link)), *self._kin_by_key()]
        return [
            one for one in users if one.key != own_id and roster.is_active(one) and one.id not in self.notes
        ]

    def next_heir(self) -> Grant | None:
        """Return a device whose handover can be made now."""
        # If a link was used twice, one of the two may be a thief, so both wait for an admin's decision.
        sure = (one for one in self.heirs() if not self._group.roster.is_excess(one))
        is_held = self._group.device.endpoint_id not in self._group.kin
        due = (one for one in sure if not (is_held and one in self._kin_by_key()))
        return next(due, None) if self._group.own else None

    def _kin_by_key(self) -> list[Grant]:
        """Return the account's devices that have come by our person's key, and so without a promise."""
        group, person = self._group, self._access.own_persons[:1]
        kin = filter(None, map(group.roster.active.get, sorted(group.kin)))
        return [
            one for one in kin if one.person.key in person and group.log.via_of(one.made[0]) is one.person
        ]

    def _promises(self) -> list[Grant]:
        own, grants = self._group.own, filter(None, map(self._group.log.grants.get, self.notes))
        return [one for one in grants if one.kind == "link" and (own is None or one.person is own.person)]

    def _has_come_later(self) -> bool:
        devices = (self._group.device, *self._group.keyring.former)
        grants = (grant for one in devices for grant in self._group.log.devices_with(one.endpoint_id))
        return any(one.kind == "device" and not is_first_device(one) for one in grants)

    def _handed(self, device: bytes) -> None:
        self.notes.append(device)
        if self._file:  # If this fails, the next run hands over again.
            self._writer.submit(partial(self._file.append, [NOTE + device]))
        if history := history_of(self._topic):
            history.topic.context.emit(
                GroupChangedEvent(history.topic.topic_id.hex(), self._group.standing, [])
            )
        self.update()
