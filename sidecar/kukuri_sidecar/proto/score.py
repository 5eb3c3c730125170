"""Scores peers by their behaviour and bans the worst. Scores are never sent to other nodes.

A peer gains points by staying connected and by being the first to deliver a message. It loses points for
protocol violations. Packet loss, slowness and silence cost nothing, because an honest peer may have a bad
link. Invalid payload signatures cost nothing either, because iroh-gossip nodes forward payloads unchecked.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from math import inf

from msgspec import Struct, field

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.wire.ids import EndpointId

# Scores are kept for this many peers; the least recently active peer is evicted, even if it is banned.
MAX_RATED = 4_096
KEPT_S = 3_600.0  # how long a score is kept after the peer's last activity

# A peer's penalty points and its credit for delivered messages decay by this factor every ``FADING_S``
# seconds.
FADING = 0.9
FADING_S = 10.0
PER_MINUTE, MOST_MINUTES = 0.1, 30
PER_MESSAGE, MOST_MESSAGES = 0.05, 100

BANNED_BELOW = -50.0
FIRST_BAN_S = 300.0  # Length of a peer's first ban; each further ban is twice as long as the last.
LONGEST_BAN_S = 86_400.0
# A ban's length varies at random by up to this fraction, so that its end cannot be predicted.
BAN_SPREAD = 0.25


class Fault(StrEnum):
    """A kind of peer misbehaviour that lowers the peer's score. Correct peers never cause these faults."""

    FLOOD = "flood"  # The peer exceeded its rate limit. Each second over the limit counts as one fault.
    MALFORMED = "malformed"  # The peer sent a frame that cannot be decoded.
    # The peer announced a message with IHave. We requested the message, but it never arrived.
    FALSE_PROMISES = "false_promises"
    # The peer answered a history request with messages that are forged or outside the requested limits.
    FALSE_HISTORY = "false_history"


_POINTS = {Fault.FLOOD: 1.0, Fault.MALFORMED: 2.5, Fault.FALSE_PROMISES: 0.025, Fault.FALSE_HISTORY: 8.0}


class Ban(Struct, frozen=True):
    """A temporary ban of a peer.

    ``until`` is the expiry time in monotonic seconds. ``count`` is how often this peer has been banned.
    """

    reason: Fault
    until: float
    count: int


class _Rating(Struct):
    """The inputs to one peer's score.

    ``faults`` holds penalty points, and ``messages`` counts the messages that this peer delivered first. Both
    decay exponentially, and ``at`` is when the decay was last applied.
    """

    at: float
    heard_at: float
    faults: float = 0.0
    messages: float = 0.0
    since: float = inf  # When the peer connected; inf while it is disconnected.
    ban: Ban | None = None
    seen: dict[Fault, int] = field(default_factory=dict)

    def fade(self, now: float) -> None:
        if now > self.at:
            left = FADING ** ((now - self.at) / FADING_S)
            self.faults *= left
            self.messages *= left
            self.at = now

    def value(self, now: float) -> float:
        self.fade(now)
        minutes = max(0.0, now - self.since) / 60
        merit = PER_MINUTE * min(minutes, MOST_MINUTES) + PER_MESSAGE * min(self.messages, MOST_MESSAGES)
        return merit - self.faults**2


class Score:
    """Scores and bans of at most ``MAX_RATED`` peers."""

    def __init__(self, rng: Rng) -> None:
        self._rng = rng
        # The least recently active peer comes first, for eviction.
        self._ratings: BoundedMap[EndpointId, _Rating] = BoundedMap(MAX_RATED)

    def __len__(self) -> int:
        return len(self._ratings)

    def of(self, peer: EndpointId, now: float) -> float:
        """Return the peer's score, which is at most 8. An unknown peer scores 0."""
        rating = self._ratings.get(peer)
        return rating.value(now) if rating else 0.0

    def faults(self, peer: EndpointId) -> dict[Fault, int]:
        """Return how often the peer committed each fault."""
        rating = self._ratings.get(peer)
        return dict(rating.seen) if rating else {}

    def ban(self, peer: EndpointId, now: float) -> Ban | None:
        """Return the peer's active ban, or None if the peer is not banned."""
        rating = self._ratings.get(peer)
        return rating.ban if rating and rating.ban and now < rating.ban.until else None

    def bans(self, now: float) -> dict[EndpointId, Ban]:
        """Return all current bans."""
        return {peer: ban for peer in self._ratings if (ban := self.ban(peer, now))}

    def connected(self, peer: EndpointId, now: float) -> None:
        """Record when the peer connected, because its score grows with the age of the connection."""
        self._rating(peer, now).since = now

    def disconnected(self, peer: EndpointId, now: float) -> None:
        """Mark the peer as disconnected, and prune the scores of peers inactive for ``KEPT_S`` seconds.

        Peers that are connected or banned keep their scores.
        """
        if peer in self._ratings:
            self._rating(peer, now).since = inf
        for other, rating in list(self._ratings.items()):
            if now < rating.heard_at + KEPT_S:
                break
            if rating.since == inf and not self.ban(other, now):
                del self._ratings[other]

    def brought(self, peer: EndpointId, now: float) -> None:
        """Credit the peer for being the first to deliver a message."""
        rating = self._ratings.get(peer)
        if rating:
            rating.heard_at = now
            # Do not apply the score decay here: it is too slow to run for every message.
            rating.messages += 1

    def broke(
        self, peer: EndpointId, fault: Fault, now: float, *, count: int = 1, weight: int = 0
    ) -> Ban | None:
        """Penalise the peer for ``count`` occurrences of ``fault``. Return the resulting ban, if any.

        ``weight`` is the application's rating of the peer, from -100 to 100. We ban the peer if its score
        plus ``weight`` falls below ``BANNED_BELOW``.
        """
        rating = self._rating(peer, now)
        rating.seen[fault] = rating.seen.get(fault, 0) + count
        rating.faults += count * _POINTS[fault]
        if rating.value(now) + weight >= BANNED_BELOW or self.ban(peer, now):
            return None
        times = rating.ban.count + 1 if rating.ban else 1
        length = min(LONGEST_BAN_S, FIRST_BAN_S * 2.0 ** (times - 1))
        spread = 1 - BAN_SPREAD + 2 * BAN_SPREAD * self._rng.random()
        rating.ban = Ban(fault, now + min(LONGEST_BAN_S, length * spread), times)
        rating.faults = 0.0  # the peer starts without faults after its ban
        return rating.ban

    def pardon(self, peer: EndpointId) -> None:
        """Lift the peer's ban and clear its penalty points."""
        rating = self._ratings.get(peer)
        if rating:
            rating.ban, rating.faults = None, 0.0
            rating.seen.clear()

    def restore(self, bans: Iterable[tuple[EndpointId, Ban]], now: float) -> None:
        """Restore the bans that were saved before the process restarted."""
        for peer, ban in bans:
            self._rating(peer, now).ban = ban

    def _rating(self, peer: EndpointId, now: float) -> _Rating:
        rating = self._ratings.pop(peer, None) or _Rating(now, now)
        rating.fade(now)
        rating.heard_at = now
        self._ratings.add(peer, rating)
        return rating
