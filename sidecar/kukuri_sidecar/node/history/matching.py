"""The rule by which a message matches a filter. Pages, counts, cursors and the index all use it."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, NoReturn

import msgspec
from msgspec import Struct

from kukuri_sidecar.node.history.folding import attachment_of
from kukuri_sidecar.wire.envelope import Envelope

if TYPE_CHECKING:
    from kukuri_sidecar.node.history.search import Search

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


Terms = frozenset[bytes | None]
"""Results of ``term_of``."""


class Filter(Struct, frozen=True):
    """What a reader asks for. The default is every message that is not private.

    ``unread`` names a read mark, or one for each value of the field ``by``. ``ReadMarks`` applies it.
    """

    where: Mapping[str, Terms] = {}
    contains: Mapping[str, Terms] = {}
    search: Search | None = None
    with_person: bytes | bool = False
    senders: frozenset[bytes] | None = None  # devices and persons, like ``muted``
    muted: frozenset[bytes] = frozenset()
    folded: bool = False
    unread: str | Mapping[bytes | None, str] | None = None
    by: str | None = None

    @property
    def needs_timeline(self) -> bool:
        """Whether only the larger form of the index makes it fast."""
        return self.folded or self.senders is not None or self.unread is not None

    def takes_author(self, envelope: Envelope | None) -> bool:
        """Apply what needs no decrypting. An unsigned message is from nobody."""
        if self.senders is None and not self.muted:
            return True
        names = (envelope.author, envelope.person) if envelope else ()
        return self.muted.isdisjoint(names) and not (
            self.senders is not None and self.senders.isdisjoint(names)
        )

    def selects(self, content: Content) -> bool:
        """Apply all that looks at a message as it was sent."""
        other = content.other_person
        if self.with_person not in (other is not None, other) or not self.takes_author(content.envelope):
            return False
        for name, terms in self.where.items():
            if term_of(content.field(name)) not in terms:
                return False
        for name, terms in self.contains.items():
            if not isinstance(items := content.field(name), list) or terms.isdisjoint(map(term_of, items)):
                return False
        return not (self.folded and attachment_of(content))

    def finds(self, content: Content) -> bool:
        """Apply the search."""
        return self.search is None or self.search.matches(content)

    def matches(self, content: Content) -> bool:
        """Return whether a message passes, unless it is to be searched as it was edited."""
        return self.finds(content) and self.selects(content)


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
