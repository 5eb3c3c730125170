"""Who is in a group, as the host knows it, and the event that tells the changes."""

from __future__ import annotations

from typing import Literal

from kukuri_sidecar.common_types import GroupRole
from kukuri_sidecar.events import GroupChange, GroupChangedEvent
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.ids import EndpointId, TopicId


class People:
    """The persons, devices and keepers at the last ``update``."""

    def __init__(self, group: Group) -> None:
        self._group = group
        self._read()

    def update(self, topic_id: TopicId) -> GroupChangedEvent | None:
        """Follow the log, and return the event if something has changed."""
        standing, roles, devices, keepers = self.standing, self.roles, self.devices, self.keepers
        self._read()
        changes = [
            *(
                GroupChange("role" if one in roles else "joined", one.hex(), None, role)
                for one, role in self.roles.items()
                if roles.get(one) != role
            ),
            *_difference("device_added", self.devices, devices),
            *_difference("device_removed", devices, self.devices),
            *(GroupChange("removed", one.hex(), None, None) for one in roles if one not in self.roles),
            *(
                GroupChange("keeper_added", None, one.hex(), None)
                for one in self.keepers
                if one not in keepers
            ),
            *(
                GroupChange("keeper_removed", None, one.hex(), None)
                for one in keepers
                if one not in self.keepers
            ),
        ]
        is_same = not changes and standing == self.standing
        return None if is_same else GroupChangedEvent(topic_id.hex(), self.standing, changes)

    def _read(self) -> None:
        roster = self._group.roster
        self.standing = self._group.standing
        self.roles: dict[bytes, GroupRole] = {one.key: roster.role_of(one) for one in roster.persons()}
        self.devices = {key: one.person.key for key, one in roster.active.items() if one.kind == "device"}
        self.keepers = [EndpointId(key) for key, one in roster.active.items() if one.kind == "keeper"]


def _difference(
    change: Literal["device_added", "device_removed"], these: dict[bytes, bytes], those: dict[bytes, bytes]
) -> list[GroupChange]:
    return [
        GroupChange(change, person.hex(), device.hex(), None)
        for device, person in these.items()
        if those.get(device) != person
    ]
