"""Keeps a queue of incoming direct messages per peer, and decides which messages the application gets."""

from __future__ import annotations

from collections import deque
from typing import Generic, TypeVar

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.direct.limits import (
    MAX_IDLE_INBOXES,
    MAX_IDS,
    MAX_QUEUED,
    MAX_QUEUED_BYTES,
    MAX_QUEUED_PER_PEER,
)
from kukuri_sidecar.wire.direct import DirectMessage, DirectStatus
from kukuri_sidecar.wire.ids import EndpointId

_LinkT = TypeVar("_LinkT")


class PeerInbox(Generic[_LinkT]):
    """Queues the direct messages from one peer, and remembers delivered ids to detect duplicates.

    Each message is queued with the connection on which it must be acknowledged.
    """

    def __init__(self, epoch: int) -> None:
        self.epoch = epoch
        self.queue: deque[tuple[DirectMessage, _LinkT]] = deque()
        # The payload hashes of recently delivered messages, by message id. They serve to detect duplicates.
        self.delivered: BoundedMap[str, int] = BoundedMap(MAX_IDS)

    def objection(self, message: DirectMessage) -> DirectStatus | None:
        """Return the reason to reject ``message``, or None if it can be delivered to the application."""
        known = self.delivered.get(message.message_id)
        if known is not None:
            return DirectStatus.DUPLICATE if known == hash(message.payload) else DirectStatus.ID_REUSED
        if message.after and message.after not in self.delivered:
            return DirectStatus.OUT_OF_ORDER
        return None


class PeerInboxes(Generic[_LinkT]):
    """Holds one inbox of direct messages per peer.

    A disconnected peer's inbox moves from ``active`` to ``idle``. When ``idle`` is full, we evict the oldest
    idle inbox.
    """

    def __init__(self, rng: Rng) -> None:
        self._rng = rng
        self.active: dict[EndpointId, PeerInbox[_LinkT]] = {}
        self.idle: BoundedMap[EndpointId, PeerInbox[_LinkT]] = BoundedMap(MAX_IDLE_INBOXES)
        self.queued = 0
        self.queued_bytes = 0

    def open(self, peer: EndpointId) -> PeerInbox[_LinkT]:
        """Return the peer's inbox, creating it if needed. The inbox is safe from eviction until ``close``."""
        if peer not in self.active:
            kept = self.idle.pop(peer, None)
            self.active[peer] = kept or PeerInbox(self._rng.getrandbits(64))
        return self.active[peer]

    def close(self, peer: EndpointId) -> None:
        """Mark a disconnected peer's inbox as evictable, unless the inbox still has queued messages."""
        if peer in self.active and not self.active[peer].queue:
            self.idle.add(peer, self.active.pop(peer))

    def push(self, inbox: PeerInbox[_LinkT], message: DirectMessage, link: _LinkT) -> bool:
        """Queue a message, or return False if that would exceed a limit."""
        size = self.queued_bytes + len(message.payload)
        if len(inbox.queue) >= MAX_QUEUED_PER_PEER or self.queued >= MAX_QUEUED or size > MAX_QUEUED_BYTES:
            return False
        inbox.queue.append((message, link))
        self.queued += 1
        self.queued_bytes = size
        return True

    def pop(self, inbox: PeerInbox[_LinkT], status: DirectStatus) -> tuple[DirectMessage, _LinkT]:
        """Remove and return the oldest message.

        If ``status`` is DELIVERED, remember the message's id to detect duplicates.
        """
        message, link = inbox.queue.popleft()
        self.queued -= 1
        self.queued_bytes -= len(message.payload)
        if status is DirectStatus.DELIVERED:
            inbox.delivered.add(message.message_id, hash(message.payload))
        return message, link
