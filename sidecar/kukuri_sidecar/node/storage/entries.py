"""Decodes the lists in state files entry by entry, so that an invalid entry does not affect the rest."""

from __future__ import annotations

from collections.abc import Hashable
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar, get_args

import msgspec

from kukuri_sidecar.errors import DecodeError

_EntryT = TypeVar("_EntryT")
_FileT = TypeVar("_FileT", bound=msgspec.Struct)


class Entry(msgspec.Struct, frozen=True):
    """Base class of the list entries in a state file."""

    def key(self) -> Hashable:
        """Return the entry's unique key within the list. Raises DecodeError for malformed text."""
        return getattr(self, self.__struct_fields__[0])  # type: ignore[no-any-return] # it is a hex id


if TYPE_CHECKING:
    Entries: TypeAlias = list  # for mypy it is a plain list, so that callers can pass lists
else:

    class Entries(list[_EntryT]):
        """Marks a struct field as a list whose invalid and duplicate entries are dropped on decoding."""


def without_unreadable(content: object, type_: type[_FileT]) -> tuple[_FileT, list[str]]:
    """Convert plain JSON to ``type_``; return it, and a reason for every entry that was left out.

    The same entries are removed from ``content``. Raises msgspec.ValidationError for any other error.
    """
    reasons: list[str] = []

    def read(type_: type[Entries[Any]], raw: object) -> Entries[Any]:
        if not isinstance(raw, list):
            raise TypeError("Expected `array`")  # msgspec appends the JSON path to this message
        (entry_type,) = get_args(type_)
        sound: dict[Hashable, tuple[object, object]] = {}
        for value in raw:
            try:
                entry = msgspec.convert(value, entry_type, dec_hook=read)
                key = entry.key() if isinstance(entry, Entry) else entry
                if key in sound:
                    raise DecodeError("entry", 0, "there already")
            except (msgspec.ValidationError, DecodeError) as exc:
                reasons.append(str(exc))
            else:
                sound[key] = value, entry
        raw[:] = [value for value, _ in sound.values()]
        return Entries(entry for _, entry in sound.values())

    return msgspec.convert(content, type_, dec_hook=read), reasons
