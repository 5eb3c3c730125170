"""Keeps the PyInstaller build running when an update replaces or deletes its folder.

Many modules are imported on first use, by which time their files may be gone or belong to another version. We
therefore keep the code files open. Once an import finds that a file was replaced, all imports use the open
files. Linux has a path for each of them. Other systems need a copy in the temporary folder.
"""

from __future__ import annotations

import _imp
import atexit
import os
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from importlib.machinery import EXTENSION_SUFFIXES, ExtensionFileLoader, ModuleSpec, PathFinder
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
        if isinstance(finder, OriginalCodeFinder):
            finder.copies.remove()


class OriginalCodeFinder:
    """Import hook that keeps loading the original modules after the program is updated on disk.

    Nothing that it calls may import a module, not even tempfile or shutil: that would read the new files.
    """

    def __init__(self, folder: str, archive: ModuleArchive) -> None:
        self._archive = archive
        self._executable = FileIO(archive._filename)
        self._libraries = {path: FileIO(path) for path in _libraries(folder)}
        self._shared = [file for path, file in self._libraries.items() if _is_shared_library(path)]
        self._is_updated = False
        self._unloaded = {os.fsencode(os.path.basename(file.name)) + b"\0": file for file in self._shared}
        self.copies = _Copies(folder, self._executable, list(self._libraries.values()))

    def find_spec(
        self, name: str, path: Sequence[str] | None, _target: object = None, /
    ) -> ModuleSpec | None:
        """Find a module, or return None to let PyInstaller import it."""
        # No lock is needed: Python holds its global import lock while it calls this method.
        self._is_updated = self._is_updated or any(map(_is_replaced, self._files_of(name)))
        if not self._is_updated:
            return None
        if name in self._archive.toc:
            self._archive._filename = self._path_of(self._executable)
            return None
        return next(filter(None, (self._find_in(place, name) for place in path or sys.path)), None)

    def _files_of(self, module: str) -> list[FileIO]:
        """Return the files that an import of ``module`` could read."""
        if module in self._archive.toc:
            return [self._executable]
        stem = f"{os.sep}{module.rpartition('.')[2]}."
        own = [file for path, file in self._libraries.items() if stem in path or path.endswith(".zip")]
        return own + self._shared

    def _find_in(self, place: str, module: str) -> ModuleSpec | None:
        start, suffix, inner = place.rpartition(".zip")
        if file := self._libraries.get(start + suffix):
            return PathFinder.find_spec(module, [self._path_of(file) + inner])
        for suffix in EXTENSION_SUFFIXES:
            if file := self._libraries.get(os.path.join(place, module.rpartition(".")[2] + suffix)):
                origin = self._path_of(file)
                if sys.platform == "linux":  # Other systems look for libraries relative to the copy.
                    self._load_needs_of(file)
                spec = ModuleSpec(module, ExtensionFileLoader(module, origin), origin=origin)
                spec.has_location = True
                return spec
        return None

    def _path_of(self, file: FileIO) -> str:
        """Return a path that gives the original content of an open file."""
        link = f"/proc/self/fd/{file.fileno()}"
        if sys.platform == "linux" and os.path.exists(link):
            return link
        return self.copies.path_of(file)

    def _load_needs_of(self, file: FileIO) -> None:
        """Load the libraries that ``file`` names, or the system would take them from the updated folder."""
        file.seek(0)
        content = file.readall()
        for name in list(self._unloaded):
            if name in content and (library := self._unloaded.pop(name, None)):
                self._load_needs_of(library)
                # It is no module, but stays loaded. We cannot use ctypes, which needs a library itself.
                with suppress(ImportError):
                    _imp.create_dynamic(ModuleSpec("library", None, origin=self._path_of(library)))


class _Copies:
    """Copies the open files to the temporary folder, and again if that has been cleaned."""

    def __init__(self, folder: str, executable: FileIO, libraries: list[FileIO]) -> None:
        self._names = {file: file.name[len(folder) + 1 :] for file in libraries} | {executable: "executable"}
        self._folder = ""
        self._stamps: dict[str, tuple[int, int] | None] = {}

    def path_of(self, file: FileIO) -> str:
        """Raise OSError if there is no room for the copy. The next call tries again."""
        if not self._folder or any(_stamp(path) != stamp for path, stamp in self._stamps.items()):
            self.remove()
            try:
                self._copy()
            except OSError:
                self.remove()
                raise
        return os.path.join(self._folder, self._names[file])

    def remove(self) -> None:
        # Anybody may reuse the name of a cleaned folder, so only what is still ours is deleted.
        for path in sorted(self._stamps, reverse=True):
            if _stamp(path) == self._stamps[path]:
                with suppress(OSError):
                    (os.rmdir if os.path.isdir(path) else os.unlink)(path)
        self._folder, self._stamps = "", {}

    def _copy(self) -> None:
        temporary = os.environ.get("TMPDIR") or os.environ.get("TEMP") or "/tmp"  # noqa: S108
        self._folder = os.path.join(temporary, f"kukuri-sidecar-{os.urandom(8).hex()}")
        os.makedirs(self._folder, 0o700)
        try:
            for file, name in self._names.items():
                _save(file, os.path.join(self._folder, name))
        finally:
            for parent, _, names in os.walk(self._folder):
                paths = [parent, *(os.path.join(parent, name) for name in names)]
                self._stamps |= {path: _stamp(path) for path in paths}


def _is_shared_library(path: str) -> bool:
    return os.path.basename(path).startswith("lib") or path.endswith(".dll")


def _stamp(path: str) -> tuple[int, int] | None:
    try:
        status = os.lstat(path)
    except OSError:
        return None
    return status.st_ino, status.st_uid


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
