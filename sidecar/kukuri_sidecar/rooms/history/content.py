"""A message's payload as JSON or text, and the terms by which its values are compared."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from typing import NoReturn

import msgspec

from kukuri_sidecar.wire.envelope import Envelope

MAX_DEPTH = 128  # Deeper JSON counts as text, because a parser's own limit varies with the caller's stack.
MAX_DIGITS = 400  # No float has so many, and Python refuses much longer integers.
_UNREAD = object()


class Content:
    """A payload, parsed at most once. ``other_person`` is the one with whom we share a private message."""

    __slots__ = ("_value", "envelope", "other_person", "payload", "to_person")

    def __init__(
        self,
        payload: bytes,
        envelope: Envelope | None = None,
        to_person: bytes | None = None,
        other_person: bytes | None = None,
    ) -> None:
        self.payload, self.envelope = payload, envelope
        self.to_person, self.other_person = to_person, other_person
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
    return sum(any(isinstance(one, (list, dict)) for one in level) for level in levels([value])) > MAX_DEPTH


def levels(roots: Iterable[object]) -> Iterator[list[object]]:
    """Yield the values of JSON, one depth after the other."""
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
