"""Which version of the log each device has shown that it reads, and who has written a later one."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from kukuri_sidecar.errors import NotPermitted
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.group_log import LOG_VERSION
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId

NAMED_DEVICES = 10  # Ours: a message must stay readable, and the error's details have all.
SAVED_CHANGES = 4  # Ours: in one run, so that a device that keeps changing its word fills no disk.


class Versions:
    """A device's latest word counts, as it may have been updated or put back."""

    def __init__(self, group: Group) -> None:
        self.fresh: list[bytes] = []  # What is yet to be saved, in the form that ``load`` takes.
        self._group = group
        self._shown: dict[bytes, int] = {}
        self._changes = Counter[bytes]()
        self._later: set[bytes] = set()  # The saved ones of the log's ``unknown_signers``.

    def load(self, saved: Iterable[bytes]) -> None:
        """Take the versions of an earlier run, each a device or a signer's grant, and one byte."""
        log = self._group.log
        for name, version in ((one[:ID_BYTES], int.from_bytes(one[ID_BYTES:])) for one in saved):
            if name not in log.grants:
                self._shown[name] = version
            elif version > LOG_VERSION:
                log.unknown_signers[name] = None
                self._later.add(name)

    def note_later(self) -> bool:
        """Note who has signed a record that we can neither read nor store; return whether that is news."""
        names = [one for one in self._group.log.unknown_signers if one not in self._later]
        self._later.update(names)
        self.fresh += [one + bytes([LOG_VERSION + 1]) for one in names]
        return bool(names)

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

    def require_for_promotion(self, person: bytes) -> None:
        """Raise NotPermitted if the first Promote may cut off a device that the fence does not stop."""
        roster = self._group.roster

        def matters(device: bytes) -> bool:
            grant = roster.active[device]
            return grant.kind == "keeper" or grant.person.key == person or roster.is_admin(grant.person.key)

        older, unknown = self.older(), list(filter(matters, self.unknown()))
        causes = [
            f"{text}: {', '.join(one.short() for one in devices[:NAMED_DEVICES])}"
            for text, devices in (
                ("these are too old", older),
                ("these have not shown their version", unknown),
            )
            if devices
        ]
        if causes:
            text = (
                f"a second owner needs version 0.12.0 on all devices, but {' and '.join(causes)}; "
                "have them update and come online, remove them, or pass `force`"
            )
            raise NotPermitted(text, needs="update", endpoint_ids=[one.hex() for one in (*older, *unknown)])

    def _others(self) -> list[EndpointId]:
        own_id = self._group.device.endpoint_id
        return [EndpointId(one) for one in self._group.roster.active if one != own_id]
