"""Shows the account's rules copies of the node's groups, for a dry run."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.rehearsal import copy_of
from kukuri_sidecar.rooms.account.driver import NodeDriver
from kukuri_sidecar.wire.account import Directions


class RehearsalDriver:
    """Implements ``proto.group.account.driver.Driver``. The resulting plans are never carried out."""

    def __init__(self, real: NodeDriver) -> None:
        self._real = real
        self._groups = {room: copy_of(group) for room, group in real.groups().items()}

    def groups(self) -> Mapping[bytes, Group]:
        """Return the copies."""
        return self._groups

    def entries(self, person: bytes) -> Iterable[tuple[bytes, bytes]]:
        """Return a person's real entries."""
        return self._real.entries(person)

    def directions(self, room: bytes) -> Directions:
        """Return what an invitation to the real group would say."""
        return self._real.directions(room)

    def has_contact(self, room: bytes) -> bool:
        """Return whether the real group has contact."""
        return self._real.has_contact(room)

    def has_caught_up(self, room: bytes) -> bool:
        """Return whether the real group has caught up."""
        return self._real.has_caught_up(room)

    def is_heard(self, room: bytes, record: bytes) -> bool:
        """An End that only the copy has counts as heard if a neighbour stays in the group."""
        membership = self._real.of(room)
        if record in membership.group.log.by_id:
            return membership.is_heard(record)
        return any(one in self._groups[room].roster.active for one in membership.topic.join.neighbors)
