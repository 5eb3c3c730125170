"""Decides which peers to refuse. The application can block a peer, and we ban peers that misbehave."""

from __future__ import annotations

import logging
from collections.abc import Callable
from math import inf

import anyio
from msgspec import Struct

from kukuri_sidecar.errors import PeerBlocked
from kukuri_sidecar.node.peers.opinions import MAX_BLOCKED, Opinion, Opinions
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.score import MAX_RATED, Ban, Fault, Score
from kukuri_sidecar.wire.ids import EndpointId

_log = logging.getLogger(__name__)


class Standing(Struct, frozen=True):
    """A peer's reputation. The application sets ``opinion``; the rest results from the peer's behaviour."""

    opinion: Opinion
    score: float  # The score does not include ``opinion.weight``.
    faults: dict[Fault, int]
    ban: Ban | None

    @property
    def is_refused(self) -> bool:
        """Return whether connections with the peer are refused."""
        return self.opinion.blocked or self.ban is not None


class Reputation:
    """Decides which peers to refuse, based on their behaviour and on the application's block list.

    ``on_ban`` is called when a peer is banned for misbehaving.
    """

    def __init__(self, rng: Rng, on_ban: Callable[[EndpointId], None]) -> None:
        self.opinions = Opinions()
        self.conduct = Score(rng)
        self._on_ban = on_ban

    def of(self, peer: EndpointId) -> Standing:
        """Return a snapshot of the peer's reputation, including its score and any active ban."""
        now = anyio.current_time()
        return Standing(
            self.opinions.of(peer),
            self.conduct.of(peer, now),
            self.conduct.faults(peer),
            self.conduct.ban(peer, now),
        )

    def refuses(self, peer: EndpointId) -> bool:
        """Return whether connections with the peer are refused."""
        return self.opinions.of(peer).blocked or self.conduct.ban(peer, anyio.current_time()) is not None

    def require_welcome(self, peer: EndpointId) -> None:
        """Raise PeerBlocked if the peer is blocked or banned."""
        if self.opinions.of(peer).blocked:
            raise PeerBlocked("the application has blocked this peer", reason="application")
        if ban := self.conduct.ban(peer, anyio.current_time()):
            raise PeerBlocked(f"banned for misbehaving: {ban.reason}", reason=str(ban.reason))

    def report(self, peer: EndpointId, fault: Fault, count: int = 1) -> None:
        """Record that a connected peer broke a rule. Pinned peers are never banned."""
        opinion = self.opinions.of(peer)
        if opinion.pinned:
            return
        now = anyio.current_time()
        if ban := self.conduct.broke(peer, fault, now, count=count, weight=opinion.weight):
            _log.warning("%s is banned for the %d. time: %s", peer.short(), ban.count, ban.reason)
            self._on_ban(peer)

    def refused(self) -> tuple[tuple[EndpointId, ...], float]:
        """Return (blocked and banned peers, monotonic time when the next ban expires).

        At most ``MAX_BLOCKED`` peers are returned.
        """
        bans = self.conduct.bans(anyio.current_time())
        everybody = dict.fromkeys([*self.opinions.blocked, *reversed(bans)])
        return tuple(everybody)[:MAX_BLOCKED], min((ban.until for ban in bans.values()), default=inf)

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the usage of each resource limit, as limit name -> (used, maximum)."""
        return {**self.opinions.fill(), "rated_peers": (len(self.conduct), MAX_RATED)}
