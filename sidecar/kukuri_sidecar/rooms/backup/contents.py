"""Which files of a profile belong into a backup. A restore accepts no other names."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import msgspec

from kukuri_sidecar.notes import Note
from kukuri_sidecar.proto.pins import PinKind
from kukuri_sidecar.rooms.blobs.folders.folder import RECORD_SUFFIX, Record
from kukuri_sidecar.rooms.blobs.long_paths import LONG_CHARS, extended
from kukuri_sidecar.rooms.blobs.records import Stored
from kukuri_sidecar.wire.collection import refusal

_ID = "[0-9a-f]{64}"
DATABASE = re.compile(rf"(history|state)-{_ID}(\.[a-z]+)?\.sqlite2?(\.spare)?")
INDEX_NAME = "room-files.sqlite"
FILE_INDEX = re.compile(re.escape(INDEX_NAME))
ENROLLED = re.compile(r"enrolled\.sqlite")
GROUP_LOG = re.compile(rf"group-{_ID}\.log")
SETTINGS = re.compile(
    r"(identity|config|topics|private-topics|groups|topic-traces|peers|peer-hints|opinions|bans|records)\.json"
)
_STORES = ("blobs", "sealed-files")
_STORED = re.compile(
    rf"blobs/{_ID}\.(json|tree|data)|blobs/folders-1/{_ID}\.(folder|trees|files(/.+)?)"
    r"|sealed-files/[0-9a-f]+/[0-9a-f]+"
)
NO_IDENTITY = Note(
    "backup_lacks_identity",
    "the backup lacks the node's key, which the application supplies: keep a copy of that too",
)

Report = Callable[[int, int], None]
"""Is told the bytes that are done and those that are expected. It raises to stop the work."""


class Unreadable(Exception):
    """A file of the profile cannot be read. The backup goes on without it."""

    def __init__(self, name: str, error: OSError) -> None:
        super().__init__(name)
        self.name, self.reason = name, _reason(error)


@contextmanager
def blaming(name: str) -> Iterator[None]:
    """Turn an OSError into Unreadable, unless the file has only gone."""
    try:
        yield
    except FileNotFoundError:
        raise
    except OSError as exc:
        raise Unreadable(name, exc) from exc


def deep(path: Path) -> Path:
    """Return a path below which Windows takes names of any length, instead of calling them missing."""
    return Path(extended(path, LONG_CHARS))


def size_of(path: Path) -> int:
    """Return the size of a file, or 0 if it is gone."""
    with suppress(FileNotFoundError):
        return path.stat().st_size
    return 0


def size_if_known(path: Path) -> int:
    """Return the size of a file, or 0 if it cannot be had."""
    with suppress(OSError):
        return path.stat().st_size
    return 0


def names_in(folder: Path, kind: re.Pattern[str]) -> list[str]:
    """Return the profile's files of one kind."""
    return sorted(filter(kind.fullmatch, os.listdir(folder)))


def stored_files(folder: Path, unreadable: dict[str, str]) -> Iterator[str]:
    """Yield the complete files of the stores, without spare copies.

    A record follows its data, as it does when it is written. A directory that cannot be listed is added to
    ``unreadable``, with the reason.
    """

    def note(error: OSError) -> None:
        name = Path(error.filename).relative_to(folder).as_posix()
        is_ours = name in (*_STORES, "blobs/folders-1") or is_allowed(f"{name}/0")
        if is_ours and not isinstance(error, FileNotFoundError | NotADirectoryError):
            unreadable[name] = _reason(error)

    left_out = set(_left_out(folder))
    for store in _STORES:
        for parent, _, files in os.walk(folder / store, topdown=False, onerror=note):
            home = Path(parent).relative_to(folder).as_posix()
            for file in sorted(files, key=lambda one: one.endswith((".json", ".folder"))):
                if is_allowed(name := f"{home}/{file}") and name.partition(".")[0] not in left_out:
                    yield name


def _left_out(folder: Path) -> Iterator[str]:
    """Yield the names up to the suffix. Whoever reads the records next reports those that are damaged."""
    for home, suffix in (("blobs", ".json"), ("blobs/folders-1", RECORD_SUFFIX)):
        with suppress(OSError):
            for name in os.listdir(folder / home):
                with suppress(OSError, msgspec.DecodeError):
                    if (
                        name.endswith(suffix)
                        and is_allowed(f"{home}/{name}")
                        and _is_left_out(folder / home / name)
                    ):
                        yield f"{home}/{name.removesuffix(suffix)}"


def _is_left_out(record: Path) -> bool:
    """Return whether a blob is only a spare copy or in the trash."""
    if record.suffix == RECORD_SUFFIX:
        stored = msgspec.msgpack.decode(record.read_bytes(), type=Record).uses
    else:
        stored = msgspec.json.decode(record.read_bytes(), type=Stored)
    return all(pin.kind is PinKind.SPARE or pin.is_trashed for pin in stored.held().pins)


def is_allowed(name: str) -> bool:
    """Return whether a name is that of a profile's file. Ask ``fits_system`` too before it is created."""
    kinds = DATABASE, ENROLLED, FILE_INDEX, GROUP_LOG, SETTINGS, _STORED
    is_known = any(kind.fullmatch(name) for kind in kinds)
    return is_known and all(map(_is_plain, name.split("/")))


def fits_system(name: str) -> bool:
    """Return whether this system takes an allowed name for that of a plain file inside the folder."""
    if sys.platform != "win32":
        return True
    return not (re.search(r'[<>"|?*]', name) or any(refusal([part]) for part in name.split("/")))


def _is_plain(part: str) -> bool:
    return part not in ("", ".", "..") and "\0" not in part


def _reason(error: OSError) -> str:
    return error.strerror or type(error).__name__
