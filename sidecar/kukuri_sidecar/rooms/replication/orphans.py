"""Knows whether other devices hold the entries of those that have left, as these relied on us."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from math import inf

import anyio
import msgspec
from msgspec import Struct

from kukuri_sidecar.proto.history.askers import Asker
from kukuri_sidecar.rooms.replication.unsent import Copy, OwnRows, Unsent
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.reconcile import Outline, Survey

MAX_LEAVERS = 64  # Ours: they are saved with each proof. A group's log has its own, without this bound.
STAYED_S = 60.0  # Ours: three times what a leave waits. A leaver that is here after that has stayed.


class Saved(Struct, array_like=True):
    """Others hold all entries up to the arrival number ``sent`` of the authors with this ``digest``."""

    leavers: tuple[bytes, ...] = ()  # They have told us that they are leaving, the latest last.
    digest: bytes = b""
    sent: int = 0
    holders: bytes = b""

    @classmethod
    def decode(cls, saved: bytes) -> Saved:
        """Nothing is known if nothing was saved."""
        try:
            return msgspec.msgpack.decode(saved, type=cls)
        except msgspec.DecodeError:
            return cls()

    def proof_for(self, authors: frozenset[bytes]) -> tuple[int, bytes]:
        """Return ``sent`` and ``holders``, if they hold for these authors."""
        return (self.sent, self.holders) if self.digest == _digest(authors) else (0, b"")


def authors_of(access: TopicAccess, leavers: Iterable[bytes]) -> frozenset[bytes]:
    """Return whose entries count like our own at a leave. A group's log overrules what a device has said."""
    if access.name == "keeper" or not access.is_admitted:
        return frozenset()
    if access.has_persons and not any(access.others().values()):
        return frozenset()  # Nobody needs them, and the leave of the last reader is refused as such.
    unlogged = (one for one in map(EndpointId, leavers) if not access.has_gone(one))
    return access.left().union(one for one in unlogged if access.person_of(one) not in access.hidden)


class Orphans(Unsent):
    """Does nothing while nobody has left."""

    ASKER = Asker.ORPHANS

    def __init__(self, copy: Copy, saved: bytes, ask: Callable[[EndpointId, Survey | Outline], None]) -> None:
        known = Saved.decode(saved)
        self._leavers = dict.fromkeys(known.leavers, -inf)  # Each with the time at which it has said so.
        self._authors = copy.exchange.orphaned = _authors_in(copy, self._leavers)
        super().__init__(copy, *known.proof_for(self._authors), ask)

    async def exists(self) -> bool:
        """Return whether an entry of a device that has left may be on this device alone."""
        self.access_changed()
        return bool(self._authors) and await super().exists()

    def access_changed(self) -> None:
        """Compare everything again if a further device has left."""
        before, self._authors = self._authors, _authors_in(self._copy, self._leavers)
        self._copy.exchange.orphaned = self._authors
        if not self._authors <= before:
            self.forget()
            self.look_anew()
        elif self._authors != before:
            self._steps, self._handovers = None, {}
            self._save()
            self.look()
        super().access_changed()

    def heard_leaving(self, peer: EndpointId) -> None:
        """Also take over the peer's entries."""
        topic = self._copy.topic
        if topic.access.name == "private" and not topic.is_keeper(peer):
            is_new = self._leavers.pop(peer, None) is None
            self._leavers[peer] = anyio.current_time()
            if len(self._leavers) > MAX_LEAVERS:
                del self._leavers[next(iter(self._leavers))]
            if is_new:
                self.access_changed()
                self._save()
        super().heard_leaving(peer)

    def look(self) -> None:
        """Compare soon, if anybody has left."""
        if self._authors:
            super().look()

    def _rows(self, after: int, limit: int) -> OwnRows:
        return self._copy.rows_by(self._authors, after, limit)

    def _shown(self, peer: EndpointId, positions: set[bytes]) -> Iterable[float]:
        return ()

    def _caught_up(self) -> None:
        """Forget the leavers whose leave was refused, or who have come back."""
        here, since = self._copy.exchange.partners, anyio.current_time() - STAYED_S
        staying = [one for one, at in self._leavers.items() if one in here and at < since]
        for one in staying:
            del self._leavers[one]
        if staying:
            self.access_changed()

    def _save(self) -> None:
        proof = _digest(self._authors), self._sent, self._holders.encode(self._sent)
        self._copy.save_orphans(msgspec.msgpack.encode(Saved(tuple(map(bytes, self._leavers)), *proof)))


def _authors_in(copy: Copy, leavers: Iterable[bytes]) -> frozenset[bytes]:
    """What an account's home would lose is judged by its content."""
    return frozenset() if copy.topic.settings.account else authors_of(copy.topic.access, leavers)


def _digest(authors: frozenset[bytes]) -> bytes:
    return content_hash(b"".join(sorted(authors)))
