"""Offers: announcements of past messages to a new neighbor. A newcomer ignores those from before its join."""

from __future__ import annotations

from collections.abc import Container
from math import inf

from kukuri_sidecar.proto.gossip.config import MIN_PROBE_AGE_S
from kukuri_sidecar.wire.ids import EndpointId, MessageId

# How long we expect an offer from a new neighbor; packet loss may delay it.
OFFER_S = 0.5


class Offers(dict[EndpointId, float]):
    """Maps each neighbor from which we expect an offer to the time at which we stop expecting it.

    Only a newcomer has such neighbors: a peer that lost its connection wants to hear what it missed.
    ``past_s`` is how long members keep payloads for others; 0 if they offer none.
    """

    __slots__ = ("_entered_at", "_past_s")

    def __init__(self, past_s: float) -> None:
        self._past_s = past_s
        self._entered_at = inf  # when the first neighbor came; -inf once a connection was lost

    def neighbor_up(self, peer: EndpointId, now: float) -> None:
        """Expect an offer from a new neighbor if we are new in the topic ourselves."""
        self._entered_at = min(self._entered_at, now)
        if now < self._entered_at + self._past_s:
            self[peer] = now + OFFER_S

    def is_past(self, now: float) -> bool:
        """Return whether announcements by non-neighbors are about messages from before our join.

        Non-neighbors only send partition probes, whose messages are at least ``MIN_PROBE_AGE_S`` old.
        """
        return self._entered_at <= now < self._entered_at + MIN_PROBE_AGE_S

    def cut_off(self) -> None:
        """Stop ignoring offers: after a lost connection they may contain messages that we missed."""
        self._entered_at = -inf
        self.clear()

    def since_we_came(
        self,
        sender: EndpointId,
        items: tuple[tuple[MessageId, int], ...],
        seen: Container[bytes],
        now: float,
    ) -> tuple[tuple[MessageId, int], ...]:
        """Return the announcements that we may have missed. ``sender`` must be one of these neighbors.

        Offers are in order of time: everything before the first message that we have is from before our join.
        """
        if now < self[sender]:
            known = next((i for i, (message_id, _) in enumerate(items) if message_id in seen), None)
            if known is None:
                return ()
            items = items[known:]
        del self[sender]
        return items
