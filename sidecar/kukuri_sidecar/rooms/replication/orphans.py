"""Knows whether other devices hold the entries for which those that have left relied on us.

In a group, these are the entries that they wrote, as the log names them all. A private room hears only of
its neighbours' leaves, and a leaver may hold the entries of earlier ones. So there it is all that we had.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable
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
    """Others hold the orphans up to the arrival number ``sent``, if their authors have this ``digest``."""

    leavers: tuple[bytes, ...] = ()  # They have told us that they are leaving, the latest last.
    digest: bytes = b""
    sent: int = 0
    holders: bytes = b""
    until: int = 0  # Up to this arrival number, the entries of all authors are orphans.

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


class _Everybody:
    def __contains__(self, author: object) -> bool:
        return True


def rows_of(
    read_by: Callable[[Container[bytes], int, int], OwnRows],
    authors: frozenset[bytes],
    until: int,
    after: int,
    limit: int,
) -> OwnRows:
    """Look for orphans among the next entries: those of ``authors``, and all up to ``until``."""
    if after >= until:
        return read_by(authors, after, limit)
    rows, reached = read_by(_Everybody(), after, limit)
    return [one for one in rows if one[0] <= until], min(reached, until)


class Orphans(Unsent):
    """Does nothing while nobody has left."""

    ASKER = Asker.ORPHANS

    def __init__(self, copy: Copy, saved: bytes, ask: Callable[[EndpointId, Survey | Outline], None]) -> None:
        known = Saved.decode(saved)
        self._leavers = dict.fromkeys(known.leavers, -inf)  # Each with the time at which it has said so.
        self._authors = copy.exchange.orphaned = _authors_in(copy, self._leavers)
        self._until = copy.exchange.orphaned_until = known.until
        super().__init__(copy, *known.proof_for(self._authors), ask)

    async def exists(self) -> bool:
        """Return whether an entry of a device that has left may be on this device alone."""
        self.access_changed()
        return bool(self._authors or self._until) and await super().exists()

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

    def take_over(self, peer: EndpointId, *, is_asked: bool) -> None:
        """Answer for a leaver's entries, once it ``is_asked`` whether we hold them."""
        topic, exchange = self._copy.topic, self._copy.exchange
        if topic.access.name != "private" or topic.is_keeper(peer) or not (is_asked or peer in self._leavers):
            return
        is_new = self._leavers.pop(peer, None) is None
        self._leavers[peer] = anyio.current_time()
        if len(self._leavers) > MAX_LEAVERS:
            del self._leavers[next(iter(self._leavers))]
        if not topic.access.has_persons and self._until < exchange.store.last:
            self._until = exchange.orphaned_until = exchange.store.last
            self.forget()
            self.look_anew()
        if is_new:
            self.access_changed()
            self._save()

    def look(self) -> None:
        """Compare soon, if anybody has left."""
        if self._authors or self._until:
            super().look()

    def _rows(self, after: int, limit: int) -> OwnRows:
        return rows_of(self._copy.rows_by, self._authors, self._until, after, limit)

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
        proof = _digest(self._authors), self._sent, self._holders.encode(self._sent), self._until
        self._copy.save_orphans(msgspec.msgpack.encode(Saved(tuple(map(bytes, self._leavers)), *proof)))


def _authors_in(copy: Copy, leavers: Iterable[bytes]) -> frozenset[bytes]:
    """What an account's home would lose is judged by its content."""
    return frozenset() if copy.topic.settings.account else authors_of(copy.topic.access, leavers)


def _digest(authors: frozenset[bytes]) -> bytes:
    return content_hash(b"".join(sorted(authors)))
