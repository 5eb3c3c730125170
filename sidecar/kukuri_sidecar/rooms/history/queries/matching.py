"""The rule by which a message matches a filter. Pages, counts, cursors and the index all use it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from msgspec import Struct

from kukuri_sidecar.rooms.history.content import Content, term_of
from kukuri_sidecar.rooms.history.folding import attachment_of
from kukuri_sidecar.wire.envelope import Envelope

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.history.queries.search import Search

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
    muted_reactions: frozenset[bytes] = frozenset()  # Those of ``muted`` whose reactions are not folded in.
    with_hidden: bool = False  # Only for pages that are neither searched nor folded.
    since_ms: int = 0  # These two bound the time at which a message is sorted.
    until_ms: int | None = None

    @property
    def needs_timeline(self) -> bool:
        """Whether only the larger form of the index makes it fast."""
        return self.folded or self.senders is not None or self.unread is not None

    @property
    def has_times(self) -> bool:
        """Whether it asks for a span of time."""
        return bool(self.since_ms) or self.until_ms is not None

    def takes_time(self, time_ms: int) -> bool:
        """Apply the span of time, which includes its beginning and not its end."""
        return self.since_ms <= time_ms and (self.until_ms is None or time_ms < self.until_ms)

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
