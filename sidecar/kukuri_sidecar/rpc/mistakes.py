"""Names the likely cause of a request that has been refused. Imported at the first mistake.

The advice goes into an error's message only, as clients read its details. It never quotes a value, which may
be a secret.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from difflib import get_close_matches
from functools import cache

from msgspec import Struct, inspect

MAX_NAME_CHARS = 64  # Comparing takes quadratic time, and no name of ours is this long.
MAX_GUESSES = 3
_CUTOFF = 0.7  # Ours: `initialise` finds `initialize`, but `message` does not find `mode`.

_type_info = cache(inspect.type_info)

_TOPIC_ID = "pass the `topic_id` that `topic.join` returned"
_ONE_LINE = "each line must hold one whole request: write the JSON without indentation or line breaks"
# The first pattern that matches the start of an unreadable frame gives its cause.
_CAUSES = (
    (rb"\xff\xfe|\xfe\xff|.?\0.\0", "the text is UTF-16, as Windows PowerShell writes it: send UTF-8"),
    (rb"\xef\xbb\xbf", "only the first request may begin with a byte order mark: send UTF-8 without one"),
    (rb"(?i)content-length:", "the first request had no header, so no later one may have one"),
    (rb"\s*'", "leave out the quotes around the request, which cmd.exe passes on"),
    (rb"[\s\[]*\{\s*['\w\\]", "JSON has double quotes around keys and strings: use a JSON encoder"),
    (rb'\s*(?:"[^"]*"\s*[:,]|[\]}])', _ONE_LINE),
    (rb"\s*[^\s{\[]", 'send JSON such as {"jsonrpc":"2.0","id":1,"method":"ping"}'),
)


def about_frame(frame: bytes, error: str) -> str | None:
    """Say why ``frame`` is not JSON. ``error`` is the text of the parser."""
    if cause := next((text for pattern, text in _CAUSES if re.match(pattern, frame)), None):
        return cause
    if "truncated" in error:
        return f"{_ONE_LINE}; with a header, Content-Length counts bytes, not characters"
    if "trailing characters" in error:
        return "end each request with a newline; with a header, Content-Length counts only its bytes"
    if "escape" in error and "surrogate" not in error:
        return "a backslash, as in a Windows path, must be doubled: use a JSON encoder"
    return None


def did_you_mean(name: str, known: Sequence[str]) -> str | None:
    """Ask about the known names that ``name`` may stand for, if there are any."""
    folded = {_fold(one): one for one in known}
    wanted, last_word = _fold(name), _fold(re.split(r"[./]", name)[-1])
    guesses = (
        [one for key, one in folded.items() if key == wanted]
        or [one for one in known if last_word and last_word in _short_forms(one)]
        or [folded[key] for key in get_close_matches(wanted, folded, 1, _CUTOFF)]
    )
    if not guesses:
        return None
    return f"did you mean {' or '.join(map(repr, guesses[:MAX_GUESSES]))}?"


def about_param(
    method: str, struct: type[Struct], params: Mapping[str, object], path: str, error: str
) -> str:
    """Return what to add to ``error``, msgspec's reason for refusing the param at ``path``."""
    if "unknown field" in error:
        advice = _unknown_field(method, struct, path, error.partition("`")[2].removesuffix("`"))
    elif path == "topic_id":
        advice = _TOPIC_ID
    elif "missing required" in error:
        advice = None if params else 'the member "params" is missing or empty'
    else:
        advice = _wrong_value(_types_at(struct, path), _value_at(params, path))
    return f"; {advice}" if advice else ""


def _unknown_field(method: str, struct: type[Struct], path: str, name: str) -> str | None:
    parent = path.removesuffix(name).removesuffix(".")
    known = _fields(_types_at(struct, parent))
    if name == "topic" and "topic_id" in known:
        return _TOPIC_ID
    if parent and not known:
        return None
    takes = f"{parent or method} takes {', '.join(known) or 'no params'}"
    if not parent and (holder := {"initialize": "config", "config.set": "patch"}.get(method)):
        takes += f"; configuration fields go inside `{holder}`"
    guess = did_you_mean(name, list(known))
    return f"{guess} {takes}" if guess else takes


