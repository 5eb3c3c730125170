"""Names what a refused request could have said instead. Imported at the first mistake.

The advice goes into an error's message only, as clients read its details. It never quotes a value, which may
be a secret.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from difflib import get_close_matches
from functools import cache

from msgspec import Struct, inspect

MAX_NAME_CHARS = 64  # Comparing takes quadratic time, and no name of ours is this long.
_CUTOFF = 0.7  # Ours: `initialise` finds `initialize`, but `message` does not find `mode`.

type_info = cache(inspect.type_info)

_TOPIC_ID = "pass the `topic_id` that `topic.join` returned"
_WHOLE = "pass a whole number, such as 1 or 1.0; from 2^53 on, write only its digits"


def did_you_mean(name: str, known: Sequence[str]) -> str | None:
    """Ask about the known name that is most like ``name``, if any is."""
    guesses = get_close_matches(name[:MAX_NAME_CHARS].lower(), known, 1, _CUTOFF)
    return f"did you mean {guesses[0]!r}?" if guesses else None


def about_param(method: str, struct: type[Struct], path: str, error: str) -> str:
    """Return what to add to ``error``, msgspec's reason for refusing the param at ``path``."""
    if "unknown field" in error:
        advice = _unknown_field(method, struct, path, error.partition("`")[2].removesuffix("`"))
    elif error.startswith("Expected `int") and error.endswith("got `float`"):
        advice = _WHOLE
    elif path == "topic_id":
        advice = _TOPIC_ID
    else:
        advice = _choices(_types_at(struct, path))
    return f"; {advice}" if advice else ""


def _unknown_field(method: str, struct: type[Struct], path: str, name: str) -> str | None:
    parent = path.removesuffix(name).removesuffix(".")
    known = _fields(_types_at(struct, parent))
    if parent and not known:
        return None
    takes = f"{parent or method} takes {', '.join(known) or 'no params'}"
    guess = did_you_mean(name, list(known))
    return f"{guess} {takes}" if guess else takes


def _choices(types: list[inspect.Type]) -> str | None:
    words = [str(word) for one in types if isinstance(one, inspect.LiteralType) for word in one.values]
    return f"the values are {', '.join(words)}" if words else None


def _types_at(struct: type[Struct], path: str) -> list[inspect.Type]:
    """Return the types that the param at ``path`` may have."""
    types = [type_info(struct)]
    for step in re.findall(r"[^.\[\]]+", path):
        inner = [one.item_type for one in types if isinstance(one, inspect.ListType) and step.isdecimal()]
        inner += [type_ for name, type_ in _fields(types).items() if name == step]
        types = [option for one in inner for option in options_of(one)]
    return types


def options_of(type_: inspect.Type) -> Iterator[inspect.Type]:
    """Yield the members of a union, or else the type itself, without metadata."""
    if isinstance(type_, inspect.Metadata):
        yield from options_of(type_.type)
    elif isinstance(type_, inspect.UnionType):
        for one in type_.types:
            yield from options_of(one)
    else:
        yield type_


def _fields(types: list[inspect.Type]) -> dict[str, inspect.Type]:
    structs = (one for one in types if isinstance(one, inspect.StructType))
    return {field.encode_name: field.type for one in structs for field in one.fields}
