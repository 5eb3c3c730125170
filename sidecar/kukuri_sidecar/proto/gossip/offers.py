"""Keeps us from fetching messages that were published before we joined the topic.

Peers announce their cached messages to a new neighbor. These initial IHaves are called an offer.
"""

from __future__ import annotations

from collections.abc import Container
from math import inf

from kukuri_sidecar.proto.gossip.config import MIN_PROBE_AGE_S
from kukuri_sidecar.wire.ids import EndpointId, MessageId

# A new neighbor starts by announcing its cached messages. For this long, we ignore its IHaves for messages
# from before we joined the topic. The duration allows for one retransmission.
OFFER_S = 0.5


class Offers(dict[EndpointId, float]):
    """Filters out IHaves for messages that were published before we joined the topic.

    A new neighbor starts by announcing its messages of the last ``past_s`` seconds. We therefore need the
    filter only during our first ``past_s`` seconds in the topic. Pass 0 if peers make no such announcements.

    The dict maps each new neighbor to the time at which we stop filtering its IHaves.
    """

    __slots__ = ("_entered_at", "_past_s")

    def __init__(self, past_s: float) -> None:
        self._past_s = past_s
        # The time at which we got our first neighbor. We ignore IHaves for messages published before then.
        # After a lost connection we need to catch up, so we disable that filter by setting the time to -inf.
        self._entered_at = inf

    def neighbor_up(self, peer: EndpointId, now: float) -> None:
        """If we are new to the topic, start ignoring ``peer``'s IHaves for messages that predate our join."""
        self._entered_at = min(self._entered_at, now)
        if now < self._entered_at + self._past_s:
            self[peer] = now + OFFER_S

    def is_past(self, now: float) -> bool:
        """Return whether an IHave from a non-neighbor would refer to a message from before we joined.

        Non-neighbors send IHaves only as partition probes, for messages at least ``MIN_PROBE_AGE_S`` old. If
        we joined more recently than that, those messages predate our join.
        """
        return self._entered_at <= now < self._entered_at + MIN_PROBE_AGE_S

    def cut_off(self) -> None:
        """Stop filtering IHaves by message age, so that we can catch up after a lost connection."""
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

        The items have no timestamps but are listed oldest first. A message in ``seen`` reached us after we
        joined, so we keep the first such item and all that follow.

        Call this only if ``sender in self``.
        """
        if now < self[sender]:
            known = next((i for i, (message_id, _) in enumerate(items) if message_id in seen), None)
            if known is None:
                return ()
            items = items[known:]
        del self[sender]
        return items
