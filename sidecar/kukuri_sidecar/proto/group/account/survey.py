"""Gathers what a device knows of its account, and notes in the ledger what a thief could take back."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.group.account import home as homes
from kukuri_sidecar.proto.group.account.driver import Driver
from kukuri_sidecar.proto.group.account.paper import Paper
from kukuri_sidecar.proto.group.asking import public_key
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.account import (
    MAX_KEYS,
    SEALED_KEY_BYTES,
    Ledger,
    Report,
    SealedKey,
    binding,
    decode_name,
    decode_report,
    is_label,
)
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId
from kukuri_sidecar.wire.keys import verify


class Survey:
    """Valid until a log or an entry changes. Any entry may be a lie of a device that is not yet removed."""

    def __init__(self, driver: Driver, home: Group, ledger: Ledger, paper: Paper | None) -> None:
        self.driver, self.home, self.ledger, self.paper = driver, home, ledger, paper
        self.own_id, self.home_id = bytes(home.device.endpoint_id), bytes(home.log.group_id)
        self.groups = {bytes(room): one for room, one in driver.groups().items() if not one.keys.is_keeper}
        self.kept = driver.groups().keys() - self.groups.keys()  # The groups of which we are a keeper.
        self.devices = homes.standings(home)
        ledger.removed.update(one for one, standing in self.devices.items() if standing == "removed")
        self.devices.update((one, "removed") for one in ledger.removed if one in self.devices)
        self.present = {one for one, standing in self.devices.items() if standing in ("active", "held")}
        self.reports: dict[bytes, dict[bytes, Report]] = {}  # By room and device.
        self.links: dict[bytes, list[bytes]] = {}  # The sealed links for this device, by room.
        self.applying: dict[bytes, dict[bytes, bytes]] = {}  # ASKS or DEFERS, by room and device.
        self.written: dict[bytes, bytes] = {}  # Our own entries.
        self.uncopied: set[bytes] = set()  # The rooms with a key beyond its author's share.
        self._copied = Counter((one.author, one.is_copy) for one in ledger.keys.values())
        for grant in homes.members(home.log):
            is_current = home.roster.active.get(grant.key, grant) is grant
            for name, value in driver.entries(grant.person.key):
                with suppress(DecodeError):
                    self._read(grant.key, name, value, is_current=is_current)
                    if grant is home.own:
                        self.written[name] = value
        self.keys: dict[bytes, list[SealedKey]] = {}  # By room.
        for key in sorted(ledger.keys.values(), key=lambda one: one.author in ledger.removed):
            if paper is None or paper.open(key):
                self.keys.setdefault(key.room, []).append(key)
        self._read_logs()

    @property
    def is_member(self) -> bool:
        """Whether this device is in the account."""
        return self.own_id in self.present and self.home.is_in

    @property
    def rooms(self) -> list[bytes]:
        """All groups that this device or the account has."""
        known = {*self.groups, *self.ledger.rooms, *self.reports, *self.keys}
        return sorted(known - {self.home_id, *self.kept})

    def state_of(self, room: bytes, device: bytes) -> str | None:
        """Return what a device says of its place in a group."""
        report = self.ledger.rooms.get(room) if device == self.own_id else None
        report = report or self.reports.get(room, {}).get(device)
        return report.state if report else None

    def best_report(self, room: bytes) -> Report:
        """Return the report that is most likely to be true and recent."""
        reports = self.reports.get(room, {})
        order = sorted(reports, key=lambda one: (one not in self.present, reports[one].state != "in", one))
        return reports[order[0]] if order else self.ledger.rooms.get(room, Report("left"))

    def is_wanted(self, room: bytes) -> bool:
        """Return whether this device should be in a group."""
        if state := self.state_of(room, self.own_id):
            return state != "left"
        return any(self.state_of(room, one) == "in" for one in self.present)

    def other_persons(self, room: bytes) -> set[bytes]:
        """Return who the account's other devices are in a group, by its log."""
        grants = map(self.groups[room].roster.active.get, self.present - {self.own_id})
        return {one.person.key for one in grants if one and one.kind == "device"}

    def is_split(self, room: bytes) -> bool:
        """Return whether two of the account's devices are different persons in a group."""
        return bool(self.split_from(room))

    def split_from(self, room: bytes) -> list[bytes]:
        """Return the account's devices that are another person than this one in a group."""
        group = self.groups.get(room)
        if not (group and (own := group.own)):
            return []
        grants = map(group.roster.active.get, sorted(self.present))
        return [
            one.key for one in grants if one and one.kind == "device" and one.person.key != own.person.key
        ]

    def is_local(self, room: bytes) -> bool:
        """Return whether this device keeps a group to itself."""
        return room in self.groups and (room in self.ledger.local or self.is_split(room))

    def later_keys(self, room: bytes) -> list[SealedKey]:
        """Return the keys of the persons as whom a group has not removed this device, the likeliest first."""
        log, reports = self.groups[room].log, self.reports.get(room, {})
        spent = {one.person.key for one in log.devices_with(self.own_id) if one.removals}
        spent.update(one.person.key for one in log.devices if one.person.is_ended)
        current = {one.person for by, one in reports.items() if by in self.present and one.state == "in"}
        keys = (one for one in self.keys.get(room, ()) if one.value[:ID_BYTES] not in spent)
        return sorted(keys, key=lambda one: one.value[:ID_BYTES] not in current)

    def has_recovered(self, device: bytes) -> bool:
        """Return whether a device has joined by the secret, and so stores keys before anybody can know."""
        return any(map(homes.is_recovery, self.home.log.devices_with(device)))

    def causes(self, device: bytes) -> set[bytes]:
        """Return the causes for holding a device from which it has not been released."""
        return self.ledger.holds.get(device, set()) - self.ledger.releases.get(device, {}).keys()

    def _read(self, author: bytes, name: bytes, value: bytes, *, is_current: bool) -> None:
        ledger, (kind, first, second) = self.ledger, decode_name(name)
        if kind == "room":
            report = decode_report(value)
            if is_current:
                self.reports.setdefault(first, {})[author] = report
            elif report.state == "left":  # That holds when a device leaves the account and is linked again.
                self.reports.setdefault(first, {}).setdefault(author, report)
            if report.has_key:
                self._note_stored(author, first)
        elif kind == "applying" and is_current:
            self.applying.setdefault(first, {})[author] = value
        elif kind in ("key", "copy"):
            self._copy(SealedKey(first, value, author, kind == "copy"), second)
        elif kind == "link" and second == self.own_id and author in self.present:
            self.links.setdefault(first, []).append(value)
        elif kind == "label" and value > ledger.labels.get(first, b""):
            if is_label(value, homes.paper_id(self.home.log), self.home_id, first):
                ledger.labels[first] = value
        elif kind == "former" and first in self.devices and first not in ledger.former.get(author, ()):
            if verify(EndpointId(first), binding(self.home_id, kind, author), value):
                ledger.former.setdefault(author, set()).add(first)
        elif kind == "release" and second not in ledger.releases.get(first, ()):
            paper = EndpointId(homes.paper_id(self.home.log))
            if verify(paper, binding(self.home_id, kind, first, second), value):
                ledger.releases.setdefault(first, {})[second] = value

    def _note_stored(self, device: bytes, room: bytes) -> None:
        rooms = self.ledger.stored.setdefault(device, set())
        if len(rooms) < MAX_KEYS or room in self.groups:
            rooms.add(room)

    def _copy(self, key: SealedKey, name: bytes) -> None:
        if not key.is_copy:
            self._note_stored(key.author, key.room)
        if name in self.ledger.keys or len(key.value) != SEALED_KEY_BYTES:
            return
        if self._copied[key.author, key.is_copy] >= MAX_KEYS:
            self.uncopied.add(key.room)
        elif name == content_hash(key.room + key.value):
            self._copied[key.author, key.is_copy] += 1
            self.ledger.keys[name] = key

    def _read_logs(self) -> None:
        ledger = self.ledger
        for room, group in self.groups.items():
            ours = {one.person.key for one in group.log.devices_with(self.own_id)}
            for grant in (one for device in self.devices for one in group.log.devices_with(device)):
                via = group.log.via_of(grant.made[0])
                if grant.kind == "device" and (via is None or via.kind != "link"):
                    self._note_stored(grant.key, room)
                for end in grant.ends if grant.person.key in ours else ():
                    if end.chain[0] is grant.person:
                        ledger.holds.setdefault(grant.key, set()).add(end.id)
        for device in ledger.removed:  # Its disk has the keys of the devices that it was restored from.
            for original in ledger.former.get(device, ()):
                ledger.holds.setdefault(original, set()).add(device)
        self.devices.update((one, "held") for one in self.present if self.causes(one))


def has_unused_key(group: Group) -> bool:
    """Return whether a device's person key is only that of a request which the log has not admitted."""
    keys = group.keys
    return bool(keys.person and (keys.door or keys.bound)) and public_key(keys.person) not in group.log.by_key


def has_removed(group: Group, device: bytes) -> bool:
    """Return whether a group has removed a device, and has not taken it back."""
    return device not in group.roster.active and any(one.removals for one in group.log.devices_with(device))
