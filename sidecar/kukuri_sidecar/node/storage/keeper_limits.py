"""A keeper's ``--files`` and ``--expire`` as they were last in force. All functions block, and raise OSError.

The values are in the names of empty files, which take no block on a full disk.
"""

from __future__ import annotations

import os
import re
from functools import partial
from pathlib import Path
from typing import Literal

from kukuri_sidecar.node.storage.profile import FILE_MODE, with_retries

SavedOption = Literal["files", "expire"]


def read_limit(folder: Path, option: SavedOption) -> int | None:
    """Return the saved value. A copy that is laid over the folder can add one, so the highest counts."""
    return max(_saved(folder, option), default=None)


def save_limit(folder: Path, option: SavedOption, value: int | None) -> bool:
    """Replace the saved value, or with None remove it. Return whether a name has changed."""
    old, new = _saved(folder, option), [] if value is None else [value]
    if value is not None and not old:
        _path(folder, option, value).touch(FILE_MODE)
    for file in (_path(folder, option, one) for one in old if one != value):
        if value is None:
            file.unlink()
        else:
            with_retries(partial(file.replace, _path(folder, option, value)))  # Renaming needs no free inode.
    return old != new


def _saved(folder: Path, option: SavedOption) -> list[int]:
    pattern = re.compile(rf"keeper-{option}\.(0|[1-9][0-9]{{0,17}})\.limit")
    return [int(match[1]) for match in map(pattern.fullmatch, os.listdir(folder)) if match]


def _path(folder: Path, option: SavedOption, value: int) -> Path:
    return folder / f"keeper-{option}.{value}.limit"
