"""Seals what a profile still has in plain. Each step is atomic, and each start with a key does the rest."""

from __future__ import annotations

import os
import sqlite3
from contextlib import suppress

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage import sealing
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.sealed_table import TABLE_FILE, seal_table


def seal_profile(profile: Profile, key: bytes) -> list[str]:
    """Return a warning for each file that stays plain. Raises ProfileInUse, ProfileLocked, StorageError."""
    try:
        profile.shut_out_releases()
        sealing.fitting_key(profile.path, key)  # Another process may have come in while the lock was moved.
        names = sealing.covered_files(profile.path)
    except OSError as exc:
        raise StorageError(f"cannot seal the profile: {exc.strerror}", operation="write") from exc
    profile.storage_key, warnings = key, []
    if profile.read(sealing.CHECK_FILE) != b"\n":
        profile.write(sealing.CHECK_FILE, b"\n")
    for name in names + [TABLE_FILE] * (profile.path / TABLE_FILE).is_file():
        try:
            if name == TABLE_FILE:
                seal_table(profile, key)
            else:
                _seal_file(profile, name)
        except (StorageError, sqlite3.Error) as exc:
            warnings.append(f"{name} may not be sealed, and the next start tries again: {exc}")
    return warnings


def _seal_file(profile: Profile, name: str) -> None:
    """Also renew a sealed file with a bad block, before a second one makes that a loss."""
    found = profile.read_stored(name)
    if found and not sealing.is_sound(found[0]):
        data, status = found
        profile.write(name, sealing.unseal(profile.storage_key, name, data))
        with suppress(OSError):  # A backup takes a *.corrupt file with a new date for new damage.
            os.utime(profile.path / name, ns=(status.st_atime_ns, status.st_mtime_ns))
