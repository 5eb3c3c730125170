"""Coordinated UDP hole punching for two peers behind NATs.

    dialling side                              dialled side
      Ask(n) ---------------- relay ----------------> asked(n)     starts to ping our addresses
      answered(n) <---------- relay ---------------- Answer(n)
      Ping ------------------------------------------>             its NAT already lets us in

A NAT lets in packets from an address that was written to from the same port. A peer whose NAT maps another
port for each destination can only meet peers whose NAT lets everything in, or that have none. Sans-IO: one
object per connection, which neither sends packets nor judges addresses.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from typing import TypeAlias

from msgspec import Struct

from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.wire.addr import SocketAddr

PINGS_AT_S = (0.0, 0.1, 0.3)  # repeated, because a ping may get lost or arrive before the other NAT is ready
ASK_AGAIN_S = 0.5  # An address request is repeated if it is not answered within this time.
MAX_ASKS = 3
MAX_UNANSWERED = 3  # attempts before we take the peer for a plain iroh node, which never answers
MAX_NUMBER = 0xFFFF
ASKED_PER_S, ASKED_BURST = 0.5, 4  # limits how often a peer can make us ping


class SendAddresses(Struct, frozen=True):
    """Effect: tell the peer our addresses over the existing connection."""

    number: int
    is_answer: bool


class PunchPing(Struct, frozen=True):
    """Effect: ping these addresses, and accept the peer from any other, as it may not know its own."""

    addresses: tuple[SocketAddr, ...]


Step: TypeAlias = SendAddresses | PunchPing


class Punching:
    """All hole punching attempts of one connection.

    The caller must take the returned steps at once, in order.
    """

    __slots__ = (
        "_addresses",
        "_ask_at",
        "_asked",
        "_asks",
        "_number",
        "_ping_at",
        "_pings",
        "_unanswered",
        "is_mutual",
    )

    def __init__(self) -> None:
        self.is_mutual = False  # the peer supports hole punching
        self._asked = TokenBucket(ASKED_PER_S, ASKED_BURST)
        self._number = 0
        self._asks = self._pings = 0
        self._unanswered = 0
        self._ask_at = self._ping_at = inf
        self._addresses: tuple[SocketAddr, ...] = ()

    def begin(self, now: float) -> list[Step]:
        """Ask the peer for its addresses; return no steps if it never answers such requests."""
        if self._unanswered >= MAX_UNANSWERED:
            return []
        self._unanswered += 1
        self._number = self._number % MAX_NUMBER + 1
        self._asks = 0
        self._ping_at = inf
        return self._ask(now)

    def may_be_asked(self, now: float) -> bool:
        """Count a request of the peer; return whether the rate limit allows it."""
        return self._asked.take(now)

    def asked(self, number: int, addresses: Sequence[SocketAddr], now: float) -> list[Step]:
        """Handle a request of the peer, which is at ``addresses``: send it ours and start pinging."""
        self.is_mutual = True
        answer = SendAddresses(number, is_answer=True)
        if number == self._number:  # a repeated request: our answer was lost
            return [answer]
        self._number = number
        return [answer, *self._begin_pings(addresses, now)]

    def answered(self, number: int, addresses: Sequence[SocketAddr], now: float) -> list[Step]:
        """Handle the answer of the peer, which is at ``addresses`` and already pings ours."""
        if number != self._number or self._ask_at == inf:
            return []
        self.is_mutual = True
        self._unanswered = 0
        self._ask_at = inf
        return self._begin_pings(addresses, now)

    def deadline(self) -> float:
        """Return when ``on_deadline`` must run."""
        return min(self._ask_at, self._ping_at)

    def on_deadline(self, now: float) -> list[Step]:
        """Return the steps that are due by ``now``."""
        steps = self._ask(now) if now >= self._ask_at else []
        return steps + (self._ping(now) if now >= self._ping_at else [])

    def _ask(self, now: float) -> list[Step]:
        if self._asks == MAX_ASKS:
            self._ask_at = inf
            return []
        self._asks += 1
        self._ask_at = now + ASK_AGAIN_S
        return [SendAddresses(self._number, is_answer=False)]

    def _begin_pings(self, addresses: Sequence[SocketAddr], now: float) -> list[Step]:
        self._addresses, self._pings = tuple(addresses), 0
        return self._ping(now)

    def _ping(self, now: float) -> list[Step]:
        self._pings += 1
        is_last = self._pings == len(PINGS_AT_S)
        self._ping_at = inf if is_last else now + PINGS_AT_S[self._pings] - PINGS_AT_S[self._pings - 1]
        return [PunchPing(self._addresses)]
