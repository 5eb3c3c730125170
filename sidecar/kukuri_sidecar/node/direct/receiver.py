"""Passes received direct messages to the application, and tells the sender whether each was delivered.

Each peer's messages are delivered one at a time, because the checks for duplicates and ordering depend on
which earlier messages were delivered.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from kukuri_sidecar.common_types import Role
from kukuri_sidecar.events import HandOver, PeerMessageEvent
from kukuri_sidecar.node.direct.stream import max_payload_bytes, write
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.proto.direct.inboxes import PeerInbox, PeerInboxes
from kukuri_sidecar.wire.direct import DirectMessage, DirectReceipt, DirectStatus, DirectWelcome
from kukuri_sidecar.wire.ids import EndpointId

RolesOf = Callable[[EndpointId], dict[str, Role]]


class DirectReceiver:
    """Receives direct messages. Each response goes out on the connection that carried the request."""

    def __init__(self, context: NodeContext, peers: PeerPool, hand_over: HandOver, roles_of: RolesOf) -> None:
        self.inboxes: PeerInboxes[Link] = PeerInboxes(context.rng)
        self._context = context
        self._peers = peers
        self._hand_over = hand_over
        self._roles_of = roles_of

    def welcome(self, link: Link, number: int) -> None:
        """Accept the peer's handshake for direct messages, unless our protocol extensions are disabled."""
        if self._context.config.gossip.announce_capabilities and not link.connection.is_closed:
            write(link, DirectWelcome(number, self.inboxes.open(link.peer).epoch))

    def receive(self, link: Link, message: DirectMessage) -> None:
        """Queue a direct message for the application. Peers that skipped the handshake are ignored."""
        inbox = self.inboxes.active.get(link.peer)
        if inbox is None:
            return
        if not self.inboxes.push(inbox, message, link):
            self.send_receipt(link, message.number, DirectStatus.BUSY)
        elif len(inbox.queue) == 1:
            self._deliver_next(link.peer, inbox)

    def send_receipt(self, link: Link, number: int, status: DirectStatus) -> None:
        """Tell the peer whether its message was delivered. Does nothing if we have no inbox for the peer."""
        if link.peer in self.inboxes.active:
            write(link, DirectReceipt(number, status, max_payload_bytes(self._context.config)))

    def release(self, peer: EndpointId) -> None:
        """Allow the peer's inbox to be evicted, if the inbox is empty and the peer is disconnected."""
        if self._peers.connection(peer) is None:
            self.inboxes.close(peer)

    def _deliver_next(self, peer: EndpointId, inbox: PeerInbox[Link]) -> None:
        while inbox.queue:
            message, _ = inbox.queue[0]
            objection = inbox.objection(message)
            if objection is None and not self._peers.reputation.refuses(peer):
                event = PeerMessageEvent(
                    peer.hex(), message.message_id, message.payload, self._roles_of(peer)
                )
                if self._hand_over(event, partial(self._handed_over, peer, inbox)):
                    return
            self._settle(inbox, objection or DirectStatus.NOT_LISTENING)
        self.release(peer)

    def _handed_over(self, peer: EndpointId, inbox: PeerInbox[Link], is_written: bool) -> None:
        self._settle(inbox, DirectStatus.DELIVERED if is_written else DirectStatus.BUSY)
        self._deliver_next(peer, inbox)

    def _settle(self, inbox: PeerInbox[Link], status: DirectStatus) -> None:
        message, link = self.inboxes.pop(inbox, status)
        self.send_receipt(link, message.number, status)
