"""Signs as the paper device while an account is unlocked. Nothing here is ever saved."""

from __future__ import annotations

from collections.abc import Collection
from typing import Literal

from kukuri_sidecar.proto.group.account import home as homes
from kukuri_sidecar.proto.group.asking import public_key
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.keyring import random_bytes
from kukuri_sidecar.proto.group.log import Grant, invited_as
from kukuri_sidecar.wire.account import SealedKey, binding, encode_label, unseal
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.group_log import LAST_MS, Confirm, Request
from kukuri_sidecar.wire.ids import ID_BYTES
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.private_topic import KEY_BYTES


class Paper(Group):
    """Writes into the log of ``home``. Call ``home.wrote`` after a step, so that it is saved as a whole."""

    def __init__(self, home: Group, key: SecretKey, labels: dict[bytes, bytes] | None = None) -> None:
        super().__init__(GroupKeys(home.keys.secret, is_keeper=False), key, home.rng, home.wall_ms, home.log)
        self.keyring.update()
        self._home = home
        self._labels = {} if labels is None else labels
        self._links: dict[Grant, str] = {}  # Each with the name for its device.
        self._opened: dict[SealedKey, bytes] = {}

    def copy_for(self, home: Group) -> Paper:
        """Return the same signer for a copy of the home."""
        copy = Paper(home, self.device, dict(self._labels))
        copy._links = {home.log.grants[one.id]: name for one, name in self._links.items()}
        return copy

    def link(
        self, role: Literal["device", "keeper"], expires_ms: int, device_name: str = ""
    ) -> tuple[bytes, bytes]:
        """Return the id and the seed of an invitation to the home."""
        name, seed = self.invite("member" if role == "device" else "keeper", 1, expires_ms)
        if role == "device":
            self._links[self.log.grants[name]] = device_name
        return name, seed

    def let_in(self, via: Grant, request: Request) -> None:
        """Admit by a link that was made here, as two unlocked devices could otherwise both honour one."""
        if via not in self._links:
            return
        # Personal keys belong to a person's key, which a restored device may share with its original.
        is_shared = any(one.person.key == request.person for one in homes.members(self.log))
        if not is_shared and homes.standings(self).get(request.device) != "removed":
            self.admit(via, request)
            self.vouch(request.device)
            self.label(request.device, self._links[via])
        self.end([via])

    def admit_own_device(self, nonce: bytes) -> None:
        """Admit the device on which the secret was entered. Nobody needs the key of its person again."""
        name, seed = self.link("device", LAST_MS)
        keys = SecretKey(seed), self._home.device, SecretKey(random_bytes(self.rng))
        key, device, person = (bytes(one.endpoint_id) for one in keys)
        self.let_in(
            self.log.grants[name], Request(key, device, person, nonce).signed(self.log.group_id, *keys)
        )

    def label(self, device: bytes, name: str) -> None:
        """Sign a device's name and the present time, so that no locked device can change them."""
        self._labels[bytes(device)] = encode_label(
            self.device, self.log.group_id, device, self.wall_ms(), name
        )

    def vouch(self, device: bytes) -> None:
        """Release a device from the recoveries so far. No withdrawal of its link puts it in doubt then."""
        made = (homes.admission_of(self.log, one) for one in self.log.devices_with(device))
        self._as_device(Confirm((self.log.group_id, *(one.id for one in made if one))))

    def tidy(self, removed: Collection[bytes]) -> None:
        """End removed devices, members who do not count and stale links, and even out the secrets."""
        log, home, members = self.log, self._home, homes.members(self.log)
        for reader, giver in ((home, self), (self, home)):
            if reader.own and giver.can_write:
                for name in reader.keyring.lacking():
                    if name in giver.keyring.secrets and name not in reader.keyring.secrets:
                        giver.share_with(reader.device.endpoint_id, [name])
                        reader.keyring.update()
        persons = {log.owner, *(one.person for one in members)}
        doomed = [one.person for one in members if one.key in removed and not homes.is_removed(log, one)]
        for one in log.devices[1:]:
            if one.kind == "keeper" and one.key in removed and not one.is_ended:
                doomed.append(one)
            elif one.kind == "device" and one not in members and self.roster.is_active(one):
                doomed.append(one if one.person in persons else one.person)
        links = (one for one in log.grants.values() if invited_as(one) == "member" and not one.is_ended)
        if doomed := [*doomed, *filter(self.obstacle, links)]:
            self.end(doomed)
        if home.own in members and home.own and homes.predates_recovery(log, home.own):
            self.vouch(home.own.key)  # Whoever has entered the secret here is no thief.

    def withdraw_links(self) -> None:
        """Withdraw the unused links for devices that were made here."""
        if unused := [one for one in self._links if not one.is_ended]:
            self.end(unused)

    def open(self, key: SealedKey) -> bytes:
        """Return the access key and the person's seed, or nothing if it is not that person's."""
        if key not in self._opened:
            plain = unseal(key.value, self.device, binding(self.log.group_id, "key", key.room))
            is_true = len(plain) == 2 * KEY_BYTES and public_key(plain[KEY_BYTES:]) == key.value[:ID_BYTES]
            self._opened[key] = plain if is_true else b""
        return self._opened[key]
