"""Passes received direct messages to the application, and tells the sender whether each was delivered.

Each peer's messages are delivered one at a time, because the checks for duplicates and ordering depend on
which earlier messages were delivered.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import partial
from typing import Protocol

from kukuri_sidecar.node.direct.stream import write
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.proto.direct.inboxes import PeerInbox, PeerInboxes
from kukuri_sidecar.wire.direct import DirectMessage, DirectReceipt, DirectStatus, DirectWelcome
from kukuri_sidecar.wire.ids import EndpointId, TopicId


class Channel(Protocol):
    """What sending and receiving need of a ``carrier.Carrier``; the members are documented there."""

    context: NodeContext
    peers: PeerPool
    header: TopicId

    @property
    def max_payload_bytes(self) -> int: ...  # noqa: D102

    def start_task(self, task: Callable[[], Coroutine[None, None, None]]) -> None: ...  # noqa: D102

    def deliver(  # noqa: D102
        self, peer: EndpointId, message: DirectMessage, done: Callable[[bool | DirectStatus], None]
    ) -> DirectStatus | None: ...


class DirectReceiver:
    """Receives direct messages. Each response goes out on the connection that carried the request."""

    def __init__(self, carrier: Channel) -> None:
        self.inboxes: PeerInboxes[Link] = PeerInboxes(carrier.context.rng)
        self._context = carrier.context
        self._peers = carrier.peers
        self._carrier = carrier

    def welcome(self, link: Link, number: int) -> None:
        """Accept the peer's handshake for direct messages, unless our protocol extensions are disabled."""
        if self._context.config.gossip.announce_capabilities and not link.connection.is_closed:
            write(link, self._carrier.header, DirectWelcome(number, self.inboxes.open(link.peer).epoch))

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
            write(link, self._carrier.header, DirectReceipt(number, status, self._carrier.max_payload_bytes))

    def release(self, peer: EndpointId) -> None:
        """Allow the peer's inbox to be evicted, if the inbox is empty and the peer is disconnected."""
        if self._peers.connection(peer) is None:
            self.inboxes.close(peer)

    def _deliver_next(self, peer: EndpointId, inbox: PeerInbox[Link]) -> None:
        while inbox.queue:
            message, _ = inbox.queue[0]
            status = inbox.objection(message)
            if status is None and self._peers.reputation.refuses(peer):
                status = DirectStatus.NOT_LISTENING
            if status is None:
                status = self._carrier.deliver(peer, message, partial(self._handed_over, peer, inbox))
            if status is None:
                return
            self._settle(inbox, status)
        self.release(peer)

    def _handed_over(self, peer: EndpointId, inbox: PeerInbox[Link], outcome: bool | DirectStatus) -> None:
        if isinstance(outcome, bool):
            outcome = DirectStatus.DELIVERED if outcome else DirectStatus.BUSY
        self._settle(inbox, outcome)
        self._deliver_next(peer, inbox)

    def _settle(self, inbox: PeerInbox[Link], status: DirectStatus) -> None:
        message, link = self.inboxes.pop(inbox, status)
        self.send_receipt(link, message.number, status)
