"""Turns a message into a row of the index, which holds keyed hashes and no text."""

from __future__ import annotations

from blake3 import blake3

from kukuri_sidecar.node.history.matching import Content, term_of
from kukuri_sidecar.node.history.opening import Ours
from kukuri_sidecar.node.storage.database import Values
from kukuri_sidecar.wire.envelope import Envelope

# An id is stored below the number of its run of so many rows. New ids then change a few pages rather than
# pages all over the file, and a look-up costs one seek for each run.
RUN_ROWS, ID_BYTES = 16_384, 4


class Keys:
    """Hashes of 64 bits. Peers cannot aim at a collision, as the key has a salt that only our file holds."""

    def __init__(self, key: bytes, fields: tuple[str, ...], ours: Ours) -> None:
        self.fields = fields
        self._key, self._ours = key, ours
        self._heads = {name: (b"o%c" % at, b"p%c" % at) for at, name in enumerate(fields)}
        self._known: dict[bytes, int] = {}  # It stays small, as keys serve only one step or query.
        self.seal = self._hash(
            b"s" + ascii((fields, [[one.hex() for one in some] for some in ours])).encode()
        )

    def term(self, field: str, term: bytes | None, *, is_private: bool) -> int | None:
        """Return what stands for a value of a field."""
        return None if term is None else self._hash(self._heads[field][is_private] + term)

    def name(self, key: bytes) -> int:
        """Return what stands for an author or a person. It is even; our own messages have the next number."""
        return self._hash(b"n" + key) & ~1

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
        return row

    def blank(self) -> Values:
        """Return those columns for a retraction, or a message that we cannot read."""
        return (None,) * (5 + len(self.fields))

    def _hash(self, data: bytes) -> int:
        if (known := self._known.get(data)) is None:
            known = self._known[data] = int.from_bytes(blake3(data, key=self._key).digest(8), signed=True)
        return known


def id_column(name: bytes, added: int = 0) -> int:
    """Return what stands for the id of the row that is indexed after ``added`` others."""
    return added // RUN_ROWS << 8 * ID_BYTES | int.from_bytes(name[:ID_BYTES])
