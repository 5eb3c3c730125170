"""Keeps a start under sudo from locking a user out of the folder that all her apps share."""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from pathlib import Path


def make_for_owner(folder: Path) -> None:
    """As root, make the missing folders of this path for the user in whose folder they lie."""
    if sys.platform == "win32":
        return
    with suppress(OSError):  # Whoever then uses the folder reports what is wrong with it.
        existing = next(one for one in (folder, *folder.parents) if one.exists())
        if os.geteuid() != 0 or existing.stat().st_uid == 0:
            return
        # That user could swap a folder for a link meanwhile, so each step goes by a descriptor.
        parent = os.open(existing, os.O_RDONLY | os.O_DIRECTORY)
        try:
            owner = os.fstat(parent)
            for name in folder.relative_to(existing).parts:
                os.mkdir(name, dir_fd=parent)
                made = os.open(name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
                os.close(parent)
                parent = made
                os.fchown(made, owner.st_uid, owner.st_gid)
        finally:
            os.close(parent)


def left_to_root(path: Path) -> Path | None:
    """Return the topmost folder of this path that belongs to root, although it lies in one of ours."""
    if sys.platform == "win32" or os.geteuid() == 0:
        return None
    is_in_ours = False
    for folder in (*reversed(path.parents), path):
        try:
            uid = folder.stat().st_uid
        except OSError:
            return None
        if uid == 0 and is_in_ours:
            return folder
        is_in_ours = uid == os.geteuid()
    return None
