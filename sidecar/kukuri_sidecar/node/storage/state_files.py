"""The JSON files in which a profile keeps state.

The files are small, and only their owner can read them, because they contain topic secrets. They are treated
as caches: a damaged entry is skipped, and an unreadable file is replaced. Both cases cause a warning, and the
original is kept as ``*.corrupt``. Fields written by newer versions are preserved. The secret key is stored
elsewhere.
"""

from __future__ import annotations

import logging
from typing import Annotated, Literal, TypeAlias, TypeVar

import msgspec
from msgspec import Meta, Struct

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.entries import without_unreadable
from kukuri_sidecar.node.storage.profile import Profile, aside
from kukuri_sidecar.node.storage.unknown_fields import strangers, with_strangers

VERSION: Literal[1] = 1  # the format version of all state files; other versions are not read
HexId: TypeAlias = Annotated[str, Meta(pattern=r"^[0-9a-f]{64}\Z")]

_log = logging.getLogger(__name__)
_FileT = TypeVar("_FileT", bound=Struct)


class StateFiles:
    """Loads and saves the profile's JSON files, skipping redundant writes. Blocking: call from a thread."""

    def __init__(self, profile: Profile) -> None:
        self._profile = profile
        self._written: dict[str, bytes] = {}
        self._unknown_fields: dict[str, dict[str, object]] = {}
        # Names of files with invalid entries. Each is backed up before it is next overwritten.
        self._damaged: set[str] = set()
        self.warnings: list[str] = []

    def load(self, name: str, type_: type[_FileT]) -> _FileT | None:
        """Load the JSON file ``name`` as ``type_``, skipping invalid list items.

        Return None if the file is missing or cannot be decoded. Any corruption is reported in ``warnings``.
        """
        try:
            data = self._profile.read(name)
            if data is None:
                return None
            content = msgspec.json.decode(data)
            file, reasons = without_unreadable(content, type_)
            unknown = strangers(content, file)
        except (StorageError, msgspec.MsgspecError, RecursionError):
            self._begin_anew(name)
            return None
        self._written[name] = data
        if unknown:
            self._unknown_fields[name] = unknown
        if reasons:
            self._damaged.add(name)
            self._warn(
                f"{name}: {len(reasons)} damaged entries left out ({reasons[0]}); "
                f"the file as it was is kept as {aside(name)} when it is written again"
            )
        return file

    def save(self, name: str, file: Struct) -> None:
        """Replace a file if its content has changed. Raises StorageError when the write fails."""
        unknown = self._unknown_fields.get(name)
        content = with_strangers(msgspec.to_builtins(file), unknown) if unknown else file
        data = msgspec.json.encode(content) + b"\n"
        if self._written.get(name) == data:
            return
        if name in self._damaged:
            self._profile.write(aside(name), self._written[name])
            self._damaged.remove(name)
        self._profile.write(name, data)
        self._written[name] = data

    def _begin_anew(self, name: str) -> None:
        try:
            kept = self._profile.set_aside(name)
            self._warn(f"{name} was damaged; it is kept as {kept} and a new one is begun")
        except StorageError as exc:
            self._warn(f"{name} is damaged: {exc.message}")

    def _warn(self, text: str) -> None:
        self.warnings.append(text)
        _log.warning("%s", text)
