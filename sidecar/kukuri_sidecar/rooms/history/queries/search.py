"""The rule by which a message has the words that somebody has typed."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from kukuri_sidecar.rooms.history.content import Content, levels
from kukuri_sidecar.rooms.history.queries.spelling import fold

_APART = "\0"  # No word has it, so none is found across two strings.
# A phrase, which may still be open, or a word. After a digit or a Hebrew letter, a quote is part of the word.
_TERM = re.compile(r'"([^"]*)"?|((?:[^\s"]|(?<=[0-9\u05d0-\u05ea])")+)')
# Tickets, invitations and hashes have most short words in them by chance.
_CODE = re.compile(
    r"(?:private\.[0-9a-f]{128}\.blob|blob|endpoint|kukuritopic)[a-z2-7]{52,}"
    r"|(?<![0-9a-f])[0-9a-f]{64}(?![0-9a-f])"
)


class Search:
    """Looks for all words and phrases in these fields, or in the whole message. It is false without words."""

    def __init__(self, text: str, fields: Sequence[str] | None) -> None:
        text = fold(text).replace(_APART, " ")
        terms = [" ".join((phrase or word).split()) for phrase, word in _TERM.findall(text)]
        # Quotes with nothing in them are sought themselves, or they would find everything.
        self._terms = tuple(dict.fromkeys(filter(None, terms) if any(terms) else text.split()))
        self._words = tuple(dict.fromkeys(" ".join(self._terms).split()))
        self._has_phrase, self._fields = self._words != self._terms, fields

    def __bool__(self) -> bool:
        return bool(self._words)

    def matches(self, content: Content) -> bool:
        """Return whether a message has the words."""
        if not self.may_match(content.payload):
            return False
        strings = (one for level in levels(self._roots(content)) for one in level if isinstance(one, str))
        text = fold(_APART.join(strings))
        if self._has_phrase:
            text = " ".join(text.split())
        if not all(term in text for term in self._terms):
            return False
        if not (codes := set(_CODE.findall(text))):
            return True
        prose = _CODE.sub(_APART, text)
        return all(term in prose or set() < set(_CODE.findall(term)) <= codes for term in self._terms)

    def may_match(self, payload: bytes) -> bool:
        """Rule a payload out without parsing it. That is sound only if it has no escapes."""
        text = payload.decode("utf-8", "replace")
        if "\\" not in text:
            text = fold(text)
            for word in self._words:
                if word not in text:
                    return False
        return True

    def _roots(self, content: Content) -> list[object]:
        value = content.value
        if self._fields is None:
            return [value]
        return [one for path in self._fields for one in _at(value, path)] if isinstance(value, dict) else []


def _at(value: object, path: str) -> Iterator[object]:
    """Yield what a path such as ``file.name`` leads to, also through lists. A name may have dots itself."""
    if isinstance(value, list):
        for one in value:
            yield from _at(one, path)
    elif isinstance(value, dict):
        yield value.get(path)
        for name in value if "." in path else ():
            if path.startswith(f"{name}."):
                yield from _at(value[name], path[len(name) + 1 :])
