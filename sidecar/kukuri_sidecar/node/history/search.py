"""The rule by which a message has the words that somebody has typed."""

from __future__ import annotations

from collections.abc import Sequence
from unicodedata import normalize

from kukuri_sidecar.node.history.content import Content, levels


class Search:
    """Looks for all words in these top-level fields, or in the whole message. It is false without words."""

    def __init__(self, text: str, fields: Sequence[str] | None) -> None:
        self._words, self._fields = tuple(dict.fromkeys(fold(text).split())), fields

    def __bool__(self) -> bool:
        return bool(self._words)

    def matches(self, content: Content) -> bool:
        """Return whether a message has the words."""
        if not self.may_match(content.payload):
            return False
        roots = [content.value] if self._fields is None else map(content.field, self._fields)
        text = fold("\n".join(one for level in levels(roots) for one in level if isinstance(one, str)))
        return all(word in text for word in self._words)

    def may_match(self, payload: bytes) -> bool:
        """Rule a payload out without parsing it. That is sound only if it has no escapes."""
        text = payload.decode("utf-8", "replace")
        folded = fold(text)
        for word in self._words:
            if word not in folded:
                return "\\" in text
        return True


def fold(text: str) -> str:
    """Return text without its differences of case and width."""
    return text.lower() if text.isascii() else normalize("NFKC", normalize("NFKC", text).casefold())
