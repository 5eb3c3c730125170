"""Which version of the log each device has shown that it reads."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.group_log import LOG_VERSION
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId

SAVED_CHANGES = 4  # Ours: in one run, so that a device that keeps changing its word fills no disk.


class Versions:
    """A device's latest word counts, as it may have been updated or put back."""

    def __init__(self, group: Group) -> None:
        self.fresh: list[bytes] = []  # What is yet to be saved, in the form that ``load`` takes.
        self._group = group
        self._shown: dict[bytes, int] = {}
        self._changes = Counter[bytes]()

    def load(self, saved: Iterable[bytes]) -> None:
        """Take the versions of an earlier run, each a device and one byte."""
        self._shown |= {one[:ID_BYTES]: int.from_bytes(one[ID_BYTES:]) for one in saved}

    def note(self, peer: bytes, version: int) -> None:
        """Note a member's or a keeper's word."""
        version = min(version, LOG_VERSION)
        if peer in self._group.roster.active and self._shown.get(peer) != version:
            self._shown[peer] = version
            self._changes[peer] += 1
            if self._changes[peer] <= SAVED_CHANGES:
                self.fresh.append(peer + bytes([version]))

    def older(self) -> list[EndpointId]:
        """Return the devices and keepers of the group that are known to read only an earlier version."""
        return [one for one in self._others() if self._shown.get(one, LOG_VERSION) < LOG_VERSION]

    def unknown(self) -> list[EndpointId]:
        """Return those that have never shown this device their version."""
        return [one for one in self._others() if one not in self._shown]

    def _others(self) -> list[EndpointId]:
        own_id = self._group.device.endpoint_id
        return [EndpointId(one) for one in self._group.roster.active if one != own_id]
