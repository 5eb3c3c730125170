"""Looks up the names and types of the configuration fields, and describes the values that they accept."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Annotated, Any, Literal, get_args, get_origin, get_type_hints

from msgspec import Meta, Struct

from kukuri_sidecar.node.config.fields import Config

# Key: the name of a field or of a group of fields. Value: the field's type annotation, or the group's nested
# schema. The value type is Any because Python has no static type for annotations.
Schema = dict[str, Any]


@cache
def schema(struct: type[Struct] = Config) -> Schema:
    """Return a dict from field name to type annotation. A nested struct becomes a nested dict."""
    return {
        name: schema(annotation)
        if isinstance(annotation, type) and issubclass(annotation, Struct)
        else annotation
        for name, annotation in get_type_hints(struct, include_extras=True).items()
    }


@cache
def leaves() -> dict[str, Any]:
    """Return the type annotation of every configuration field, keyed by dotted name (``net.bind_v4``)."""

    def walk(group: Schema, prefix: str) -> Iterator[tuple[str, Any]]:
        for name, annotation in group.items():
            if isinstance(annotation, dict):
                yield from walk(annotation, f"{prefix}{name}.")
            else:
                yield f"{prefix}{name}", annotation

    return dict(walk(schema(), ""))


def bare(annotation: Any) -> Any:
    """Return a type annotation without its ``Annotated`` metadata."""
    return get_args(annotation)[0] if get_origin(annotation) is Annotated else annotation


def choices(annotation: Any) -> tuple[str, ...]:
    """Return the words among which a bare type chooses, also if it may be null; () for any other type."""
    if type(None) in get_args(annotation):
        annotation = get_args(annotation)[0]
    return get_args(annotation) if get_origin(annotation) is Literal else ()


def allowed(annotation: Any) -> str:
    """Describe the values that a field accepts."""
    meta = Meta()
    if get_origin(annotation) is Annotated:
        annotation, meta = get_args(annotation)[:2]
    if words := choices(annotation):
        return "one of " + ", ".join(words)
    if get_origin(annotation) is list:
        return f"a list of at most {meta.max_length} strings"
    if annotation is int:
        return f"a whole number from {meta.ge} to {meta.le}"
    if annotation is str:
        return f"a string that matches {meta.pattern}" if meta.pattern else "a string"
    if bool in get_args(annotation):
        return "true, false or null"
    return "true or false" if annotation is bool else "a string or null"
