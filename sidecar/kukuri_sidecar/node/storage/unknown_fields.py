"""Preserves JSON fields that a newer release wrote, when this release reads and rewrites a file.

Works on plain JSON values and msgspec structs. Entries of a list are matched by their first field, an id.
"""

from __future__ import annotations

from typing import Any, TypeAlias

import msgspec

Json: TypeAlias = Any  # any JSON value


def strangers(raw: Json, known: object) -> dict[str, Json]:
    """Return the fields that were ignored when the JSON object ``raw`` was decoded into ``known``.

    A nested struct's ignored fields go to ``result[field]``. A list item's ignored fields go to
    ``result[field][id]``, where ``id`` is the value of the item's first field.
    """
    if not isinstance(known, msgspec.Struct) or not isinstance(raw, dict):
        return {}
    fields = known.__struct_fields__
    out = {name: value for name, value in raw.items() if name not in fields}
    for field in fields:
        if not isinstance(inner := raw.get(field), (dict, list)):
            continue
        value = getattr(known, field)
        found = strangers(inner, value)
        if isinstance(value, list) and isinstance(inner, list):
            pairs = ((_id(entry), strangers(old, entry)) for old, entry in zip(inner, value, strict=True))
            found = {name: unknown for name, unknown in pairs if unknown}
        if found:
            out[field] = found
    return out


def with_unknown_fields(value: Json, found: dict[str, Json]) -> Json:
    """Return a copy of the JSON ``value`` with the unknown fields in ``found`` merged back in.

    If ``found`` has fields for a list item that is not in ``value``, we ignore those fields.
    """
    if isinstance(value, list):
        return [with_unknown_fields(entry, found.get(next(iter(entry.values())), {})) for entry in value]
    if not isinstance(value, dict):
        return value
    known = {
        name: with_unknown_fields(inner, found[name]) if name in found else inner
        for name, inner in value.items()
    }
    return known | {name: inner for name, inner in found.items() if name not in value}


def _id(entry: object) -> Json:
    return getattr(entry, entry.__struct_fields__[0]) if isinstance(entry, msgspec.Struct) else None
