"""Parses the bytes of a configuration file."""

from __future__ import annotations

import json
from typing import NoReturn

import msgspec

from kukuri_sidecar.node.config.file import ConfigFile
from kukuri_sidecar.node.config.layers import is_comment, shown

_GRAMMAR = "write one object in { }, without comments or trailing commas"


class ConfigSyntaxError(ValueError):
    """A configuration file does not hold a valid JSON object. The message starts with the file's name."""


def parse(file: ConfigFile) -> dict[str, object]:
    """Return the JSON object that a configuration file holds. Raises ConfigSyntaxError."""
    try:
        document = json.loads(file.data, object_pairs_hook=_without_duplicates, parse_constant=_refuse)
        msgspec.json.encode(document)  # Refuses half a surrogate pair, which we could neither show nor save.
    except json.JSONDecodeError as exc:
        place = f"{file.name}, line {exc.lineno}, column {exc.colno}"
        raise ConfigSyntaxError(
            f"{place}: not valid JSON: {exc.msg.removesuffix(' at')}; {_GRAMMAR}"
        ) from None
    except UnicodeError:
        raise ConfigSyntaxError(f"{file.name}: not valid Unicode; save the file as UTF-8") from None
    except (ValueError, RecursionError) as exc:
        raise ConfigSyntaxError(f"{file.name}: {exc}") from None
    if not isinstance(document, dict):
        raise ConfigSyntaxError(f"{file.name}: a JSON object in {{ }} expected")
    return document


def _refuse(constant: str) -> NoReturn:
    raise ValueError(f"{constant} is no JSON number")


def _without_duplicates(pairs: list[tuple[str, object]]) -> dict[str, object]:
    found: dict[str, object] = {}
    for key, value in pairs:
        if key in found and not is_comment(key):
            raise ValueError(f'"{shown(key)}" appears twice; merge the two')
        found[key] = value
    return found
