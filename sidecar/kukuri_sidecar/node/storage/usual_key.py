"""Keeps a profile whose key the host supplies from becoming another device by mistake."""

from __future__ import annotations

import os
from contextlib import suppress

from kukuri_sidecar.errors import HostIdentity, IdentityCorrupt, StorageError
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


def require_usual_key(profile: Profile) -> None:
    """Raise HostIdentity if a start without a key from the host would make this another device. Blocks."""
    noted = _noted_id(profile)
    if noted is None:
        return
    if os.path.lexists(profile.path / IDENTITY_FILE) and _id_in_file(profile) == noted:
        return
    raise HostIdentity(
        "this profile gets its key from the application, and would be another device without it: "
        f"pass secret_key_hex again, or delete {HOST_ID_FILE} if you want that"
    )


def check_key(profile: Profile, endpoint_id: EndpointId, origin: Origin, *, has_topics: bool) -> list[str]:
    """Return warnings, and note the id of a key from the host. Blocks."""
    if origin != "host":
        # Released sidecars and backups have no such note.
        return [f"{WITHOUT_KEY}, or bring {IDENTITY_FILE} back"] * (origin == "created" and has_topics)
    noted, own = _noted_id(profile), endpoint_id.hex().encode()
    usual, has_file = noted, os.path.lexists(profile.path / IDENTITY_FILE)
    if has_file and not noted:
        with suppress(IdentityCorrupt, StorageError):
            usual = _id_in_file(profile)
    if noted != own:
        with suppress(StorageError):
            profile.write(HOST_ID_FILE, own)
    return [OTHER_KEY] * (usual not in (None, own)) + [PLAIN_KEY] * (has_file and not profile.storage_key)


def _noted_id(profile: Profile) -> bytes | None:
    with suppress(StorageError):
        return profile.read(HOST_ID_FILE)
    return None


def _id_in_file(profile: Profile) -> bytes:
    return from_profile(profile)[0].endpoint_id.hex().encode()
