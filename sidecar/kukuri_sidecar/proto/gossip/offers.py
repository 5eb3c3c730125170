"""Keeps us from fetching messages that were published before we joined the topic.

Peers announce their cached messages to a new neighbor. These initial IHaves are called an offer.
"""

from __future__ import annotations

from collections.abc import Container
from math import inf

from kukuri_sidecar.proto.gossip.config import MIN_PROBE_AGE_S
from kukuri_sidecar.wire.ids import EndpointId, MessageId

# A new neighbor starts by announcing its cached messages, which may predate our join. We filter its IHaves
# for this long, which allows for one retransmission.
OFFER_S = 0.5


class Offers(dict[EndpointId, float]):
    """Filters the first IHaves of each new neighbor, to skip messages from before we joined the topic.

    Key: a new neighbor. Value: the time at which we stop filtering its IHaves.

    ``past_s`` is how long peers cache a message, or 0 if they do not announce cached messages. Once we have
    been in the topic for that long, no old message is left to filter out.
    """

    __slots__ = ("_entered_at", "_past_s")

    def __init__(self, past_s: float) -> None:
        self._past_s = past_s
        # The time at which we got our first neighbor in the topic. It becomes -inf when a connection is lost,
        # so that we accept IHaves for old messages and can catch up.
        self._entered_at = inf

    def neighbor_up(self, peer: EndpointId, now: float) -> None:
        """Start filtering old messages out of a new neighbor's IHaves, if we joined only recently."""
        self._entered_at = min(self._entered_at, now)
        if now < self._entered_at + self._past_s:
            self[peer] = now + OFFER_S

    def is_past(self, now: float) -> bool:
        """Return whether we joined the topic less than ``MIN_PROBE_AGE_S`` ago.

        Non-neighbors announce only messages of at least that age, to detect partitions. During this period
        their IHaves therefore refer to messages from before we joined.
        """
        return self._entered_at <= now < self._entered_at + MIN_PROBE_AGE_S

    def cut_off(self) -> None:
        """Accept IHaves for old messages from now on, to recover what a lost connection made us miss."""
        self._entered_at = -inf
        self.clear()

    def since_we_came(
        self,
        sender: EndpointId,
        items: tuple[tuple[MessageId, int], ...],
        seen: Container[bytes],
        now: float,
    ) -> tuple[tuple[MessageId, int], ...]:
        """Return the IHave ``items`` without the messages that were published before we joined the topic.

        The items are in chronological order, so we drop everything before the first id that we have seen.
        Call this only while ``sender`` is being filtered (``sender in self``).
        """
        if now < self[sender]:
            known = next((i for i, (message_id, _) in enumerate(items) if message_id in seen), None)
            if known is None:
                return ()
            items = items[known:]
        del self[sender]
        return items
