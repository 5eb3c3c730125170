"""Seals what a profile still has in plain. Each step is atomic, and each start with a key does the rest."""

from __future__ import annotations

import logging
import os
import re
from contextlib import suppress

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage import sealing
from kukuri_sidecar.node.storage.profile import TEMPORARY_SUFFIX, Profile
from kukuri_sidecar.node.storage.sealed_table import TABLE_FILE, seal_table
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.node.storage.trouble import Trouble, trouble_of

ROOM_BYTES = 128 << 10  # Ours: enough to seal a usual profile.
_COPY = re.compile(r"(identity|groups|private-topics)\b.*\.json.*")

_log = logging.getLogger(__name__)


def seal_profile(profile: Profile, key: bytes) -> list[str]:
    """Return a warning for each file that stays plain. Raises ProfileInUse, ProfileLocked, StorageError."""
    if not profile.storage_key:  # A full disk should fail before earlier releases are shut out.
        profile.write(trial := f".room{TEMPORARY_SUFFIX}", bytes(ROOM_BYTES))
        profile.remove(trial)
    try:
        profile.shut_out_releases()
        sealing.fitting_key(profile.path, key)  # Another process may have come in while the lock was moved.
        names = sealing.covered_files(profile.path)
        copies = [one for one in sorted(os.listdir(profile.path)) if _is_plain_copy(profile, one)]
    except OSError as exc:
        raise StorageError(f"cannot seal the profile: {exc.strerror}", operation="write") from exc
    profile.storage_key = key
    warnings = [
        f"{one!r} may hold keys, and is not sealed, as another program made it: delete it" for one in copies
    ]
    if profile.read(sealing.CHECK_FILE) != b"\n":
        profile.write(sealing.CHECK_FILE, b"\n")
    for name in names + [TABLE_FILE] * (profile.path / TABLE_FILE).is_file():
        try:
            if name == TABLE_FILE:
                seal_table(profile, key)
            else:
                _seal_file(profile, name)
        except (StorageError, sqlite3.Error) as exc:
            if trouble_of(exc) is Trouble.FULL:
                raise StorageError(
                    "cannot finish sealing the profile: free some space", operation="write"
                ) from exc
            warnings.append(f"{name} may not be sealed, and the next start tries again: {exc}")
    for warning in warnings:  # Few hosts look at the result of `initialize`.
        _log.warning("%s", warning)
    return warnings


def _is_plain_copy(profile: Profile, name: str) -> bool:
    if _COPY.fullmatch(name) and not sealing.covers(name):
        with suppress(StorageError):
            return not (profile.read(name) or b"").startswith(sealing.MAGIC)
    return False


def _seal_file(profile: Profile, name: str) -> None:
    """Also renew a sealed file with a bad block, before a second one makes that a loss."""
    found = profile.read_stored(name)
    if found and not sealing.is_sound(found[0]):
        data, status = found
        profile.write(name, sealing.unseal(profile.storage_key, name, data))
        with suppress(OSError):  # A backup takes a *.corrupt file with a new date for new damage.
            os.utime(profile.path / name, ns=(status.st_atime_ns, status.st_mtime_ns))
