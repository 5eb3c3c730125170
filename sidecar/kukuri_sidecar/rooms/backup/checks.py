"""Looks for damage in the files of a profile, before they take the place of a good backup."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import msgspec
from blake3 import blake3

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.config.file import CONFIG_FILE, ConfigFile
from kukuri_sidecar.node.config.syntax import ConfigSyntaxError, parse
from kukuri_sidecar.node.storage.entries import without_unreadable
from kukuri_sidecar.node.storage.identity import IDENTITY_FILE
from kukuri_sidecar.node.storage.sealing import unseal
from kukuri_sidecar.node.storage.sqlite_damage import is_damage, passes
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.node.storage.state_files import without_bom
from kukuri_sidecar.rooms.backup.amounts import Tally
from kukuri_sidecar.rooms.backup.contents import (
    DATABASE,
    ENROLLED,
    FILE_INDEX,
    GROUP_LOG,
    SETTINGS,
    Unreadable,
    blaming,
    names_in,
    stored_files,
)
from kukuri_sidecar.rooms.backup.databases import open_copy, reading
from kukuri_sidecar.rooms.backup.encryption import PIECE_BYTES
from kukuri_sidecar.rooms.backup.trees import is_tree_of
from kukuri_sidecar.rooms.blobs.folders.folder import RECORD_SUFFIX, Folder, Record, tree_starts
from kukuri_sidecar.rooms.blobs.records import Stored
from kukuri_sidecar.rooms.groups.log_file import is_intact
from kukuri_sidecar.rooms.history import ledger
from kukuri_sidecar.rooms.persistence.memory import FILE_TYPES
from kukuri_sidecar.rooms.shared_state import merge
from kukuri_sidecar.wire.bao import GROUP_BYTES
from kukuri_sidecar.wire.keys import SecretKey

_UNREADABLE = (msgspec.MsgspecError, ValueError, RecursionError, DecodeError, ConfigSyntaxError)
_EMPTY_SECTOR = bytes(512)
_ROWS_PER_STEP, _INSTRUCTIONS_PER_STEP = 1_000, 100_000


class _Identity(msgspec.Struct):
    version: int
    secret_key_hex: str


def endpoint_in(identity: bytes) -> str | None:
    """Return the endpoint id for the content of ``identity.json``, or None if that is damaged."""
    with suppress(*_UNREADABLE):
        seed = msgspec.json.decode(without_bom(identity), type=_Identity).secret_key_hex
        return SecretKey(bytes.fromhex(seed)).endpoint_id.hex()
    return None


def is_sound_copy(path: Path) -> bool:
    """Return whether a database out of a backup is known to have a sound structure."""
    with suppress(OSError, sqlite3.Error, ValueError), open_copy(path) as sql:
        return sql is not None and passes(sql, "quick_check")
    return False


class Findings:
    """Reads all that a backup will hold. ``on_step`` raises to stop that."""

    def __init__(
        self, folder: Path, has_files: bool, on_step: Callable[[], None], storage_key: bytes | None
    ) -> None:
        self.damaged: list[str] = []
        self.unreadable: dict[str, str] = {}  # The reason for each file or directory, by its name.
        self.has_files, self.tally = has_files, Tally()
        self.endpoint_id: str | None = None
        self.remembered: list[str] = []  # ids of topics that have not been left for good
        self.outside = 0  # Counts the files that are served from the host's paths.
        self._folder, self._on_step, self._storage_key = folder, on_step, storage_key
        for names, is_sound in (
            (names_in(folder, SETTINGS), self._settings),
            (names_in(folder, GROUP_LOG), self._log),
            (names_in(folder, DATABASE) + names_in(folder, FILE_INDEX) * has_files, self._database),
            (names_in(folder, ENROLLED), self._database),
            (stored_files(folder, self.unreadable) if has_files else (), self._stored),
        ):
            for name in names:
                on_step()
                with suppress(FileNotFoundError), self._noting(folder / name):
                    with suppress(*_UNREADABLE):
                        if is_sound(folder / name):
                            continue
                    self.damaged.append(name)

    @contextmanager
    def _noting(self, path: Path) -> Iterator[None]:
        try:
            with blaming(self._name(path)):
                yield
        except Unreadable as exc:
            self.unreadable[exc.name] = exc.reason

    def _name(self, path: Path) -> str:
        return "/".join(path.parts[len(self._folder.parts) :])

    def _settings(self, path: Path) -> bool:
        data = unseal(self._storage_key, path.name, path.read_bytes())
        if path.name == IDENTITY_FILE:
            self.endpoint_id = endpoint_in(data)
            return self.endpoint_id is not None
        if path.name == CONFIG_FILE:
            parse(ConfigFile(path.name, data))
            return True
        content = msgspec.json.decode(without_bom(data))
        if path.name not in FILE_TYPES:
            return True
        file, reasons = without_unreadable(content, FILE_TYPES[path.name])
        self.remembered += [
            one.topic_id for field in ("topics", "traces") for one in getattr(file, field, ())
        ]
        return not reasons

    def _log(self, path: Path) -> bool:
        return is_intact(path.read_bytes())

    def _database(self, path: Path) -> bool:
        with reading(path) as sql:
            try:
                if sql is None:
                    return False
                self.tally.add_database(path.name, sql)
                if not self._pages(sql):
                    return False
                # SQLite checks only its own structure, and would miss a zeroed end of a long row.
                match path.name.partition("-")[0], sql.execute("PRAGMA user_version").fetchone()[0]:
                    case "history", 2:
                        return self._rows(sql, "kind, position, envelope", ledger.checksum)
                    case "state", 1:
                        return self._rows(sql, "position, write", merge.checksum)
                    case "enrolled.sqlite", _:
                        kept = sql.execute("SELECT lower(hex(id)) FROM groups WHERE state = 'kept'")
                        self.remembered += [group_id for (group_id,) in kept]
            except sqlite3.Error as exc:
                if not is_damage(exc):
                    raise
                return False
        return True

    def _pages(self, sql: sqlite3.Connection) -> bool:
        sql.set_progress_handler(self._on_step, _INSTRUCTIONS_PER_STEP)
        try:
            return passes(sql, "quick_check")
        finally:
            sql.set_progress_handler(None, 0)
            self._on_step()  # SQLite swallows a cancellation in the handler, so this raises it again.

    def _rows(self, sql: sqlite3.Connection, columns: str, checksum: Callable[..., bytes]) -> bool:
        query = f"SELECT checksum, {columns} FROM entries"  # noqa: S608
        with suppress(TypeError, OverflowError, AttributeError), closing(sql.execute(query)) as rows:
            for number, (mark, *values) in enumerate(rows):
                if mark != checksum(*values):
                    return False
                if not number % _ROWS_PER_STEP:
                    self._on_step()
            return True
        return False

    def _stored(self, path: Path) -> bool:
        path.open("rb").close()  # Else each unreadable file that no check reads would restart the writing.
        self.tally.add_stored(name := self._name(path), path.read_bytes)
        match name.split("/"):
            case ("blobs", _) if path.suffix == ".json":
                return self._blob(path)
            case ("blobs", _, _) if path.suffix == RECORD_SUFFIX:
                return self._collection(path)
            case ("sealed-files", *_):  # A keeper lacks the key, but ciphertext has no run of zeros.
                return not any(_EMPTY_SECTOR in chunk for chunk in self._chunks(path))
        return True

    def _blob(self, record: Path) -> bool:
        try:
            held = msgspec.json.decode(record.read_bytes(), type=Stored)
        except msgspec.ValidationError:  # An application may keep its own JSON in this folder.
            return True
        blob_hash = bytes.fromhex(record.stem)
        self.outside += bool(held.path)
        try:
            if not held.path:
                self._compare(record.with_suffix(".data"), blob_hash)
            if held.size > GROUP_BYTES:
                self._trees(record.with_suffix(".tree"), [(blob_hash, held.size, 0)])
        except FileNotFoundError:
            return not record.exists()  # A removal deletes the record first.
        return True

    def _collection(self, record: Path) -> bool:
        folder = Folder(msgspec.msgpack.decode(record.read_bytes(), type=Record), record)
        if place := next((one for one in folder.record.places if one.path is None), None):
            for index in folder.listing.indices:
                # The record comes before the files, and a restore leaves out names that a system refuses.
                if os.path.isfile(file := folder.file_of(place, index)):
                    with suppress(FileNotFoundError):
                        self._compare(Path(file), folder.listing.hash_at(index))
        else:
            self.outside += folder.listing.files
        with suppress(FileNotFoundError):  # A folder's removal deletes the record last.
            hash_at, starts = folder.listing.hash_at, tree_starts(folder.sizes)
            blobs = ((hash_at(index), size, starts[index]) for index, size in enumerate(folder.sizes))
            self._trees(folder.trees_path, (one for one in blobs if one[1] > GROUP_BYTES))
        return folder.listing.hash.hex() == record.stem

    def _compare(self, path: Path, expected: bytes) -> None:
        with self._noting(path):
            hasher = blake3()
            for chunk in self._chunks(path):
                hasher.update(chunk)
            if hasher.digest() != expected:
                self.damaged.append(self._name(path))

    def _trees(self, path: Path, blobs: Iterable[tuple[bytes, int, int]]) -> None:
        """Check a file of trees, given hash and size of each blob and where its tree starts."""
        with self._noting(path), path.open("rb") as file:
            if not all(is_tree_of(one, size, file, start, self._on_step) for one, size, start in blobs):
                self.damaged.append(self._name(path))

    def _chunks(self, path: Path) -> Iterator[bytes]:
        with path.open("rb") as file:
            while chunk := file.read(PIECE_BYTES):
                self._on_step()
                yield chunk
