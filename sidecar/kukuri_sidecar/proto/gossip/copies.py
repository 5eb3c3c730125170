"""Extends PlumTree: lazy neighbors get a copy of each small payload instead of an IHave.

A small payload fits into one packet, so it costs little more than an IHave. In return, the message takes the
shortest path to every peer instead of following the broadcast tree.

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
# A message counts as at least this many bytes against the rate limit ``copies_bytes_s``, because even a tiny
# message costs a packet.
LEAST_BYTES = 1_024
# A publisher's first message goes to all neighbors. Its later messages skip the links that proved redundant,
# so only this fraction of their size counts against the rate limit.
TREE_SHARE = 1 / 16
# A burst can overdraw the token bucket. We stop charging the bucket once its debt would take this long to
# repay, so that it recovers soon after the burst.
MAX_DEBT_S = 1.0


class Copies:
    """Decides which lazy neighbors get a full payload (a "copy") instead of an IHave.

    Copies triple PlumTree's traffic, so they have a rate limit, which all topics share. While traffic exceeds
    the limit, we send no copies at all. Occasional copies would overtake the eager pushes and keep switching
    links between lazy and eager.
    """

    __slots__ = ("_budget", "_is_calm", "_max_content_bytes", "is_taker")

    def __init__(self, config: BroadcastConfig, is_taker: TakesCopies) -> None:
        self.is_taker = is_taker
        self._max_content_bytes = config.max_copied_bytes
        self._budget = TokenBucket(config.copies_bytes_s, config.copies_bytes_s)
        self._is_calm = True

    def is_copy(self, sender: EndpointId, content: bytes) -> bool:
        """Return whether ``sender`` may have pushed this payload on a lazy link, in place of an IHave.

        Our PlumTree extension allows that for small payloads. Any other push means that ``sender`` considers
        the link eager.
        """
        return self.covers(content) and self.is_taker(sender)

    def covers(self, content: bytes) -> bool:
        """Return whether the size and rate limits currently allow pushing ``content`` to lazy neighbors."""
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
