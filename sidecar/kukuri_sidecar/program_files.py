"""Keeps the PyInstaller build running when an update replaces or deletes its folder.

Many modules are imported on first use, by which time their files may be gone or belong to another version. We
therefore keep the code files open. When an import finds that a file was replaced, we copy the open files to a
temporary folder. All later imports read that copy.
"""

from __future__ import annotations

import _imp
import atexit
import os
import sys
import time
from collections.abc import Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder
from io import FileIO
from typing import NoReturn, Protocol

_CODE_SUFFIXES = {"so", "dylib", "pyd", "dll", "zip"}
_COPY_BYTES = 1 << 16
_IMPORT_PAUSE_S = 0.1  # On Windows, we give running imports this long to finish before we end the process.


class ModuleArchive(Protocol):
    """PyInstaller's reader for the Python modules inside the executable."""

    toc: dict[str, object]
    # The path of the executable. PyInstaller reopens this path for every import.
    _filename: str


def keep_open() -> None:
    """Keep a PyInstaller build's code files open, so that imports survive an update of the program.

    Does nothing when the program runs from source.
    """
    if hasattr(sys, "_MEIPASS"):
        finder = OriginalCodeFinder(sys._MEIPASS, sys.modules["pyimod02_importers"].pyz_archive)
        sys.meta_path.insert(sys.meta_path.index(PathFinder), finder)
        atexit.register(_remove_copy)


def exit_now(code: int) -> NoReturn:
    """Delete any temporary copy of the program's files, then end the process with ``os._exit``."""
    try:
        _remove_copy()
        if sys.platform == "win32":
            # Under Wine, exiting while another thread imports a module can hang. Block new imports, and give
            # running imports time to finish.
            _imp.acquire_lock()
            time.sleep(_IMPORT_PAUSE_S)
    finally:
        os._exit(code)


def _remove_copy() -> None:
    for finder in sys.meta_path:
        if isinstance(finder, OriginalCodeFinder) and finder.copy is not None:
            import shutil

            shutil.rmtree(finder.copy, ignore_errors=True)


class OriginalCodeFinder:
    """Import hook that keeps loading the original modules after the program is updated on disk."""

    def __init__(self, folder: str, archive: ModuleArchive) -> None:
        self._folder = folder
        self._archive = archive
        self._executable = FileIO(archive._filename)
        self._libraries = {path: FileIO(path) for path in _libraries(folder)}
        self.copy: str | None = None

    def find_spec(
        self, name: str, path: Sequence[str] | None, _target: object = None, /
    ) -> ModuleSpec | None:
        """Find a module, or return None to let PyInstaller import it.

        If an update has replaced the program's files, our open handles still give the old contents. We copy
        those contents to a temporary folder and search there.
        """
        # No lock is needed: Python holds its global import lock while it calls this method.
        if self.copy is None and any(map(_is_replaced, self._files_of(name))):
            self.copy = self._make_copy()
        if self.copy is None or name in self._archive.toc:
            return None
        return PathFinder.find_spec(
            name, [one.replace(self._folder, self.copy, 1) for one in path or sys.path]
        )

    def _files_of(self, module: str) -> list[FileIO]:
        """Return the files that could contain ``module``."""
        if module in self._archive.toc:
            return [self._executable]
        stem = f"{os.sep}{module.rpartition('.')[2]}."
        return [file for path, file in self._libraries.items() if stem in path or path.endswith(".zip")]

    def _make_copy(self) -> str:
        # Our open handles still give the old contents of the files that the update replaced. Do not import
        # anything here, not even tempfile or shutil: the import would read the new files.
        temporary = os.environ.get("TMPDIR") or os.environ.get("TEMP") or "/tmp"  # noqa: S108
        copy = os.path.join(temporary, f"kukuri-sidecar-{os.urandom(8).hex()}")
        os.mkdir(copy, 0o700)
        for path, file in self._libraries.items():
            _save(file, path.replace(self._folder, copy, 1))
        executable = os.path.join(copy, "executable")
        _save(self._executable, executable)
        self._archive._filename = executable
        return copy


def _libraries(folder: str) -> Iterator[str]:
    for parent, _, names in os.walk(folder):
        yield from (os.path.join(parent, name) for name in names if _CODE_SUFFIXES & set(name.split(".")[1:]))


def _is_replaced(file: FileIO) -> bool:
    try:
        return not os.path.samestat(os.stat(file.name), os.fstat(file.fileno()))
    except OSError:
        return True


def _save(source: FileIO, path: str) -> None:
    os.makedirs(os.path.dirname(path), exist_ok=True)
    source.seek(0)
    with open(path, "wb") as target:
        while chunk := source.read(_COPY_BYTES):
            target.write(chunk)
