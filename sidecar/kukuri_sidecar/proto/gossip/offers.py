"""Keeps us from fetching messages that were published before we joined the topic.

When a peer becomes our neighbor, it sends us an "offer": IHaves for the messages in its cache. If we have
just joined, some of those messages predate our join. This module filters them out.
"""

from __future__ import annotations

from collections.abc import Container
from math import inf

from kukuri_sidecar.proto.gossip.config import MIN_PROBE_AGE_S
from kukuri_sidecar.wire.ids import EndpointId, MessageId

# A new neighbor starts by sending IHaves for its cached messages. We assume that this initial burst ends
# within this many seconds, even if a packet is retransmitted.
OFFER_S = 0.5


class Offers(dict[EndpointId, float]):
    """Filters out IHaves for messages that were published before we joined the topic.

    A new neighbor announces its cached messages, which are up to ``past_s`` seconds old. Once we have been in
    the topic that long, no cached message predates our join and the filter switches off.

    The dict maps each new neighbor to the time at which we stop filtering its IHaves.
    """

    __slots__ = ("_entered_at", "_past_s")

    def __init__(self, past_s: float) -> None:
        self._past_s = past_s
        # The time at which we got our first neighbor, or inf if we have never had one. After a lost
        # connection it is -inf, so that we no longer count as new to the topic.
        self._entered_at = inf

    def neighbor_up(self, peer: EndpointId, now: float) -> None:
        """If we are new to the topic, filter the IHaves from ``peer`` for the next ``OFFER_S`` seconds."""
        self._entered_at = min(self._entered_at, now)
        if now < self._entered_at + self._past_s:
            self[peer] = now + OFFER_S

    def is_past(self, now: float) -> bool:
        """Return whether we joined the topic less than ``MIN_PROBE_AGE_S`` seconds ago.

        Non-neighbors announce only messages that are at least ``MIN_PROBE_AGE_S`` old (see ``probe.py``). So
        while this returns True, their IHaves refer to messages from before we joined.
        """
        return self._entered_at <= now < self._entered_at + MIN_PROBE_AGE_S

    def cut_off(self) -> None:
        """Handle a lost connection: accept all IHaves from now on, so that we can fetch what we missed."""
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

        The items have no timestamps but are listed oldest first. Suppose they are A, B, C, and only B is in
        ``seen``. B reached us after we joined and C is even newer, so we return B and C.

        Call this only for a ``sender`` whose IHaves are still being filtered.
        """
        if now < self[sender]:
            known = next((i for i, (message_id, _) in enumerate(items) if message_id in seen), None)
            if known is None:
                return ()
            items = items[known:]
        del self[sender]
        return items
