"""Turns a message into a row of the index, which holds keyed hashes and no text."""

from __future__ import annotations

from blake3 import blake3

from kukuri_sidecar.node.history.matching import Content, term_of
from kukuri_sidecar.node.history.opening import is_ours
from kukuri_sidecar.node.storage.database import Values
from kukuri_sidecar.wire.envelope import Envelope

# An id is stored below the number of its run of so many rows. New ids then change a few pages rather than
# pages all over the file, and a look-up costs one seek for each run.
RUN_ROWS, ID_BYTES = 16_384, 4


class Keys:
    """Hashes of 64 bits. Peers cannot aim at a collision, as the key has a salt that only our file holds."""

    def __init__(self, key: bytes, fields: tuple[str, ...], device: bytes, person: bytes | None) -> None:
        self.fields = fields
        self._key, self._device, self._person = key, device, person
        self.seal = self._hash(b"s" + ascii((fields, device.hex(), person and person.hex())).encode())

    def term(self, at: int, term: bytes | None, *, is_private: bool) -> int | None:
        """Return what stands for a value of the field with this number."""
        return None if term is None else self._hash(b"f%c%c%b" % (at, is_private, term))

    def name(self, key: bytes) -> int:
        """Return what stands for an author or a person. It is even; our own messages have the next number."""
        return self._hash(b"n" + key) & ~1

    def row(self, envelope: Envelope, content: Content) -> Values:
        """Return a message's columns from ``time`` on."""
        other = content.other_person
        return (
            envelope.ts_ms,
            self.name(envelope.author) | is_ours(envelope, self._device, self._person),
            *((None, 1, self.name(other)) if other else (1, None, None)),
            *[
                self.term(at, term_of(content.field(name)), is_private=bool(other))
                for at, name in enumerate(self.fields)
            ],
        )

    def blank(self) -> Values:
        """Return those columns for a retraction, or a message that we cannot read."""
        return (None,) * (5 + len(self.fields))

    def _hash(self, data: bytes) -> int:
        return int.from_bytes(blake3(data, key=self._key).digest(8), signed=True)


def id_column(name: bytes, added: int = 0) -> int:
    """Return what stands for the id of the row that is indexed after ``added`` others."""
    return added // RUN_ROWS << 8 * ID_BYTES | int.from_bytes(name[:ID_BYTES])
