"""Copies: small payloads for lazy neighbors, sent at once in the packet that an announcement would need.

So a message takes the shortest path to every peer, not the path of the tree. Only peers that announced the
capability get copies. They know that such a link is lazy already, while iroh-gossip would answer each
duplicate with a Prune.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeAlias

from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.gossip.config import BroadcastConfig
from kukuri_sidecar.wire.ids import EndpointId

TakesCopies: TypeAlias = Callable[[EndpointId], bool]
FRAME_BYTES = 40  # per payload, beside its content: length, kind, id and round
LEAST_BYTES = 1_024  # minimum size to charge for a message, as packets cost more than their bytes
TREE_SHARE = 1 / 16  # a payload on a source tree goes to few neighbors, so only this share is charged
MAX_DEBT_S = 1.0  # limits how long copies stay off after a burst


class Copies:
    """Decides which neighbors get copies, within one byte rate for all topics.

    Above that rate there are no copies at all: frequent messages come by the tree, at a third of the bytes,
    and a few copies among many messages would make the tree change back and forth.
    """

    __slots__ = ("_budget", "_is_calm", "_max_content_bytes", "is_taker")

    def __init__(self, config: BroadcastConfig, is_taker: TakesCopies) -> None:
        self.is_taker = is_taker
        self._max_content_bytes = config.max_copied_bytes
        self._budget = TokenBucket(config.copies_bytes_s, config.copies_bytes_s)
        self._is_calm = True

    def is_copy(self, sender: EndpointId, content: bytes) -> bool:
        """Return whether a payload from a lazy neighbor is a copy.

        If not, the neighbor counts the link as eager.
        """
        return self.covers(content) and self.is_taker(sender)

    def covers(self, content: bytes) -> bool:
        """Return whether payloads like this one are copied at present."""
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
