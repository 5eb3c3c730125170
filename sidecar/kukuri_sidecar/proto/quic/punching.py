"""Coordinated UDP hole punching for two peers behind NATs.

1. The dialler sends a request with its addresses over the relayed connection.
2. The listener replies with its own addresses, and starts to ping the dialler directly.
3. The dialler pings the listener directly.

A NAT admits packets from an address once a packet has gone out to that address, so both peers send pings. A
peer behind a symmetric NAT can reach only peers with a full-cone NAT or no NAT. This module only decides when
to send what: the caller validates the addresses and sends the packets.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from typing import TypeAlias

from msgspec import Struct

from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.wire.addr import SocketAddr

# We ping the peer at these offsets from the start of hole punching. One ping is not enough, because it may be
# lost or arrive before the peer has opened its NAT.
PINGS_AT_S = (0.0, 0.1, 0.3)
ASK_AGAIN_S = 0.5  # We repeat our request for the peer's addresses if no answer arrives within this time.
MAX_ASKS = 3
# After this many unanswered attempts we assume that the peer does not support our hole punching protocol.
MAX_UNANSWERED = 3
MAX_NUMBER = 0xFFFF
ASKED_PER_S, ASKED_BURST = 0.5, 4  # Rate limit on the peer's hole punching requests, as each causes pings.


class SendAddresses(Struct, frozen=True):
    """Tells the caller to send our addresses to the peer over the existing connection."""

    number: int
    is_answer: bool


class PunchPing(Struct, frozen=True):
    """Tells the caller to ping the peer at ``addresses``.

    The caller must accept replies from any address, because the peer may not know its own public address.
    """

    addresses: tuple[SocketAddr, ...]


Step: TypeAlias = SendAddresses | PunchPing


class Punching:
    """State machine for hole punching on one connection.

    Its methods return actions (``Step``), which the caller must perform immediately and in order.
    """

    __slots__ = (
        "_addresses",
        "_again_s",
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
        self.is_mutual = False  # True once the peer has shown that it supports hole punching.
        self._asked = TokenBucket(ASKED_PER_S, ASKED_BURST)
        self._again_s = ASK_AGAIN_S
        self._number = 0
        self._asks = self._pings = 0
        self._unanswered = 0
        self._ask_at = self._ping_at = inf
        self._addresses: tuple[SocketAddr, ...] = ()

    def begin(self, now: float, rtt_s: float | None = None) -> list[Step]:
        """Start hole punching by requesting the peer's addresses.

        Does nothing if the peer has ignored too many earlier attempts.
        """
        if self._unanswered >= MAX_UNANSWERED:
            return []
        if (
            self._again_s > ASK_AGAIN_S and self._ask_at < inf
        ):  # A new number would void the answer on its way.
            return []
        self._again_s = patience_s(ASK_AGAIN_S, rtt_s, 1.5)
        self._unanswered += 1
        self._number = self._number % MAX_NUMBER + 1
        self._asks = 0
        self._ping_at = inf
        return self._ask(now)

    def may_be_asked(self, now: float) -> bool:
        """Apply the rate limit to a hole punching request from the peer; return False if it is exceeded."""
        return self._asked.take(now)

    def asked(self, number: int, addresses: Sequence[SocketAddr], now: float) -> list[Step]:
        """Handle a hole punching request: reply with our addresses and ping the peer's ``addresses``."""
        self.is_mutual = True
        answer = SendAddresses(number, is_answer=True)
        if number == self._number:  # The request is a retransmission, so only repeat the answer.
            return [answer]
        self._number = number
        return [answer, *self._begin_pings(addresses, now)]

    def answered(self, number: int, addresses: Sequence[SocketAddr], now: float) -> list[Step]:
        """Handle the reply to our hole punching request by starting to ping the peer's ``addresses``."""
        # Behind a transfer the answer may come long after the last request, and still counts.
        if number != self._number or not self._asks:
            return []
        self.is_mutual = True
        self._unanswered = self._asks = 0
        self._ask_at = inf
        return self._begin_pings(addresses, now)

    def invited(self) -> None:
        """Note that the peer wants an attempt, although it may have ignored earlier ones."""
        self._unanswered = 0

    def deadline(self) -> float:
        """Return when ``on_deadline`` must run."""
        return min(self._ask_at, self._ping_at)

    def on_deadline(self, now: float) -> list[Step]:
        """Return the actions that are due: ask for the peer's addresses again, or ping the peer."""
        steps = self._ask(now) if now >= self._ask_at else []
        return steps + (self._ping(now) if now >= self._ping_at else [])

    def _ask(self, now: float) -> list[Step]:
        if self._asks == MAX_ASKS:
            self._ask_at = inf
            return []
        self._asks += 1
        self._ask_at = now + self._again_s
        return [SendAddresses(self._number, is_answer=False)]

    def _begin_pings(self, addresses: Sequence[SocketAddr], now: float) -> list[Step]:
        self._addresses, self._pings = tuple(addresses), 0
        return self._ping(now)

    def _ping(self, now: float) -> list[Step]:
        self._pings += 1
        is_last = self._pings == len(PINGS_AT_S)
        self._ping_at = inf if is_last else now + PINGS_AT_S[self._pings] - PINGS_AT_S[self._pings - 1]
        return [PunchPing(self._addresses)]
