"""Keeps a restored device from bringing a removed key back into a group, as a thief may have that key too."""

from __future__ import annotations

import hmac
import os
from collections.abc import Collection
from contextlib import suppress
from typing import TYPE_CHECKING

from kukuri_sidecar.errors import DeviceKeyShared, StorageError
from kukuri_sidecar.node.storage.identity import RESTORED_FILE
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.wire.group_keys import NONCE_BYTES, GroupKeys

if TYPE_CHECKING:
    from kukuri_sidecar.node.storage.writer import Writer
    from kukuri_sidecar.proto.group.group import Group
    from kukuri_sidecar.wire.keys import SecretKey

MAX_LEFT = 1024  # Ours: far more groups than ever remove one device. The oldest is forgotten.
REFUSAL = (
    "this device was removed from the group, and was restored with the key of its original, so joining would "
    "let that computer back in too: restore the backup into an empty folder as a new device (`new_device`, "
    "--new-device), or if the old computer is safe, join with `same_device` (--same-device)"
)
_RESTORED = "and was restored with the key of its original"
_NEW_DEVICE = "restore the backup into an empty folder as a new device (`new_device`, --new-device)"
OF_ACCOUNT = f"this device was removed from the account, {_RESTORED}: {_NEW_DEVICE}"
OF_ANY_GROUP = (
    f"this device was removed from a group, {_RESTORED}, so the account would take in that computer too: "
    f"{_NEW_DEVICE}, or if the old computer is safe, join with `same_device`"
)


class SharedKey:
    """The device key of a profile that was restored in the ordinary way."""

    def __init__(self, profile: Profile) -> None:
        self._profile = profile
        # A leave erases the log that shows the removal, so the file has a mark for each such group.
        self._left: list[bytes] = []
        with suppress(StorageError):
            self._left = (profile.read(RESTORED_FILE) or b"").split()

    @classmethod
    def of(cls, profile: Profile) -> SharedKey | None:
        """Return None unless a restore has kept the key. Blocks."""
        return cls(profile) if os.path.lexists(profile.path / RESTORED_FILE) else None

    def was_removed(self, group: Group) -> bool:
        """Return whether this device is out of the group, and knows that its key has been removed from it."""
        if group.own:
            return False
        grants = group.log.devices_with(group.device.endpoint_id)
        return any(one.removals for one in grants) or self.has_left(group.device, group.keys.topic_id)

    def has_left(self, device: SecretKey, room: bytes) -> bool:
        """Return whether this device has left a group that had removed its key."""
        return _mark(device, room) in self._left

    def check_account(self, device: SecretKey, home: bytes, groups: Collection[Group]) -> None:
        """Raise DeviceKeyShared if the account or a group has removed the key, and not taken it back."""
        removed = [one.keys.topic_id for one in groups if self.was_removed(one)]
        if home in removed or self.has_left(device, home):
            raise DeviceKeyShared(OF_ACCOUNT)
        if removed or set(self._left) - {_mark(device, one.keys.topic_id) for one in groups}:
            raise DeviceKeyShared(OF_ANY_GROUP)

    def mark(self, offer: GroupKeys) -> None:
        """Leave the check to the members as well, since a backup may be older than the removal."""
        from kukuri_sidecar.proto.group.asking import SHARED_MARK

        if offer.refuses_shared_key and not offer.door:  # Admins get no request of a removed device anyway.
            offer.nonce = offer.nonce[:NONCE_BYTES] + SHARED_MARK

    def check(self, group: Group, offer: GroupKeys, *, is_first: bool) -> None:
        """Raise DeviceKeyShared if the removed key would ask with ``offer``. ``is_first``: a new topic."""
        from kukuri_sidecar.proto.group.asking import renewed

        if not (offer.refuses_shared_key and self.was_removed(group)):
            return
        held = group.keys
        taken = held if offer is held else renewed(group.roster, group.device.endpoint_id, held, offer)
        if is_first or (taken.ticket, taken.nonce) != (held.ticket, held.nonce):
            raise DeviceKeyShared(REFUSAL)

    async def note_leave(self, group: Group, writer: Writer) -> None:
        """Remember a removal whose log is about to be erased."""
        await writer.call(self._add, _mark(group.device, group.keys.topic_id))

    def _add(self, mark: bytes) -> None:
        if mark not in self._left:
            self._left = [*self._left, mark][-MAX_LEFT:]
            with suppress(StorageError):  # A full disk must not keep the user from leaving.
                self._profile.write(RESTORED_FILE, b"\n".join(self._left))


def _mark(device: SecretKey, room: bytes) -> bytes:
    """Return a name for the group that means nothing without the device's key, as the file is not sealed."""
    return hmac.digest(device.seed, b"removed from " + room, "sha256")[:8].hex().encode()
