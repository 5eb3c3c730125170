"""Detection of peers that announce payloads which do not exist."""

from __future__ import annotations

from collections import deque
from collections.abc import Container
from math import inf

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.wire.ids import EndpointId, MessageId

# We penalize peers that announce a payload but never deliver it. We track at most this many undelivered
# announcements, and forget the oldest without a penalty.
MAX_UNKEPT = 2_000
# We remember when each peer last delivered a payload, for up to this many peers. That is enough for all
# connected peers.
MAX_BRINGERS = 256
# If our timer fires this late, our own process has stalled, so we do not blame peers for missing payloads.
OWN_DELAY_S = 1.0


class UndeliveredAnnouncements:
    """Tracks payloads that a peer announced but did not deliver.

    An announcement counts as false if no peer delivers the payload within ``patience_s``. We excuse an
    announcer that has sent other payloads meanwhile, because it may just be overloaded. An attacker can
    exploit this exception, but remains subject to the other per-peer limits.

    Call ``judge`` at the time ``due``.
    """

    __slots__ = ("_brought_at", "_patience_s", "_promises", "due")

    def __init__(self, patience_s: float) -> None:
        self._patience_s = patience_s
        self._promises: deque[tuple[float, MessageId, EndpointId]] = deque(maxlen=MAX_UNKEPT)
        # When each peer last sent us a payload, oldest first. Cleared once no announcement is pending.
        self._brought_at: BoundedMap[EndpointId, float] = BoundedMap(MAX_BRINGERS)
        self.due = inf

    def __len__(self) -> int:
        return len(self._promises)

    @property
    def bringers(self) -> int:
        """Number of peers with a recorded payload delivery."""
        return len(self._brought_at)

    def add(self, peer: EndpointId, message_id: MessageId, heard_at: float) -> None:
        """Record that ``peer`` did not deliver a payload that was first announced at ``heard_at``."""
        self._promises.append((heard_at, message_id, peer))
        self._update_due()

    def brought(self, peer: EndpointId, now: float) -> None:
        """Record that ``peer`` delivered a payload.

        A peer that delivers some payloads may be overloaded rather than lying. We therefore do not penalize
        it for earlier IHaves whose payloads never arrive.
        """
        self._brought_at.renew(peer, now)

    def judge(self, seen: Container[bytes], now: float) -> dict[EndpointId, int]:
        """Return, for each peer, how many of its announced payloads have failed to arrive in time."""
        liars: dict[EndpointId, int] = {}
        while now >= self.due:
            heard_at, message_id, peer = self._promises.popleft()
            # Do not blame the peer if this check runs late: our process has then stalled, and the payload may
            # be waiting unread in a socket buffer.
            is_awake = now - heard_at - self._patience_s < OWN_DELAY_S
            if is_awake and message_id not in seen and self._brought_at.get(peer, -inf) < heard_at:
                liars[peer] = liars.get(peer, 0) + 1
            self._update_due()
        return liars

    def _update_due(self) -> None:
        if self._promises:
            self.due = self._promises[0][0] + self._patience_s
        else:
            self.due = inf
            self._brought_at.clear()
