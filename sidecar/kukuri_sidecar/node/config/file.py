"""Disk access for configuration files: the one named by ``--config``, and the profile's ``config.json``."""

from __future__ import annotations

import errno
import os
import stat
from typing import NamedTuple

CONFIG_FILE = "config.json"
# A valid configuration file needs at most about 300 KB, but we use the same size limit for all our files.
MAX_CONFIG_BYTES = 8 << 20


class ConfigFile(NamedTuple):
    """The bytes of a configuration file, and the name that error messages use for the file."""

    name: str
    data: bytes


def read_bundle(path: str, *, allow_pipe: bool) -> ConfigFile:
    """Read the ``--config`` file. Raises OSError with a ``strerror`` that is ready to show to the user."""
    try:
        # Shells do not expand the tilde in --config=~/app.json.
        data = _read(os.path.expanduser(path), allow_pipe=allow_pipe)
    except OSError as exc:
        raise OSError(exc.errno, f'--config "{printable(path)}": {exc.strerror}') from None
    return ConfigFile(printable(os.path.basename(path)), data)


def read_from_profile(folder: os.PathLike[str]) -> ConfigFile | None:
    """Read a profile's configuration file; return None if it has none. Raises OSError."""
    path = os.path.join(folder, CONFIG_FILE)
    try:
        # Use lstat, so that a dangling symlink causes a read error instead of counting as "no file".
        os.lstat(path)
    except (FileNotFoundError, NotADirectoryError):
        return None
    return ConfigFile(CONFIG_FILE, _read(path, allow_pipe=False))


def _read(path: str, *, allow_pipe: bool) -> bytes:
    if not path.strip():
        raise OSError(errno.ENOENT, "the path is empty")
    try:
        mode = os.stat(path).st_mode
    except FileNotFoundError:
        raise OSError(errno.ENOENT, _why_missing(path)) from None
    if stat.S_ISDIR(mode):
        raise OSError(errno.EISDIR, "it is a folder, not a file")
    if not allow_pipe and not stat.S_ISREG(mode):
        raise OSError(errno.EINVAL, "it is a pipe or device, not a regular file")
    with open(path, "rb") as file:
        data = file.read(MAX_CONFIG_BYTES + 1)
    if len(data) > MAX_CONFIG_BYTES:
        raise OSError(errno.EFBIG, f"the file is larger than {MAX_CONFIG_BYTES >> 20} MiB")
    return data


def _why_missing(path: str) -> str:
    if os.path.islink(path):
        return "it is a symbolic link to a file that does not exist"
    # Look for a doubled file extension. That mistake is common on Windows, where Notepad appends .txt and
    # Explorer hides extensions.
    for suffix in (".txt", ".json"):
        if os.path.exists(path + suffix):
            return f"No such file, but there is one with {suffix} appended"
    return "No such file or directory"


def printable(text: str) -> str:
    """Escape invisible characters and undecodable bytes, so that an error message can show them."""
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text)
