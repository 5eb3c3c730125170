"""Parses the bytes of a configuration file. Errors give the line, the column and the cause."""

from __future__ import annotations

import json
import re
from contextlib import suppress

import msgspec

from kukuri_sidecar.node.config.field_types import is_known
from kukuri_sidecar.node.config.file import ConfigFile

# This limit on JSON nesting prevents a stack overflow. A valid configuration needs only three levels.
MAX_DEPTH = 64

# Matches a string (group 2 is set if it is a key), a bracket, or a bare value such as a number.
_TOKEN = re.compile(r'("(?:[^"\\]++|\\.)*+")(\s*:)?|[{}\[\]]|[^\s,{}\[\]"]+')
_CURLY_QUOTE = "[\u2018-\u201f]"
# Key: a pattern for the text at the position of a syntax error. Value: the cause to report.
_CAUSE_BY_TEXT = {
    r"\Z": "the file ends too early; a closing bracket is missing",
    r"//|/\*|#": "JSON allows no comments",
    _CURLY_QUOTE: 'a curly quote; use a straight one (")',
    "'": 'a single quote; use a double one (")',
    "\u3000": "a full-width space (U+3000); use an ordinary one",
    r",\s*[}\]]": "remove the comma before the closing bracket",
    r"(?:True|False|None|Null|TRUE|FALSE|NULL)\b": "write true, false and null in lower case",
    "```": "a Markdown code fence; remove this line",
    r"\\rtf": "this is rich text; save the file as plain text",
    "\0": "a zero byte; the file may mix UTF-8 and UTF-16, so save it as UTF-8",
}
# Key: the prefix of a JSONDecodeError message. Value: the explanation to show to the user.
_CAUSE_BY_MESSAGE = {
    "Expecting ','": "a comma or closing bracket is missing before this",
    "Expecting ':'": "a colon is missing after the key",
    "Expecting property": "a key in double quotes expected",
    "Expecting value": "a JSON value expected; text needs double quotes",
    "Extra data": "text after the end; one pair of { } must enclose everything",
    "Invalid \\": "an invalid escape; write a backslash as \\\\",
    "Invalid control": "a line break or tab inside a string; is the closing quote missing?",
    "Unterminated": "the closing quote of this string is missing",
}


class ConfigSyntaxError(ValueError):
    """A configuration file does not hold a valid JSON object. The message starts with the file's name."""


def parse(file: ConfigFile) -> tuple[dict[str, object], dict[str, str]]:
    """Parse a configuration file; return (JSON object, locations). Raises ConfigSyntaxError.

    ``locations`` maps each known key, such as ``net.bind_v4``, to its file position as text for the user.
    """
    try:
        text = _decode(file.data)
        if not text.strip():
            raise ConfigSyntaxError(f"{file.name}: the file is empty; write {{}} for the defaults")
        _check_grammar(text)
        offsets = _key_offsets(text)
    except json.JSONDecodeError as exc:
        raise ConfigSyntaxError(f"{file.name}, {_location(exc.doc, exc.pos)}: {exc.msg}") from None
    locations = {key: f"{file.name}, {_location(text, offset)}" for key, offset in offsets.items()}
    return msgspec.json.decode(text), locations


def _decode(data: bytes) -> str:
    """Decode UTF-8, UTF-16 or UTF-32, with or without a byte order mark."""
    encoding = json.detect_encoding(data)
    try:
        return _normalize(data.decode(encoding))
    except UnicodeDecodeError as exc:
        before = _normalize(exc.object[: exc.start].decode(exc.encoding))
        cause = f"not valid {exc.encoding.upper()}; save the file as UTF-8"
        raise json.JSONDecodeError(cause, before, len(before)) from None


def _normalize(text: str) -> str:
    # Normalize line endings. Strip the BOM, and the trailing Ctrl-Z that Windows' `copy` command may add.
    return re.sub(r"\r\r?\n|\r", "\n", text.lstrip("\ufeff").removesuffix("\x1a"))


def _check_grammar(text: str) -> None:
    try:
        # Ignore deep nesting and huge numbers here. ``_key_offsets`` rejects them with an exact position.
        with suppress(RecursionError):
            json.loads(text, parse_int=str)
    except json.JSONDecodeError as exc:
        offset = _mistake_offset(text, exc.pos)
        raise json.JSONDecodeError(_cause(text[offset:], exc.msg), text, offset) from None
    if not text.lstrip().startswith("{"):
        raise json.JSONDecodeError("a JSON object in { } expected", text, len(text) - len(text.lstrip()))


def _mistake_offset(text: str, offset: int) -> int:
    """Return the position of the mistake that caused the JSON syntax error at ``offset``.

    If the mistake is a trailing comma or a curly closing quote, the parser fails only at a later character.
    """
    before = text[:offset].rstrip()
    if before.endswith(",") and text.startswith(("}", "]"), offset):
        return len(before) - 1
    closing_quote = re.compile(_CURLY_QUOTE + r"\s*(?:[:,}\]]|$)")
    found = closing_quote.search(text, text.rfind("\n", 0, offset) + 1, offset)
    return found.start() if found else offset


def _cause(rest: str, message: str) -> str:
    """Explain a JSON syntax error to the user.

    ``rest`` is the text from the error position onwards. ``message`` is the JSON parser's error message.
    """
    for pattern, cause in _CAUSE_BY_TEXT.items():
        if re.match(pattern, rest):
            return cause
    if not rest[0].isascii():
        import unicodedata

        name = unicodedata.name(rest[0], "unnamed").lower()
        return f"the character U+{ord(rest[0]):04X} ({name}) is allowed only inside double quotes"
    return next((cause for start, cause in _CAUSE_BY_MESSAGE.items() if message.startswith(start)), message)


def _key_offsets(text: str) -> dict[str, int]:
    """Return the offset of each known key. Reject duplicates, deep nesting and values such as NaN.

    Unknown keys may repeat, because people use keys such as "//" as comments.
    """
    offsets: dict[str, int] = {}
    path: list[str] = []  # holds the current key of each open object, and "" for each open list
    for token in _TOKEN.finditer(text):
        if token[0] in ("{", "["):
            path.append("")
            if len(path) > MAX_DEPTH:
                raise json.JSONDecodeError(f"nested more than {MAX_DEPTH} levels deep", text, token.start())
        elif token[0] in ("}", "]"):
            path.pop()
        else:
            value = _scalar(token)
            if token[2]:
                path[-1] = str(value)
            if token[2] and is_known(path):
                key = ".".join(path)
                if key in offsets:
                    cause = f'"{key}" appears twice, first at {_location(text, offsets[key])}; merge the two'
                    raise json.JSONDecodeError(cause, text, token.start())
                offsets[key] = token.start()
    return offsets


def _scalar(token: re.Match[str]) -> object:
    try:
        return msgspec.json.decode(token[1] or token[0])
    except msgspec.MsgspecError:
        cause = "a \\u escape with half a surrogate pair" if token[1] else "a number that JSON cannot hold"
        raise json.JSONDecodeError(cause, token.string, token.start()) from None


def _location(text: str, offset: int) -> str:
    line, column = text.count("\n", 0, offset) + 1, offset - text.rfind("\n", 0, offset)
    return f"line {line}, column {column}"
