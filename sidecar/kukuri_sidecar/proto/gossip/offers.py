"""Keeps a new member from fetching messages that were published before it joined.

Members announce their cached messages to a new neighbor. These initial IHaves are called an offer.
"""

from __future__ import annotations

from collections.abc import Container
from math import inf

from kukuri_sidecar.proto.gossip.config import MIN_PROBE_AGE_S
from kukuri_sidecar.wire.ids import EndpointId, MessageId

# A new neighbor first announces its cached, older messages. We expect those IHaves within this time, which is
# long enough for a retransmission.
OFFER_S = 0.5


class Offers(dict[EndpointId, float]):
    """Maps each new neighbor to the time until which its IHaves may list messages from before our join.

    Entries are added only while we are new in the topic: after a lost connection we do want old messages.
    ``past_s`` is how long members cache payloads, or 0 if they do not announce them to new neighbors.
    """

    __slots__ = ("_entered_at", "_past_s")

    def __init__(self, past_s: float) -> None:
        self._past_s = past_s
        # The time when we got our first neighbor. A lost connection sets it to -inf, so that IHaves for old
        # messages are no longer ignored.
        self._entered_at = inf

    def neighbor_up(self, peer: EndpointId, now: float) -> None:
        """Start filtering old messages out of a new neighbor's IHaves, if we joined only recently."""
        self._entered_at = min(self._entered_at, now)
        if now < self._entered_at + self._past_s:
            self[peer] = now + OFFER_S

    def is_past(self, now: float) -> bool:
        """Return whether announcements by non-neighbors are about messages from before our join.

        Non-neighbors only send partition probes, whose messages are at least ``MIN_PROBE_AGE_S`` old.
        """
        return self._entered_at <= now < self._entered_at + MIN_PROBE_AGE_S

    def cut_off(self) -> None:
        """Stop filtering old messages out of IHaves: after a lost connection we may have missed them."""
        self._entered_at = -inf
        self.clear()

    def since_we_came(
        self,
        sender: EndpointId,
        items: tuple[tuple[MessageId, int], ...],
        seen: Container[bytes],
        now: float,
    ) -> tuple[tuple[MessageId, int], ...]:
        """Return ``items`` without the messages from before our join. ``sender`` must be a key of this dict.

        The items are in chronological order, so all before the first id in ``seen`` count as too old.
        """
        if now < self[sender]:
            known = next((i for i, (message_id, _) in enumerate(items) if message_id in seen), None)
            if known is None:
                return ()
            items = items[known:]
        del self[sender]
        return items
