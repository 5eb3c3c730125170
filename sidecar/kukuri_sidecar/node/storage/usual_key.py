"""Warns when a profile whose key the host supplies is started as another device."""

from __future__ import annotations

import os
from contextlib import suppress

from kukuri_sidecar.errors import IdentityCorrupt, StorageError
from kukuri_sidecar.node.storage.identity import IDENTITY_FILE, Origin, from_profile
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.wire.ids import EndpointId

HOST_ID_FILE = "host-key.id"
WITHOUT_KEY = (
    "this profile was started without its usual key, so it is now another device: pass secret_key_hex again"
)
OTHER_KEY = "secret_key_hex is not the key that this profile had before, so it is now another device"
PLAIN_KEY = (
    f"{IDENTITY_FILE} still holds a private key in plain, although secret_key_hex is given: "
    "seal the profile with storage_key_hex"
)


def check_key(profile: Profile, endpoint_id: EndpointId, origin: Origin, *, has_topics: bool) -> list[str]:
    """Return warnings, and note the id of a key from the host. Blocks."""
    noted, own = None, endpoint_id.hex().encode()
    with suppress(StorageError):
        noted = profile.read(HOST_ID_FILE)
    if origin != "host":
        if noted not in (None, own):
            return [f"{WITHOUT_KEY}, or delete {HOST_ID_FILE} if you want that"]
        # Released sidecars and backups have no such note.
        return [f"{WITHOUT_KEY}, or bring {IDENTITY_FILE} back"] * (origin == "created" and has_topics)
    usual, has_file = noted, os.path.lexists(profile.path / IDENTITY_FILE)
    if has_file and not noted:
        with suppress(IdentityCorrupt, StorageError):
            usual = from_profile(profile)[0].endpoint_id.hex().encode()
    if noted != own:
        with suppress(StorageError):
            profile.write(HOST_ID_FILE, own)
    return [OTHER_KEY] * (usual not in (None, own)) + [PLAIN_KEY] * (has_file and not profile.storage_key)
