"""Keeps us from fetching messages that were published before we joined the topic.

Peers announce their cached messages to a new neighbor. These initial IHaves are called an offer.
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
    """Filters the first IHaves of each new neighbor, to skip messages from before we joined the topic.

    Key: a new neighbor. Value: the time at which we stop filtering its IHaves.

    We filter only during our first ``past_s`` seconds in the topic; after that, the old messages have left
    all caches. Pass 0 if peers do not announce cached messages.
    """

    __slots__ = ("_entered_at", "_past_s")

    def __init__(self, past_s: float) -> None:
        self._past_s = past_s
        # When we got our first neighbor. Losing a connection sets this to -inf, which turns off the filtering
        # of old messages.
        self._entered_at = inf

    def neighbor_up(self, peer: EndpointId, now: float) -> None:
        """Start filtering old messages out of a new neighbor's IHaves, if we joined only recently."""
        self._entered_at = min(self._entered_at, now)
        if now < self._entered_at + self._past_s:
            self[peer] = now + OFFER_S

    def is_past(self, now: float) -> bool:
        """Return whether we joined so recently that an IHave from a non-neighbor must predate our join.

        Non-neighbors send IHaves only to detect partitions. They announce messages that are at least
        ``MIN_PROBE_AGE_S`` old.
        """
        return self._entered_at <= now < self._entered_at + MIN_PROBE_AGE_S

    def cut_off(self) -> None:
        """Stop ignoring IHaves for old messages, because we lost a connection and may have missed some."""
        self._entered_at = -inf
        self.clear()

    def since_we_came(
        self,
        sender: EndpointId,
        items: tuple[tuple[MessageId, int], ...],
        seen: Container[bytes],
        now: float,
    ) -> tuple[tuple[MessageId, int], ...]:
        """Return the IHave ``items`` without the messages that predate our join.

        The items are in chronological order, so we drop everything before the first id that we have seen.
        ``sender`` must be a key of this dict.
        """
        if now < self[sender]:
            known = next((i for i, (message_id, _) in enumerate(items) if message_id in seen), None)
            if known is None:
                return ()
            items = items[known:]
        del self[sender]
        return items
