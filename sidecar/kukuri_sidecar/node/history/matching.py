"""The rule by which a message matches a filter. Pages, counts, cursors and the index all use it."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from typing import NoReturn
from unicodedata import normalize

import msgspec
from msgspec import Struct

MAX_DEPTH = 128  # Deeper JSON counts as text, because a parser's own limit varies with the caller's stack.
MAX_DIGITS = 400  # No float has so many, and Python refuses much longer integers.
_UNREAD = object()


class Content:
    """A payload, parsed at most once. ``other_person`` is the one with whom we share a private message."""

    __slots__ = ("_value", "other_person", "payload", "to_person")

    def __init__(
        self, payload: bytes, to_person: bytes | None = None, other_person: bytes | None = None
    ) -> None:
        self.payload, self.to_person, self.other_person = payload, to_person, other_person
        self._value = _UNREAD

    @property
    def value(self) -> object:
        """The payload as JSON, or else as text, or else None."""
        if self._value is _UNREAD:
            self._value = _parse(self.payload)
        return self._value

    def field(self, name: str) -> object:
        """Return a top-level field, or None."""
        value = self.value
        return value.get(name) if isinstance(value, dict) else None


class Filter(Struct, frozen=True):
    """What a reader asks for. The default is every message that is not private."""

    where: Mapping[str, frozenset[bytes | None]] = {}  # The values are results of ``term_of``.
    words: tuple[str, ...] = ()  # They are folded.
    search_fields: tuple[str, ...] | None = None
    with_person: bytes | bool = False

    def matches(self, content: Content) -> bool:
        """Return whether a message passes."""
        other = content.other_person
        if self.with_person not in (other is not None, other):
            return False
        if self.words and not self.may_have_words(content.payload):
            return False
        for name, terms in self.where.items():
            if term_of(content.field(name)) not in terms:
                return False
        if not self.words:
            return True
        roots = [content.value] if self.search_fields is None else map(content.field, self.search_fields)
        text = fold("\n".join(one for level in _levels(roots) for one in level if isinstance(one, str)))
        return all(word in text for word in self.words)

    def may_have_words(self, payload: bytes) -> bool:
        """Rule a payload out without parsing it. That is sound only if it has no escapes."""
        text = payload.decode("utf-8", "replace")
        folded = fold(text)
        for word in self.words:
            if word not in folded:
                return "\\" in text
        return True


def fold(text: str) -> str:
    """Return text without its differences of case and width."""
    return text.lower() if text.isascii() else normalize("NFKC", normalize("NFKC", text).casefold())


def term_of(value: object) -> bytes | None:
    """Return bytes that are equal for equal JSON values, or None for a list or an object."""
    if isinstance(value, str):
        return b'"' + value.encode("utf-8", "surrogatepass")
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    return None if isinstance(value, (list, dict)) else repr(value).encode()


def _parse(payload: bytes) -> object:
    try:
        try:
            value = msgspec.json.decode(payload)
        except msgspec.DecodeError:  # JavaScript accepts more, such as the half of an emoji that was cut.
            value = _LENIENT.decode(payload.decode())
        if len(payload) <= 2 * MAX_DEPTH or not _is_too_deep(payload, value):
            return value
    except (ValueError, RecursionError):
        pass
    try:
        return payload.decode()
    except UnicodeDecodeError:
        return None


def _is_too_deep(payload: bytes, value: object) -> bool:
    if payload.count(b"[") + payload.count(b"{") <= MAX_DEPTH:
        return False
    return sum(any(isinstance(one, (list, dict)) for one in level) for level in _levels([value])) > MAX_DEPTH


def _levels(roots: Iterable[object]) -> Iterator[list[object]]:
    level = list(roots)
    while level:
        yield level
        above, level = level, []
        for one in above:
            if isinstance(one, (list, dict)):
                level += one.values() if isinstance(one, dict) else one


def _integer(digits: str) -> float:
    return int(digits) if len(digits) <= MAX_DIGITS else float(digits)


def _refuse(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")


_LENIENT = json.JSONDecoder(parse_int=_integer, parse_constant=_refuse)
