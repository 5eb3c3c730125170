"""The JSON files in which a profile keeps state.

The files are small and readable only by their owner, as topics have secrets. They are caches: a damaged entry
is left out, and a file damaged as a whole is started anew; both are reported, and the old file is kept aside.
Fields of newer versions are preserved. The identity is stored elsewhere.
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

VERSION: Literal[1] = 1  # of every file; files of other versions are not read
HexId: TypeAlias = Annotated[str, Meta(pattern=r"^[0-9a-f]{64}\Z")]

_log = logging.getLogger(__name__)
_FileT = TypeVar("_FileT", bound=Struct)


class StateFiles:
    """Reads each file once, and writes it when its content has changed. Blocks on the disk: use a thread."""

    def __init__(self, profile: Profile) -> None:
        self._profile = profile
        self._written: dict[str, bytes] = {}
        self._strangers: dict[str, dict[str, object]] = {}
        self._damaged: set[str] = set()  # partly damaged files, copied before the next write
        self.warnings: list[str] = []

    def load(self, name: str, type_: type[_FileT]) -> _FileT | None:
        """Return a file's content without unreadable entries.

        Returns None when the file does not exist or is damaged as a whole. Damage is added to ``warnings``.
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
            self._strangers[name] = unknown
        if reasons:
            self._damaged.add(name)
            self._warn(
                f"{name}: {len(reasons)} damaged entries left out ({reasons[0]}); "
                f"the file as it was is kept as {aside(name)} when it is written again"
            )
        return file

    def save(self, name: str, file: Struct) -> None:
        """Replace a file if its content has changed. Raises StorageError when the write fails."""
        unknown = self._strangers.get(name)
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
