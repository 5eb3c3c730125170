"""Our knocks in the boxes of others: when each is due, and what a box then holds.

Invariants:

1. A write needs a failed dial, an accepted knock, or a request of ours to take back.
2. An answer is answered only if its sender lacks our present addresses, so two nodes never answer in turns.
3. After a burst there is one write in 20 s. Answers go first, and repeats leave some of the burst to others.
4. The answers to one peer take only a part of that rate.

A visit is *waiting* until ``take_due`` returns it, and then *writing* until ``finish``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from enum import Enum, auto
from math import inf

from msgspec import Struct, field

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.backoff import backoff
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.knocks.box import VALID_MS
from kukuri_sidecar.wire.addr import SocketAddr, is_public
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.knock import MAX_ADDRESSES, Knock, box_item, decode_box, seal_knock
from kukuri_sidecar.wire.mutable_item import MAX_SEQ, MutableItem

# All of these are ours.
MAX_VISITS = 128
FIRST_PAUSE_S, LONGEST_PAUSE_S = 10.0, 5_400.0  # The DHT keeps a box for two hours.
QUICK_WRITES = 8  # So often a knock that others have displaced is repeated without a longer pause.
WRITES_PER_S, WRITES_BURST = 1 / 20, 24
KEPT_FOR_NEWS = 8  # This much of the burst is for answers and first knocks.
ANSWERS_PER_S, ANSWERS_BURST = 1 / 60, 8  # to one peer, which could otherwise draw all our writes
PARALLEL_WRITES = 4


class Wish(Enum):
    """What the node wants of a peer now."""

    NOTHING = auto()  # The peer may not see our address.
    ANSWER = auto()  # It may, but we do not seek it.
    WAIT = auto()  # We seek it, and our relay makes a knock needless.
    KNOCK = auto()


class _Visit(Struct):
    is_sought: bool = False  # A dial has failed.
    owes_answer: bool = False
    is_writing: bool = False
    due_at: float = -inf
    writes: int = 0  # with our present addresses
    doublings: int = 0
    sealed: bytes = b""  # Our latest knock there, which the next replaces.
    has_request: bool = False  # It asks to be let into a group.
    is_frozen: bool = False
    answers: TokenBucket = field(default_factory=lambda: TokenBucket(ANSWERS_PER_S, ANSWERS_BURST))


class Visits:
    """Holds a visit for each peer that we have failed to dial, or have answered and not met yet."""

    def __init__(self, secret: SecretKey, rng: Rng) -> None:
        self._secret, self._rng = secret, rng
        self._visits: BoundedMap[EndpointId, _Visit] = BoundedMap(MAX_VISITS)
        self._writes = TokenBucket(WRITES_PER_S, WRITES_BURST)
        self._writing = 0
        self._last_ms = 0

    def __len__(self) -> int:
        return len(self._visits)

    def sought(self) -> list[EndpointId]:
        """Return the peers whose dial has failed."""
        return [peer for peer, one in self._visits.items() if one.is_sought]

    def knocked_at(self) -> list[EndpointId]:
        """Return the absent peers whose box has had our present addresses."""
        return [peer for peer, one in self._visits.items() if one.writes and not one.is_frozen]

    def frozen(self) -> list[EndpointId]:
        """Return the peers whose box takes no knock."""
        return [peer for peer, one in self._visits.items() if one.is_frozen]

    def dial_failed(self, peer: EndpointId) -> None:
        """Seek a peer until ``met``."""
        self._visit(peer).is_sought = True

    def answer(self, knock: Knock) -> None:
        """Answer an accepted knock, if it needs that."""
        visit = self._visit(knock.sender)
        visit.owes_answer |= not (knock.is_answer and visit.writes)

    def met(self, peer: EndpointId) -> None:
        """End the visit, so that the peer's next absence begins anew."""
        self._visits.pop(peer, None)

    def moved(self) -> None:
        """Knock again soon, as our knocks name old addresses or have not been stored."""
        for visit in self._visits.values():
            visit.due_at, visit.writes, visit.doublings = -inf, 0, 0

    def take_due(self, now: float, wish: Callable[[EndpointId], Wish]) -> tuple[list[EndpointId], float]:
        """Return the peers whose box to write now, and when to ask again. Call ``finish`` for each."""
        taken, next_at = [], inf
        for peer, visit in sorted(self._visits.items(), key=lambda one: _rank(one[1])):
            if visit.is_writing or (due_at := self._due_at(peer, visit, wish(peer), now)) == inf:
                continue
            is_repeat = visit.writes and not visit.owes_answer
            due_at = max(due_at, now + self._writes.wait_s(now, 1 + KEPT_FOR_NEWS * bool(is_repeat)))
            if due_at > now:
                next_at = min(next_at, due_at)
            elif self._writing < PARALLEL_WRITES:
                self._writes.take(now)
                visit.answers.take(now, visit.owes_answer)
                self._writing, visit.is_writing = self._writing + 1, True
                taken.append(peer)
        return taken, next_at

    def owes_answer(self, peer: EndpointId) -> bool:
        """Return whether the next knock at the peer is an answer."""
        return peer in self._visits and self._visits[peer].owes_answer

    def turn(self, peer: EndpointId) -> int:
        """Return a number that grows with each knock at the peer."""
        return visit.writes if (visit := self._visits.get(peer)) else 0

    def rewrite(
        self,
        peer: EndpointId,
        box: MutableItem | None,
        wall_ms: int,
        addresses: Iterable[SocketAddr],
        greeting: tuple[bytes, bytes],
        *,
        is_request: bool,
    ) -> MutableItem | None:
        """Return the peer's box with a new knock in place of our last one; None if it takes none."""
        if (visit := self._visits.get(peer)) is None:
            return None
        # After our clock has been set back so far, nobody would take a knock that is later than our last.
        self._last_ms = max(self._last_ms + 1, wall_ms) if self._last_ms < wall_ms + VALID_MS else wall_ms
        own = self._secret.endpoint_id, self._last_ms, visit.owes_answer, chosen_addresses(addresses)
        sealed = seal_knock(
            Knock(*own, *greeting), self._secret, peer, self._rng.getrandbits(256).to_bytes(32)
        )
        before, others = visit.sealed, _knocks_in(box)
        is_displaced = bool(before and others) and before not in others
        visit.doublings += not (is_displaced and 0 < visit.writes < QUICK_WRITES)
        visit.writes, visit.owes_answer = visit.writes + 1, False
        visit.is_frozen = box is not None and box.seq == MAX_SEQ
        if sealed is None or visit.is_frozen:
            return None
        visit.sealed, visit.has_request = sealed, is_request
        return box_item(peer, [sealed, *(one for one in others if one != before)], _next_seq(box, wall_ms))

    def withdraw(self, peer: EndpointId, box: MutableItem | None, wall_ms: int) -> MutableItem | None:
        """End the visit, and return the peer's box without our knock; None if it has none."""
        visit, knocks = self._visits.pop(peer, None), _knocks_in(box)
        if visit is None or visit.sealed not in knocks:
            return None
        return box_item(peer, [one for one in knocks if one != visit.sealed], _next_seq(box, wall_ms))

    def finish(self, peer: EndpointId, now: float) -> None:
        """End a write, whatever has come of it."""
        self._writing -= 1
        if (visit := self._visits.get(peer)) and visit.is_writing:
            visit.is_writing = False
            if visit.writes:  # Otherwise we have moved meanwhile.
                pause_s = backoff(visit.doublings, self._rng, least_s=FIRST_PAUSE_S, most_s=LONGEST_PAUSE_S)
                visit.due_at = now + pause_s

    def _visit(self, peer: EndpointId) -> _Visit:
        return self._visits.get(peer) or self._visits.add(peer, _Visit())

    def _due_at(self, peer: EndpointId, visit: _Visit, wish: Wish, now: float) -> float:
        """Also drop a visit that has no purpose left."""
        if visit.owes_answer and wish is not Wish.NOTHING:
            return now + visit.answers.wait_s(now)
        if wish in (Wish.NOTHING, Wish.ANSWER) and visit.has_request:
            return -inf  # It would admit a device that has left.
        if wish is Wish.NOTHING:
            del self._visits[peer]
        elif wish is Wish.ANSWER:
            visit.is_sought = False
        return visit.due_at if wish is Wish.KNOCK and visit.is_sought else inf


def chosen_addresses(addresses: Iterable[SocketAddr]) -> tuple[SocketAddr, ...]:
    """Return a public address of each family, and then the others, the public ones first."""
    ranked = sorted(addresses, key=lambda one: not is_public(one.host))
    firsts = {one.is_ipv6: one for one in reversed(ranked) if is_public(one.host)}
    return tuple(dict.fromkeys([*(one for one in ranked if one in firsts.values()), *ranked]))[:MAX_ADDRESSES]


def _rank(visit: _Visit) -> tuple[bool, bool, float]:
    return not visit.owes_answer, bool(visit.writes), visit.due_at


def _knocks_in(box: MutableItem | None) -> list[bytes]:
    with suppress(DecodeError):
        return decode_box(box.value) if box else []
    return []


def _next_seq(box: MutableItem | None, wall_ms: int) -> int:
    """The clock gives concurrent writers different numbers, so that all nodes agree on the winner."""
    return min(max(box.seq + 1 if box else 0, wall_ms), MAX_SEQ)
