"""Remembers which members, as opposed to keepers, have shown the latest entries of this device."""

from __future__ import annotations

from msgspec import Struct

from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.ids import EndpointId

MOST_HOLDERS = 32  # Ours: they are saved with each proof, which must stay small.
_NUMBER_BYTES, _ID_BYTES = 8, 32


class Holders(Struct):
    """Each sent entry with an arrival number above ``after`` is held by one of ``ids``."""

    after: int = 0
    ids: tuple[EndpointId, ...] = ()

    def add(self, member: EndpointId, *, after: int) -> None:
        """Note that a member has shown the entries that follow this arrival number."""
        if member in self.ids:
            return
        if len(self.ids) >= MOST_HOLDERS:
            self.after, self.ids = after, ()
        self.ids += (member,)

    def has_lost_one(self, access: TopicAccess) -> bool:
        """Return whether a holder has gone from a group in which we can still ask the others."""
        return any(map(access.has_gone, self.ids)) and access.is_admitted

    def encode(self, sent: int) -> bytes:
        """Return what is saved beside the arrival number up to which our entries are sent."""
        return sent.to_bytes(_NUMBER_BYTES) + self.after.to_bytes(_NUMBER_BYTES) + b"".join(self.ids)

    @classmethod
    def decode(cls, saved: bytes, sent: int) -> Holders:
        """Reverse ``encode``. Nothing is known if a version up to 0.9.0 has moved ``sent`` since."""
        after, ids = saved[_NUMBER_BYTES : 2 * _NUMBER_BYTES], saved[2 * _NUMBER_BYTES :]
        if not saved.startswith(sent.to_bytes(_NUMBER_BYTES)) or len(ids) % _ID_BYTES:
            return cls(sent)
        starts = range(0, len(ids), _ID_BYTES)
        return cls(int.from_bytes(after), tuple(EndpointId(ids[at : at + _ID_BYTES]) for at in starts))
