"""Sends lazy neighbors a small payload itself (a "copy") instead of an IHave, as both cost one packet.

A message then takes the shortest path to every peer instead of following the broadcast tree. Only peers that
advertised this capability get copies, because iroh-gossip would answer each duplicate with a Prune.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeAlias

from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.gossip.config import BroadcastConfig
from kukuri_sidecar.wire.ids import EndpointId

TakesCopies: TypeAlias = Callable[[EndpointId], bool]
FRAME_BYTES = 40  # Framing overhead of one payload: length, message type, id and hop count.
# Each message counts as at least this many bytes in the rate limit, to cover per-packet costs.
LEAST_BYTES = 1_024
# A payload that is sent along its publisher's tree goes to fewer neighbors than a flooded payload, so only
# this fraction of its bytes counts against the rate limit.
TREE_SHARE = 1 / 16
# The token bucket is not charged beyond this many seconds of debt, so that it recovers soon after a burst.
MAX_DEBT_S = 1.0


class Copies:
    """Decides which lazy neighbors get a full payload (a "copy") instead of an IHave.

    All topics share one byte rate. Above that rate no copies are sent at all: the broadcast tree needs only a
    third of the bytes, and occasional copies would make the tree oscillate.
    """

    __slots__ = ("_budget", "_is_calm", "_max_content_bytes", "is_taker")

    def __init__(self, config: BroadcastConfig, is_taker: TakesCopies) -> None:
        self.is_taker = is_taker
        self._max_content_bytes = config.max_copied_bytes
        self._budget = TokenBucket(config.copies_bytes_s, config.copies_bytes_s)
        self._is_calm = True

    def is_copy(self, sender: EndpointId, content: bytes) -> bool:
        """Return whether a lazy neighbor sent this payload on purpose, in place of an IHave.

        False means that the neighbor treats the link as eager.
        """
        return self.covers(content) and self.is_taker(sender)

    def covers(self, content: bytes) -> bool:
        """Return whether the size and rate limits currently allow pushing ``content`` to lazy neighbors."""
        return len(content) <= self._max_content_bytes and self._is_calm

    def choose(
        self, lazy: tuple[EndpointId, ...], content: bytes, now: float, *, has_tree: bool = False
    ) -> tuple[EndpointId, ...]:
        """Return the peers of ``lazy`` that get the payload at once instead of its announcement."""
        if len(content) > self._max_content_bytes:
            return ()
        if self._budget.wait_s(now, 0.0) < MAX_DEBT_S:
            size = max(LEAST_BYTES, (FRAME_BYTES + len(content)) * len(lazy))
            self._is_calm = not self._budget.charge(now, size * TREE_SHARE if has_tree else size)
        return tuple(peer for peer in lazy if self.is_taker(peer)) if self._is_calm else ()
