"""Turns a message into a row of the index, which holds keyed hashes and no text."""

from __future__ import annotations

from blake3 import blake3

from kukuri_sidecar.node.storage.database import Values
from kukuri_sidecar.rooms.history.content import Content, term_of
from kukuri_sidecar.rooms.history.folding import EMOJI_STYLE, attachment_of
from kukuri_sidecar.rooms.history.opening import Found, Ours, writer_of
from kukuri_sidecar.rooms.history.queries.fold_tables import Link
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.envelope import Envelope
from kukuri_sidecar.wire.read_mark import NAME_BYTES

# An id is stored below the number of its run of so many rows. New ids then change a few pages rather than
# pages all over the file, and a look-up costs one seek for each run.
RUN_ROWS, ID_BYTES = 16_384, 4
TIMELINE_FORMAT = 2  # It is part of the seal, so an index of another format is rebuilt.


class Keys:
    """Hashes of 64 bits. Peers cannot aim at a collision, as the key has a salt that only our file holds."""

    def __init__(self, key: bytes, fields: tuple[str, ...], ours: Ours, is_timeline: bool = False) -> None:
        self.fields, self.is_timeline = fields, is_timeline
        self._key, self._ours = key, ours
        self._heads = {name: (b"o%c" % at, b"p%c" % at) for at, name in enumerate(fields)}
        self._known: dict[bytes, int] = {}  # It stays small, as keys serve only one step or query.
        form = is_timeline and TIMELINE_FORMAT
        self.seal = self._hash(
            b"s" + ascii((fields, form, [[one.hex() for one in some] for some in ours])).encode()
        )

    def renewed(self) -> Keys:
        """Return the same keys without the hashes that they remember."""
        return Keys(self._key, self.fields, self._ours, self.is_timeline)

    def term(self, field: str, term: bytes | None, *, is_private: bool) -> int | None:
        """Return what stands for a value of a field."""
        return None if term is None else self._hash(self._heads[field][is_private] + term)

    def name(self, key: bytes) -> int:
        """Return what stands for an author or a person. It is even; our own messages have the next number."""
        return self._hash(b"n" + key) & ~1

    def target(self, message_id: bytes) -> int:
        """Return the ``name`` of a message without remembering it, as a search goes through all messages."""
        return self._digest(b"n" + message_id) & ~1

    def row(self, envelope: Envelope, content: Content) -> Values:
        """Return a message's columns from ``time`` on."""
        other = content.other_person
        author = self.name(envelope.author) | self._ours.wrote(envelope)
        row: Values = (
            (envelope.ts_ms, author, None, 1, self.name(other))
            if other
            else (envelope.ts_ms, author, 1, None, None)
        )
        for name in self.fields:
            row += (self.term(name, term_of(content.field(name)), is_private=other is not None),)
        if self.is_timeline:
            shown = None if attachment_of(content) else 2 if other else 1
            row += (
                shown,
                self.name(writer_of(envelope)),
                envelope.session_key[-NAME_BYTES:],
                envelope.seq,
                None,
            )
        return row

    def talk(self, content: Content) -> int:
        """Return what stands for a message's conversation."""
        return self.name(content.other_person) if content.other_person else 0

    def link(self, access: TopicAccess, found: Found) -> Link | None:
        """Return the row of an edit or a reaction, if it names a message."""
        attachment = attachment_of(found.content)
        if attachment is None or (target := attachment.target) is None:
            return None
        emoji = None if attachment.emoji is None else emoji_column(access, attachment.emoji)
        return Link(
            *(found.row.arrival, id_column(target), self.target(target), self.talk(found.content), emoji),
            self.name(writer_of(found.envelope)),
            attachment.number if attachment.emoji is None else spelling_column(access, attachment.emoji),
            found.row.position if emoji is None else None,
        )

    def blank(self) -> Values:
        """Return those columns for a retraction, or a message that we cannot read."""
        return (None,) * (5 + len(self.fields) + 5 * self.is_timeline)

    def _hash(self, data: bytes) -> int:
        if (known := self._known.get(data)) is None:
            known = self._known[data] = self._digest(data)
        return known

    def _digest(self, data: bytes) -> int:
        return int.from_bytes(blake3(data, key=self._key).digest(8), signed=True)


def emoji_column(access: TopicAccess, emoji: str) -> int:
    """Return what stands for an emoji. It has no salt, so that all members choose alike among too many."""
    return int.from_bytes(access.tag(b"\0emoji" + emoji.replace(EMOJI_STYLE, "").encode())[:8], signed=True)


def spelling_column(access: TopicAccess, emoji: str) -> int:
    """Return what stands for one spelling of an emoji. The fullest has the highest number."""
    if not (count := emoji.count(EMOJI_STYLE)):
        return 0
    return count << 32 | int.from_bytes(access.tag(b"\0spelling" + emoji.encode())[:4])


def id_column(name: bytes, added: int = 0) -> int:
    """Return what stands for the id of the row that is indexed after ``added`` others."""
    return added // RUN_ROWS << 8 * ID_BYTES | int.from_bytes(name[:ID_BYTES])
