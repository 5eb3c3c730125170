"""Decides which folder is an application's profile; docs/reference/profile.md explains the rules."""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.other_users import left_to_root, make_for_owner
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.wire.hashes import content_hash

# Prefix of the marker file that names a profile folder's owner. In release 0.1.0, all applications shared one
# folder. After an upgrade, the first application to start keeps that folder, and the others get new folders.
OWNER_PREFIX = "owner-"
# Matches the file names expected in a profile folder: our own files, their backups, and OS metadata files.
_EXPECTED_FILE = (
    r"lock|format|\.restoring|blobs|sealed-files|room-files\.sqlite.*|owner-.*|.*\.sidecar-tmp|(history|state)-[0-9a-f]{64}(\.[a-z]+)?\.sqlite.*"
    r"|(identity|config|topics|peers|opinions|bans|records|dht)\.json.*|storage-key\.check|host-key\.id"
    r"|enrolled-marks|enrolled\.sqlite.*"  # `rooms --ban` writes these before a keeper's first start.
    r"|\.DS_Store|\._.*|desktop\.ini|Thumbs\.db|lost\+found|System Volume Information"
)

_log = logging.getLogger(__name__)


def legacy_folder() -> Path:
    """Return the profile folder that all of a user's apps shared in release 0.1.0. Raises StorageError."""
    from platformdirs import user_data_path

    try:
        return user_data_path("kukuri-sidecar", appauthor=False)
    except RuntimeError as exc:
        raise StorageError(
            "this user has no home folder for the profile: pass `data_dir`, or set HOME", operation="open"
        ) from exc


@contextmanager
def naming(folder: Path, *, is_default: bool) -> Iterator[None]:
    """If the system refuses to open ``folder``, add to the StorageError which folder that is."""
    try:
        yield
    except StorageError as exc:
        if exc.details.get("operation") != "open" or not isinstance(exc.__cause__, OSError):
            raise
        advice = "Check `data_dir` or `--data-dir`"
        if is_default:
            advice = (
                f"The default folder is {_shown(folder)}: make it writable, or pass another as `data_dir`"
            )
        cause = exc.__cause__
        if isinstance(cause, PermissionError) and (taken := left_to_root(Path(cause.filename or folder))):
            place = _shown(taken) if is_default else "It or a folder above it"
            advice = (
                f"{place} belongs to root, as after a start with sudo: take that folder back with "
                "`sudo chown -R $USER`, or pass another as `data_dir`"
            )
        raise StorageError(f"{exc.message}. {advice}", operation="open") from exc.__cause__


def folder_name(client_name: str) -> str:
    """Derive a portable folder name from ``client_name``. A hash suffix prevents name collisions."""
    readable = "-".join(re.findall("[A-Za-z0-9]+", client_name)).lower()[:24] or "app"
    return f"{readable}-{content_hash(client_name.encode()).hex()[:16]}"


def default_folder(client_name: str, *, has_key: bool = False) -> Path:
    """Return the folder that the application would open now. Blocks; raises StorageError."""
    legacy, own = legacy_folder(), _own_folder(client_name)
    with naming(own if client_name else legacy, is_default=True):
        return legacy if not os.path.lexists(own) and _may_use(legacy, client_name, has_key) else own


def open_default(client_name: str, *, has_key: bool, storage_key: bytes | None = None) -> Profile | None:
    """Open the application's default profile folder. Blocks; raises ProfileInUse or StorageError.

    An application that supplies its own secret key (``has_key``) normally gets no folder, so we return None.
    But release 0.1.0 did create a folder for such applications, and we keep using that folder if it exists.
    """
    try:
        legacy, name = legacy_folder(), folder_name(client_name)
    except StorageError:
        if has_key:
            return None
        raise
    if default_folder(client_name, has_key=has_key) == legacy:
        profile = _open(legacy, storage_key)
        try:
            # Check again under the lock, because another application may have claimed the folder meanwhile.
            if _may_use(legacy, client_name, has_key):
                if profile.read(OWNER_PREFIX + name) is None:
                    profile.write(OWNER_PREFIX + name, b"")
                    _log.info("the profile folder kukuri-sidecar now belongs to the application %s", name)
                return profile
        except StorageError:
            profile.close()
            raise
        profile.close()
    return None if has_key else _open(_own_folder(client_name), storage_key)


def why_no_profile(folder: Path) -> str | None:
    """Return an error message if ``folder`` holds unrelated files and is not a profile, otherwise None."""
    try:
        files = _file_names(folder)
    except StorageError:
        return None  # The caller gets the same error later, when it opens the profile.
    foreign = [name for name in files if not re.fullmatch(_EXPECTED_FILE, name)]
    if not foreign or ("lock" in files and ("identity.json" in files or "topics.json" in files)):
        return None
    return f"the folder is not empty and is not a profile (it holds {foreign[0]!r}): name a new or empty one"


def _open(default: Path, storage_key: bytes | None) -> Profile:
    make_for_owner(default.parent)
    with naming(default, is_default=True):
        return Profile.open(default, storage_key)


def _shown(default: Path) -> str:
    """Spell a default folder without the user's name, because users paste errors into public reports."""
    bases = {"$XDG_DATA_HOME": os.environ.get("XDG_DATA_HOME", ""), "~": os.path.expanduser("~")}
    for name, base in bases.items():
        if os.path.isabs(base) and default.is_relative_to(base):
            is_root = Path(base) == Path(default.anchor)
            return str(default if is_root else name / default.relative_to(base))
    home = legacy_folder().parent
    return f"{os.path.relpath(default, home)} in the user's data directory"


def _own_folder(client_name: str) -> Path:
    return legacy_folder().with_name("kukuri-sidecar-apps") / folder_name(client_name)


def _may_use(legacy: Path, client_name: str, has_key: bool) -> bool:
    """Return whether the application may use ``legacy``, the profile folder of kukuri-sidecar 0.1.0.

    If the folder has an owner marker file, the marker must name this application. Without a marker, we guess
    the owner from the other files. For example, a folder with a key file cannot belong to an application that
    supplies its own key (``has_key``).
    """
    files = _file_names(legacy)
    if owners := [name for name in files if name.startswith(OWNER_PREFIX)]:
        if OWNER_PREFIX + folder_name(client_name) not in owners:
            return False
        if not has_key:
            return True
    if "identity.json" in files:
        return not has_key
    # A folder with saved topics but no key file belongs to an application that supplies its own key.
    if "topics.json" in files:
        return has_key
    return "config.json" in files or not (client_name or has_key)


def _file_names(folder: Path) -> list[str]:
    try:
        return sorted(os.listdir(folder))
    except (FileNotFoundError, NotADirectoryError):
        return []
    except OSError as exc:
        raise StorageError(f"cannot open the profile folder: {exc.strerror}", operation="open") from exc