def _wrong_value(types: list[inspect.Type], value: object) -> str | None:
    kinds = {type(one) for one in types}
    choices = [str(word) for one in types if isinstance(one, inspect.LiteralType) for word in one.values]
    if isinstance(value, str):
        if inspect.BytesType in kinds:
            return _not_base64(value)
        is_number = kinds & {inspect.IntType, inspect.FloatType} and re.fullmatch(r"-?\d+(\.\d+)?", value)
        is_bool = inspect.BoolType in kinds and value.lower() in ("true", "false")
        if (is_number or is_bool) and inspect.StrType not in kinds:
            return f"write {'the number' if is_number else 'true or false'} without quotes"
    if choices:
        guess = did_you_mean(value, choices) if isinstance(value, str) else None
        return f"{guess or ''} the values are {', '.join(choices)}".lstrip()
    if isinstance(value, float) and inspect.IntType in kinds:
        return "write a whole number, without a decimal point or exponent"
    if isinstance(value, str | dict) and inspect.ListType in kinds and len(kinds - {inspect.NoneType}) == 1:
        return "pass a list, even for one item"
    if not isinstance(value, dict) and (fields := _fields(types)):
        return f"pass an object, which takes {', '.join(fields)}"
    return None


def _not_base64(text: str) -> str | None:
    if re.fullmatch(r"[A-Za-z0-9]*[-_][A-Za-z0-9_-]*=*", text):
        return "if this is URL-safe base64, use + and / for - and _"
    if "\n" in text and re.fullmatch(r"[A-Za-z0-9+/=\r\n]*", text):
        return "leave out the line breaks"
    if text.startswith("b'"):
        return "this is the `str` of Python's bytes: call `decode` instead"
    if len(text) % 4 > 1 and re.fullmatch(r"[A-Za-z0-9+/]*", text):
        return "this is plain text, or lacks the = at its end"
    return None if re.fullmatch(r"[A-Za-z0-9+/]*=*", text) else "text must be encoded too"


def _steps(path: str) -> list[str]:
    return re.findall(r"[^.\[\]]+", path)


def _value_at(value: object, path: str) -> object:
    for step in _steps(path):
        if isinstance(value, list) and step.isdecimal() and int(step) < len(value):
            value = value[int(step)]
        else:
            value = value.get(step) if isinstance(value, Mapping) else None
    return value


def _types_at(struct: type[Struct], path: str) -> list[inspect.Type]:
    """Return the types that the param at ``path`` may have."""
    types = [_type_info(struct)]
    for step in _steps(path):
        inner = [one.item_type for one in types if isinstance(one, inspect.ListType) and step.isdecimal()]
        inner += [type_ for name, type_ in _fields(types).items() if name == step]
        types = [option for one in inner for option in _options(one)]
    return types


def _options(type_: inspect.Type) -> Iterator[inspect.Type]:
    if isinstance(type_, inspect.Metadata):
        yield from _options(type_.type)
    elif isinstance(type_, inspect.UnionType):
        for one in type_.types:
            yield from _options(one)
    else:
        yield type_


def _fields(types: list[inspect.Type]) -> dict[str, inspect.Type]:
    structs = (one for one in types if isinstance(one, inspect.StructType))
    return {field.encode_name: field.type for one in structs for field in one.fields}


def _short_forms(name: str) -> tuple[str, str]:
    """Return ``name`` without the noun before its dot, and without the unit at its end."""
    return _fold(name.partition(".")[2]), _fold(name.rpartition("_")[0])


def _fold(name: str) -> str:
    return re.sub(r"[^a-z0-9]", "", name[:MAX_NAME_CHARS].lower())
