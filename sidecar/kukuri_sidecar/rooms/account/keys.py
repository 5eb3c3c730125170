"""Tells whether the account holds a person's key anywhere but on this device."""

from __future__ import annotations

from kukuri_sidecar.rooms.account.driver import NodeDriver
from kukuri_sidecar.wire.account import encode_name
from kukuri_sidecar.wire.ids import ID_BYTES


class Keys:
    """A keeper publishes nothing, so it counts once it has all that this device has published."""

    def __init__(self, driver: NodeDriver) -> None:
        self._driver = driver

    async def is_elsewhere(self, room: bytes, person: bytes) -> bool:
        """Return whether another device or a keeper has the sealed key of this person."""
        persons = {(bytes(room), bytes(person))}
        return self._are_elsewhere(persons, False) or self._are_elsewhere(persons, await self.is_home_sent())

    def has(self, room: bytes, person: bytes) -> bool:
        """Return whether the account has this person's key, if only here. Leaving a group keeps that copy."""
        keys = self._driver.ledger.keys.values()
        return any(one.room == room and one.value[:ID_BYTES] == person for one in keys)

    def hands_to(self, device: bytes) -> bool:
        """Return whether a device is in the account, and that passes private messages on."""
        return self._driver.ledger.private_messages and device in self._driver.home.group.roster.active

    async def is_home_sent(self) -> bool:
        """Wait up to 2 s for a neighbour to take what this device has written to the home."""
        return await self._driver.home.topic.would_hand_over()

    def has_last_copy(self, *, is_home_sent: bool) -> bool:
        """Return whether erasing the home erases a last key. The entry of a joined group has its own copy."""
        driver = self._driver
        keys = (one for one in driver.ledger.keys.values() if one.room not in driver.groups())
        return not self._are_elsewhere({(one.room, one.value[:ID_BYTES]) for one in keys}, is_home_sent)

    def _are_elsewhere(self, persons: set[tuple[bytes, bytes]], is_home_sent: bool) -> bool:
        home = self._driver.home.group
        own_id, paper = home.device.endpoint_id, home.log.devices[:1]
        others = [key for key, one in home.roster.active.items() if key != own_id and one not in paper]
        lacking = persons.difference(*map(self._published_by, others))
        return not lacking or (is_home_sent and bool(others) and lacking <= self._published_by(own_id))

    def _published_by(self, device: bytes) -> set[tuple[bytes, bytes]]:
        entries = self._driver.written_by(device)
        return {
            (key.room, key.value[:ID_BYTES])
            for name, key in self._driver.ledger.keys.items()
            if encode_name("key", key.room, name) in entries or encode_name("copy", key.room, name) in entries
        }
