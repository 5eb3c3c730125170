"""Keeps the copies of stored files that a host gets, so that saving one cannot spoil the store's data.

Everything here blocks.
"""

from __future__ import annotations

import os
import re
import shutil
import stat
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from kukuri_sidecar.rooms.blobs.long_paths import LONG_CHARS, extended
from kukuri_sidecar.rooms.blobs.ownership import is_plain
from kukuri_sidecar.rooms.blobs.web_mark import mark_as_downloaded

SUBFOLDER = "aliases-1"
# A stranger chooses the extension, so web pages, SVG, programs, archives and formats with macros are missing.
SAFE_EXTENSIONS = (
    *("avif", "bmp", "gif", "heic", "heif", "jpeg", "jpg", "jxl", "png", "tif", "tiff", "webp"),
    *("aac", "flac", "m4a", "mp3", "oga", "ogg", "opus", "wav"),
    *("avi", "m4v", "mkv", "mov", "mp4", "mpeg", "mpg", "ogv", "webm"),
    *("docx", "pdf", "pptx", "txt", "xlsx"),
)
NO_EXTENSION, OF_FOLDER = "data", "files"
# A copy is dated before its data, so that every edit changes its time, even on FAT.
_EARLIER_NS = 2_000_000_000
_NAME = re.compile(rf"[0-9a-f]{{64}}\.({'|'.join((*SAFE_EXTENSIONS, NO_EXTENSION, OF_FOLDER))})")


def safe_extension(text: str) -> str:
    """Return the extension in ``JPG``, ``.jpg`` or ``rose.jpg`` if it is listed, or else a neutral one."""
    extension = text.rpartition(".")[2].lower()
    return extension if extension in SAFE_EXTENSIONS else NO_EXTENSION


def of(data: Path) -> list[Path]:
    """Return the copies of a ``<hash>.data``."""
    home = data.with_name(SUBFOLDER)
    possible = (home / f"{data.stem}.{extension}" for extension in (*SAFE_EXTENSIONS, NO_EXTENSION))
    return list(filter(is_plain, possible)) if is_home(home) else []


def all_in(store: Path, skips: Callable[[os.DirEntry[str]], bool] = lambda _entry: False) -> list[Path]:
    """Return the copies of all blobs and folders, except those that the caller ``skips``."""
    if not is_home(store / SUBFOLDER):
        return []
    with os.scandir(store / SUBFOLDER) as entries:
        named = [Path(one) for one in entries if _NAME.fullmatch(one.name) and not skips(one)]
    return [file for file in named if is_plain(file) or (file.suffix == f".{OF_FOLDER}" and is_home(file))]


def is_home(path: Path) -> bool:
    """Return whether this is a folder, and no link to one."""
    return path.is_dir() and not path.is_symlink()


def is_fresh(copy: Path, data: Path, size: int | None = None) -> bool:
    """Return whether a copy is as ``finish`` has left it. Its ``size`` is by default that of the data."""
    if not is_plain(copy):
        return False
    found, source = copy.stat(), data.stat()
    wanted = source.st_size if size is None else size, source.st_mtime_ns - _EARLIER_NS
    return (found.st_size, found.st_mtime_ns) == wanted


def finish(copy: Path, data: Path) -> None:
    """Give a complete copy its mark, time and mode."""
    mark_as_downloaded(copy)
    with suppress(OSError):  # Then it is made anew at each call.
        os.utime(copy, ns=(time_ns := data.stat().st_mtime_ns - _EARLIER_NS, time_ns))
    protect(copy)


def protect(file: Path) -> None:
    """Make a file read-only, except on Windows, where no version of the sidecar could delete it then."""
    if sys.platform != "win32":
        with suppress(OSError):  # Some file systems have no modes.
            file.chmod(stat.S_IRUSR)


def delete(copies: Iterable[Path]) -> None:
    """Delete copies, and with the last one their folder."""
    for copy in copies:
        with suppress(OSError):  # Windows keeps a file that a viewer has open; the next load deletes it.
            if is_home(copy):
                shutil.rmtree(extended(copy, LONG_CHARS))
            else:
                copy.unlink()
            copy.parent.rmdir()
