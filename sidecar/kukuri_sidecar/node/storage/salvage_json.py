"""Recovers the intact list items from a saved file that is no longer valid JSON.

We find each item by searching for its opening brace and first key, such as ``{"topic_id"``. That sequence
cannot occur inside a JSON string. The file is decoded as Latin-1, so that one character equals one byte.
"""

from __future__ import annotations

import json
import re
from contextlib import suppress
from typing import get_args, get_origin

import msgspec
from msgspec import Struct

from kukuri_sidecar.node.storage.entries import Entries

_UNREADABLE = (ValueError, msgspec.DecodeError, RecursionError)


def salvage_json(data: bytes, type_: type[Struct]) -> dict[str, object]:
    """Recover the fields of ``type_`` from damaged JSON, without validating them. Omit empty lists."""
    return _fields(re.sub(r'("members":\s*)\[([^]:]*)\]', _intact_members, data.decode("latin-1")), type_)


def _intact_members(match: re.Match[str]) -> str:
    """Drop the damaged ids from a ``members`` array, so that the rest of the saved topic can be loaded."""
    return match[1] + json.dumps(re.findall('"([0-9a-f]{64})"', match[2]))


def _fields(text: str, type_: type[Struct]) -> dict[str, object]:
    found: dict[str, object] = {}
    for field in msgspec.structs.fields(type_):
        if get_origin(field.type) is Entries:
            if entries := _entries(text, *get_args(field.type)):
                found[field.name] = entries
        elif key := re.search(rf'"{field.name}":\s*', text):
            with suppress(*_UNREADABLE):
                found[field.name], _ = _first_value(text[key.end() :])
    return found


def _entries(text: str, type_: type[Struct]) -> list[object]:
    fields = msgspec.structs.fields(type_)
    # If an object's last field is a list, parse each field separately, so that we can skip damaged list
    # items. This is unsafe if any field is optional, because a damaged value would silently become the
    # default.
    may_reassemble = all(field.required for field in fields) and get_origin(fields[-1].type) is Entries
    # A stray "}" can cut an object short, as in {"a": 1}, "b": 2}. This pattern then matches the key "b".
    continuation = re.compile(r'[^"{]*"(' + "|".join(field.name for field in fields[1:]) + ')"')
    entries: list[object] = []
    for part in re.split(rf'(?=\{{\s*"{fields[0].name}")', text)[1:]:
        with suppress(*_UNREADABLE):
            entry, rest = (_fields(part, type_), "") if may_reassemble else _first_value(part)
            if not continuation.match(rest):
                entries.append(entry)
    return entries


def _first_value(text: str) -> tuple[object, str]:
    """Return the JSON value at the start of ``text``, and the remaining text."""
    _, end = json.JSONDecoder().raw_decode(text)
    return msgspec.json.decode(text[:end].encode("latin-1")), text[end:]
