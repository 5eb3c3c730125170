"""The small JSON files that keep the node's state between runs.

The files contain topic secrets, so other users may not read them. The module ``identity`` stores the node's
Ed25519 key separately.

We treat the files as caches: we skip a damaged entry and replace an unreadable file. In both cases we warn
and keep the original as ``*.corrupt``. We preserve fields written by newer versions.
"""

from __future__ import annotations

import codecs
import logging
import re
from collections.abc import Iterable
from itertools import product
from typing import Annotated, Literal, TypeAlias, TypeVar

import msgspec
from msgspec import Meta, Struct

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.entries import without_unreadable
from kukuri_sidecar.node.storage.profile import Profile, backup_names, backup_path
from kukuri_sidecar.node.storage.trouble import trouble_of
from kukuri_sidecar.node.storage.unknown_fields import strangers, with_unknown_fields

VERSION: Literal[1] = 1  # the format version of all state files; other versions are not read
HexId: TypeAlias = Annotated[str, Meta(pattern=r"^[0-9a-f]{64}\Z")]

SCRUBBED_CHARS = 12  # A secret is sought in pieces, because the damage may have hit it.

_log = logging.getLogger(__name__)
_FileT = TypeVar("_FileT", bound=Struct)
_UNREADABLE = (msgspec.MsgspecError, UnicodeError, RecursionError)


def without_bom(data: bytes) -> bytes:
    """Convert a file that an editor saved with a byte order mark to plain UTF-8. Raises UnicodeError."""
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return data.decode("utf-16").encode()
    return data.removeprefix(codecs.BOM_UTF8)


class StateFiles:
    """Loads and saves the profile's JSON files, skipping redundant writes. Blocking: call from a thread."""

    def __init__(self, profile: Profile) -> None:
        self._profile = profile
        self._written: dict[str, bytes] = {}
        self._unknown_fields: dict[str, dict[str, object]] = {}
        # Names of partly corrupt files. ``save`` backs up such a file before overwriting it.
        self._damaged: set[str] = set()
        self.warnings: list[str] = []

    def load(self, name: str, type_: type[_FileT]) -> _FileT | None:
        """Load the JSON file ``name`` as ``type_``, skipping invalid list items.

        Return None if the file is missing or cannot be decoded. Any corruption is reported in ``warnings``.
        """
        try:
            return self._read(name, type_)
        except (StorageError, *_UNREADABLE):
            try:
                self._restart(name)
            except StorageError as exc:
                self._warn(f"{name} is damaged: {exc.message}")
            return None

    def _read(self, name: str, type_: type[_FileT]) -> _FileT | None:
        data = self._profile.read(name)
        if data is None:
            return None
        file, unknown, damage = _decode(without_bom(data), type_)
        self._written[name] = data
        if unknown:
            self._unknown_fields[name] = unknown
        if damage:
            self._damaged.add(name)
            backup = backup_path(self._profile.path / name).name
            self._warn(f"{name}: {damage}; the file as it was is kept as {backup} when it is written again")
        return file

    def save(self, name: str, file: Struct) -> None:
        """Write the struct ``file`` to the JSON file ``name``, unless unchanged. Raises StorageError."""
        try:
            self._save(name, file)
        except StorageError as exc:
            self._profile.report(name, trouble_of(exc))
            raise
        self._profile.report(name, None)

    def _save(self, name: str, file: Struct) -> None:
        if name not in self._written:
            # We have not loaded this file yet. Check it for damage now, because we must back up a damaged
            # file before we overwrite it.
            try:
                self._read(name, type(file))
            except _UNREADABLE:
                self._restart(name)
        unknown = self._unknown_fields.get(name)
        content = with_unknown_fields(msgspec.to_builtins(file), unknown) if unknown else file
        data = msgspec.json.encode(content) + b"\n"
        if self._written.get(name) == data:
            return
        if name in self._damaged:
            self._profile.write(backup_path(self._profile.path / name).name, self._written[name])
            self._damaged.remove(name)
        self._profile.write(name, data)
        self._written[name] = data

    def scrub(self, name: str, secrets: Iterable[str]) -> None:
        """Overwrite these texts in the backups of a file, and keep the rest. Raises StorageError."""
        pieces = [
            secret[max(0, min(start, len(secret) - SCRUBBED_CHARS)) :][:SCRUBBED_CHARS]
            for secret in secrets
            for start in range(0, len(secret), SCRUBBED_CHARS)
        ]
        for backup in backup_names(name):
            if not (
                pieces and (self._profile.path / backup).is_file() and (data := self._profile.read(backup))
            ):
                continue
            clean = bytearray(data)
            for piece, encoding in product(pieces, ("utf-8", "utf-16-le", "utf-16-be")):
                for found in re.finditer(re.escape(piece.encode(encoding)), data):
                    clean[found.start() : found.end()] = ("-" * len(piece)).encode(encoding)
            if clean != data:
                self._profile.write(backup, bytes(clean))

    def _restart(self, name: str) -> None:
        kept = self._profile.set_aside(name)
        self._warn(f"{name} was damaged; it is kept as {kept} and a new one is begun")

    def _warn(self, text: str) -> None:
        self.warnings.append(text)
        _log.warning("%s", text)


def _decode(data: bytes, type_: type[_FileT]) -> tuple[_FileT, dict[str, object], str | None]:
    """Return the readable part of a file, its unknown fields, and a description of any damage."""
    try:
        content = msgspec.json.decode(data)
        file, reasons = without_unreadable(content, type_)
        damage = f"{len(reasons)} damaged entries left out ({reasons[0]})" if reasons else None
    except _UNREADABLE:
        from kukuri_sidecar.node.storage.salvage_json import salvage_json

        content = {"version": VERSION} | salvage_json(data, type_)
        file, _ = without_unreadable(content, type_)
        damage = "the text is damaged, and only its intact entries are used"
    return file, strangers(content, file), damage
