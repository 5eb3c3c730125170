"""Schedules routing table maintenance: the bootstrap, bucket refreshes and liveness pings.

An idle server with 100 contacts sends about ten datagrams a minute.
"""

from __future__ import annotations

from math import inf
from typing import TypeAlias

from msgspec import Struct

from kukuri_sidecar.proto.backoff import backoff
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.dht.routing_table import RECHECK_S, Contact, RoutingTable
from kukuri_sidecar.wire.compact import NodeInfo

WALK_S = 900.0  # BEP 5: a bucket without changes for 15 minutes is refreshed
CLIENT_WALK_S = 2 * WALK_S  # Ours: nobody else relies on the table of a client.
# Refresh intervals vary randomly by this fraction, so that nodes started together do not refresh together.
JITTER = 0.1
# Bounds of the backoff before retrying a bootstrap that no node answered.
RETRY_LEAST_S, RETRY_MOST_S = 5.0, 300.0
# Number of buckets that we refresh right after the bootstrap, starting with the farthest.
WARM_WALKS = 3
# Pause between maintenance pings, and between the bucket refreshes that follow the bootstrap.
CHECK_SPACING_S = 2.0
# A client passes its contacts on to nobody, so it pings at this slower rate while ENOUGH_GOOD are good.
# The rate keeps 36 good, and a ping that fails brings the next one forward.
CLIENT_SPACING_S, ENOUGH_GOOD = 25.0, 32


class LookUpOwnId(Struct, frozen=True):
    """Look up our own node id, to fill the routing table with the nodes closest to us."""


class RefreshBucket(Struct, frozen=True):
    """Look up a random id in the bucket with this index."""

    index: int


class CheckContact(Struct, frozen=True):
    """Ping a routing table contact that we have not heard from recently, to check that it is alive."""

    contact: Contact


class Try(Struct, frozen=True):
    """Ping a node from the replacement cache, because its bucket has room for a new contact."""

    info: NodeInfo


Chore: TypeAlias = LookUpOwnId | RefreshBucket | CheckContact | Try


class Upkeep:
    """Schedules routing table maintenance. Call ``walked_home`` whenever a look-up of our own id ends."""

    __slots__ = ("_check_at", "_failures", "_home_at", "_into_at", "_rng", "_warm_walks")

    def __init__(self, rng: Rng) -> None:
        self._rng = rng
        self.restart(-inf)

    def restart(self, now: float) -> None:
        """Reset the maintenance schedule so that it begins with a look-up of our own node id at ``now``."""
        self._failures = 0
        self._home_at = now
        self._into_at = self._check_at = inf
        self._warm_walks = WARM_WALKS

    def deadline(self) -> float:
        """Return the time of the next check for maintenance work."""
        return min(self._home_at, self._into_at, self._check_at)

    def hurry(self, now: float) -> None:
        """Schedule the next maintenance ping soon, because a contact timed out or a bucket has room."""
        self._check_at = min(self._check_at, now + CHECK_SPACING_S)

    def due(self, table: RoutingTable, now: float, *, is_serving: bool = True) -> Chore | None:
        """Return the next maintenance step, None if nothing is due."""
        walk_s = WALK_S if is_serving else CLIENT_WALK_S
        if now >= self._home_at:
            self._home_at = now + self._jittered(walk_s)
            self._into_at = min(self._into_at, self._home_at)
            self.hurry(now)
            return LookUpOwnId()
        if now >= self._into_at:
            self._into_at = now + self._jittered(walk_s)
            if self._warm_walks:
                self._warm_walks -= 1
                if self._warm_walks:
                    self._into_at = now + CHECK_SPACING_S
                return RefreshBucket(WARM_WALKS - 1 - self._warm_walks)
            index = table.sparse_prefix()
            return None if index is None else RefreshBucket(index)
        if now >= self._check_at:
            self._check_at = now + CHECK_SPACING_S
            spare = table.take_spare()
            if spare is not None:
                return Try(spare)
            stalest = table.stalest()
            if stalest is not None and now >= stalest.check_at:
                if not is_serving and sum(one.is_good(now) for one in table) >= ENOUGH_GOOD:
                    self._check_at = now + CLIENT_SPACING_S
                stalest.check_at = now + RECHECK_S
                return CheckContact(stalest)
            self._check_at = max(self._check_at, now + WALK_S if stalest is None else stalest.check_at)
        return None

    def walked_home(self, answers: int, now: float) -> bool:
        """Schedule the next maintenance step after a look-up of our own id has ended.

        ``answers`` is the number of responses. Returns True if there were none; the caller should then get
        new bootstrap addresses.
        """
        if answers == 0:
            self._failures += 1
            self._home_at = now + backoff(
                self._failures, self._rng, least_s=RETRY_LEAST_S, most_s=RETRY_MOST_S
            )
            return True
        self._failures = 0
        if self._warm_walks == WARM_WALKS:
            self._into_at = now + CHECK_SPACING_S
        return False

    def _jittered(self, pause_s: float) -> float:
        return pause_s * (1 - JITTER + 2 * JITTER * self._rng.random())
