"""Converts the text of an environment variable to the value of a configuration field."""

from __future__ import annotations

import re
from typing import Any, get_args, get_origin

from kukuri_sidecar.node.config.field_types import bare, choices, leaves
from kukuri_sidecar.node.config.fields import OFF, PEER_LISTS

BOOLEANS = {
    **dict.fromkeys(("true", "yes", "on", "1"), True),
    **dict.fromkeys(("false", "no", "off", "0"), False),
}
_QUOTE_PAIRS = ('""', "''", "\u201c\u201d", "\u2018\u2019")


def parse_value(field: str, text: str) -> object:
    """Return the JSON value that ``text`` stands for. Invalid text is returned as a string."""
    annotation, text = bare(leaves()[field]), _unquote(text)
    if get_origin(annotation) is not list:
        is_off = field.startswith("net.bind_") and text.lower() == OFF
        return OFF if is_off else _scalar(text, annotation)
    if text.lower() in ("null", "none"):
        return []
    if text.startswith("[") and text.endswith("]"):
        text = text[1:-1]
    # Split at spaces too, because PowerShell joins array items with spaces. The two fields below are exempt,
    # because their items may contain spaces.
    separator = r"[,;]" if field in ("local.interfaces", *PEER_LISTS) else r"[,;\s]"
    items = map(_unquote, re.split(separator, text))
    return [_scalar(item, get_args(annotation)[0]) for item in items if item]


def redact(field: str, text: str) -> str:
    """Return a variable's value without the access token or URL password that it may contain."""
    if field == "relay.token":
        return "***"
    _, at, host = text.rpartition("@")
    return f"***@{host}" if at and field not in PEER_LISTS else text


def _unquote(text: str) -> str:
    """Remove outer white space and quotes, which cmd.exe and env files leave in a value."""
    text = text.strip()
    is_quoted = len(text) > 1 and text[0] + text[-1] in _QUOTE_PAIRS
    # A list such as "a","b" also starts and ends with a quote, but those quotes must not be stripped.
    is_list = is_quoted and text[0] in text[1:-1] and text[1] + text[-2] != "[]"
    return text[1:-1].strip() if is_quoted and not is_list else text


def _scalar(text: str, annotation: Any) -> object:
    word = text.lower()
    if annotation is bool or (bool in get_args(annotation) and word in BOOLEANS):
        return BOOLEANS.get(word, text)
    if annotation is int and re.fullmatch(r"-?[0-9]{1,18}", text):
        return int(text)
    if word == "null" and type(None) in get_args(annotation):
        return None
    return word if choices(annotation) else text
