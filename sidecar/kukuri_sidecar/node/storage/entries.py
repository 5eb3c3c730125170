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
        """Return the id by which duplicate entries are detected. By default, this is the first field.

        A subclass may raise DecodeError here to reject an invalid entry.
        """
        return getattr(self, self.__struct_fields__[0])  # type: ignore[no-any-return]


if TYPE_CHECKING:
    Entries: TypeAlias = list  # mypy sees a plain list, so callers can pass ordinary lists
else:

    class Entries(list[_EntryT]):
        """Marks a struct field as a list whose invalid and duplicate entries are dropped on decoding."""


def without_unreadable(content: object, type_: type[_FileT]) -> tuple[_FileT, list[str]]:
    """Convert the parsed JSON ``content`` to ``type_``, dropping invalid and duplicate list items.

    Return the struct and one error message per dropped item. The items are also removed from ``content`` in
    place. Any other invalid data raises msgspec.ValidationError.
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
