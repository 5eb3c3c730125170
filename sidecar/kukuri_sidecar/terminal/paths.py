"""The paths that commands are given. JSON cannot carry one that is not UTF-8, so it gets a link."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from kukuri_sidecar.terminal.decoding import UNDECODED, UnusableInput
from kukuri_sidecar.wire.collection import as_text


def absolute(path: str) -> Path:
    """Return the path without ``~`` and ``..``. Raises UnusableInput."""
    return Path(os.path.abspath(anchored(os.path.expanduser(path))))


def anchored(path: str) -> Path:
    """Return the path from the root, as it was typed. Raises UnusableInput."""
    try:
        return Path(path).absolute()
    except FileNotFoundError:
        raise UnusableInput(
            "the current folder has been deleted: change to another, or give an absolute path"
        ) from None


def is_text(path: Path | str) -> bool:
    """Return whether a path is UTF-8."""
    return not UNDECODED.search(str(path))


@contextmanager
def reachable(path: Path) -> Iterator[Path]:
    """Yield a path in UTF-8 that leads to the same file or folder. Raises UnusableInput."""
    if is_text(path):
        yield path
        return
    with tempfile.TemporaryDirectory(prefix="kukuri-link-") as folder:
        link = Path(folder, as_text(path.name))
        try:
            link.symlink_to(path, target_is_directory=path.is_dir())
        except OSError as exc:
            raise UnusableInput(
                f"the path is not UTF-8, and no link to it can be made: {exc.strerror}"
            ) from None
        yield link
