"""Extends PlumTree by flooding small payloads: lazy neighbors get a copy instead of an IHave.

A small payload fits into one packet, so it costs little more than an IHave. Flooding uses every link, so it
reaches peers sooner than the broadcast tree does.

Only peers that advertise support get copies, because iroh-gossip would answer each duplicate with a Prune.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeAlias

from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.gossip.config import BroadcastConfig
from kukuri_sidecar.wire.ids import EndpointId

TakesCopies: TypeAlias = Callable[[EndpointId], bool]
FRAME_BYTES = 40  # Framing overhead of one payload: length, message type, id and hop count.
# The rate limiter rounds a message's size up to this minimum, because even a tiny message needs a packet.
LEAST_BYTES = 1_024
# The rate limit ``copies_bytes_s`` charges a flooded message in full. A message that follows its publisher's
# broadcast tree crosses far fewer links, so it pays only this fraction.
TREE_SHARE = 1 / 16
# A burst can overdraw the token bucket. We stop charging the bucket once its debt would take this long to
# repay, so that it recovers soon after the burst.
MAX_DEBT_S = 1.0


class Copies:
    """Decides which lazy neighbors get a full payload (a "copy") instead of an IHave.

    Copies triple PlumTree's traffic, so they have a rate limit, which all topics share. When the limit is too
    low to copy every small payload, we copy none. Copying only some payloads would make links flap between
    lazy and eager, because copies overtake the eager pushes.
    """

    __slots__ = ("_budget", "_is_calm", "_max_content_bytes", "is_taker")

    def __init__(self, config: BroadcastConfig, is_taker: TakesCopies) -> None:
        self.is_taker = is_taker
        self._max_content_bytes = config.max_copied_bytes
        self._budget = TokenBucket(config.copies_bytes_s, config.copies_bytes_s)
        self._is_calm = True

    def is_copy(self, sender: EndpointId, content: bytes) -> bool:
        """Return whether this payload could be a flooded copy rather than a normal eager push.

        Copies travel on lazy links too, so a copy does not imply that ``sender`` considers the link eager.
        """
        return self.covers(content) and self.is_taker(sender)

    def covers(self, content: bytes) -> bool:
        """Return whether ``content`` is small enough, and traffic light enough, for flooding."""
        return len(content) <= self._max_content_bytes and self._is_calm

    def choose(
        self, lazy: tuple[EndpointId, ...], content: bytes, now: float, *, has_tree: bool = False
    ) -> tuple[EndpointId, ...]:
        """Return the peers in ``lazy`` that should receive the payload itself instead of an IHave."""
        if len(content) > self._max_content_bytes:
            return ()
        if self._budget.wait_s(now, 0.0) < MAX_DEBT_S:
            size = max(LEAST_BYTES, (FRAME_BYTES + len(content)) * len(lazy))
            self._is_calm = not self._budget.charge(now, size * TREE_SHARE if has_tree else size)
        return tuple(peer for peer in lazy if self.is_taker(peer)) if self._is_calm else ()
