"""Gives a restored profile a device key of its own, or notes that it shares the key of its original."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from random import SystemRandom

from kukuri_sidecar.errors import DecodeError, HostIdentity, StorageError
from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.node.storage import identity
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.notes import Note
from kukuri_sidecar.proto.group import asking
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.rooms.groups.log_file import LogFile
from kukuri_sidecar.rooms.groups.names import log_name
from kukuri_sidecar.rooms.persistence.memory import Memory, split_homes
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.group_log import encode_record
from kukuri_sidecar.wire.keys import SecretKey

THIEF_STAYS = Note(
    "old_device_stays",
    "this is a new device, but the old one is not shut out: if it was stolen, the thief stays in each group "
    "until an admin removes you as a person, and you then need a new invitation",
)
OWNED = Note(
    "owned_groups",
    "catch up with a member before you remove the old device, or you undo what it has done since the backup; "
    "an owner cannot be removed, so after a theft replace these groups with new ones",
)
KEYLESS = Note(
    "backup_lacks_person_keys",
    "the backup lacks a person's key for these groups, so join with a recovery key, link or invitation",
)
OUTSIDE_ACCOUNT = Note(
    "restored_outside_account",
    "this device is not in the account yet: enter the recovery secret, then remove the old one",
)
SHARED_KEY = Note(
    "topic_keys_shared",
    "nobody can be removed from these private topics, so after a theft replace them with new ones",
)


def settle_device(folder: Path, *, is_new: bool, storage_key: bytes | None = None) -> list[Note]:
    """Finish an unpacked backup, and return warnings. Raises HostIdentity, IdentityCorrupt, StorageError."""
    profile = Profile(folder, -1, storage_key=storage_key)  # The restore holds the lock of the folder above.
    if not is_new:
        profile.write(identity.RESTORED_FILE, b"")
        return []
    if not (folder / identity.IDENTITY_FILE).exists():
        raise HostIdentity(
            "the application supplies this profile's key, so a restore cannot make it a new device: restore "
            "it as it is, and have the application supply another key"
        )
    former = [identity.from_profile(profile)[0], *identity.former_keys(profile)]
    device = SecretKey(os.urandom(identity.SEED_BYTES))
    names: dict[Note, dict[str, str | None]] = {}
    homes, topics = split_homes(Memory(profile).topics())
    for topic in topics:
        if keys := topic.keys:
            warning = _move(profile, keys, former, device) if isinstance(keys, GroupKeys) else SHARED_KEY
            if warning:
                names.setdefault(warning, {})[topic.topic_id] = topic.name
    identity.replace(profile, device, former)
    of_topics = (warning.about(some) for warning, some in names.items())
    return [THIEF_STAYS, *of_topics, *[OUTSIDE_ACCOUNT] * len(homes)]


def _move(profile: Profile, keys: GroupKeys, former: list[SecretKey], device: SecretKey) -> Note | None:
    """Have an owner's old device admit the new one, as there may be nobody else. Return a warning."""
    group, file = Group(keys, former[0], SystemRandom(), wall_ms), LogFile(profile, log_name(keys.topic_id))
    group.keyring.former = former[1:]
    for content in filter(None, file.read()):
        with suppress(DecodeError):
            group.log.add(content, is_trusted=True)
    # Anybody else may have been removed since the backup, and would never learn that the admission is void.
    if not asking.holds_owner_key(group.log, keys):
        # A device that had applied, and then came by a link, keeps a key that is nobody's.
        is_unused = keys.bound and asking.public_key(keys.person) not in group.log.by_key
        return None if keys.person and not is_unused else KEYLESS
    size, request = len(group.log.entries), asking.by_ticket(group.roster, device, keys)[0]
    if group.can_write and (via := group.judge(request)[0]):
        group.admit(via, request)
        if trouble := file.append([encode_record(one.record) for one in group.log.entries[size:]]):
            raise StorageError(f"the backup was not restored, as {trouble}", operation="write")
    return OWNED
