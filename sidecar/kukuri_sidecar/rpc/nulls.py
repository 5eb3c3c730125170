"""The rule for ``null`` in a request: where it has no meaning of its own, the field counts as left out."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import Any, NamedTuple, get_args

import msgspec
from msgspec import NODEFAULT, Struct

from kukuri_sidecar.errors import InvalidConfig


class _Field(NamedTuple):
    drops_null: bool
    has_default_items: bool
    inner: type[Struct] | None


def without_nulls(values: Mapping[str, object], struct: type[Struct], prefix: str = "") -> dict[str, object]:
    """Return ``values`` without the nulls of optional fields whose type has no null, at any depth.

    Unknown fields and the application's own data stay as they are. Raises InvalidConfig for a list whose
    default is not empty, which only the configuration has.
    """
    kept: dict[str, object] = {}
    for name, value in values.items():
        field, path = _fields(struct).get(name) if _has_null(value) else None, prefix + name
        if field is None or value is not None or not field.drops_null:
            kept[name] = _nested(value, field.inner, path) if field and field.inner else value
        elif field.has_default_items:
            # Go writes an empty list as null, and a host that wants no servers must not get the public ones.
            text = f"{path}: null is ambiguous here: pass [] for none, or leave it out for the default"
            raise InvalidConfig(text, field=path, index=None)
    return kept


def _nested(value: object, struct: type[Struct], path: str) -> object:
    if isinstance(value, list):
        return [_nested(item, struct, path) for item in value]
    return without_nulls(value, struct, f"{path}.") if isinstance(value, dict) else value


def _has_null(value: object) -> bool:
    if isinstance(value, dict):
        return any(map(_has_null, value.values()))
    return any(map(_has_null, value)) if isinstance(value, list) else value is None


@cache
def _fields(struct: type[Struct]) -> dict[str, _Field]:
    found = {}
    for field in msgspec.structs.fields(struct):
        default = field.default if field.default_factory is NODEFAULT else field.default_factory()
        found[field.encode_name] = _Field(
            drops_null=not field.required and not _takes_null(field.type),
            has_default_items=isinstance(default, list) and bool(default),
            inner=_struct_in(field.type),
        )
    return found


def _takes_null(annotation: Any) -> bool:  # Any: Python has no static type for annotations
    try:
        msgspec.convert(None, annotation)
    except msgspec.ValidationError:
        return False
    return True


def _struct_in(annotation: object) -> type[Struct] | None:
    if isinstance(annotation, type) and issubclass(annotation, Struct):
        return annotation
    return next(filter(None, map(_struct_in, get_args(annotation))), None)
