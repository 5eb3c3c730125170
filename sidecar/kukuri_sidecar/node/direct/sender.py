"""Sends direct messages to one peer. Dials the peer if needed, and retransmits after a reconnect."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from itertools import islice
from math import inf
from typing import Protocol

import anyio

from kukuri_sidecar.common_types import MAX_TIMEOUT_MS
from kukuri_sidecar.errors import Cancelled, Refused, SidecarError, UnsupportedByPeer
from kukuri_sidecar.net.quic import ConnectionLost
from kukuri_sidecar.node.direct.pending import PendingMessage
from kukuri_sidecar.node.direct.stream import write
from kukuri_sidecar.node.peers.link import CLOSE_GOODBYE, Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.direct.limits import MAX_IDS
from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.wire.direct import DirectGreeting, DirectMessage, DirectReceipt, DirectWelcome
from kukuri_sidecar.wire.ids import EndpointId, TopicId

# Before sending direct messages, we send the peer a greeting. We repeat the greeting at this interval until
# the peer replies.
GREET_AGAIN_S = 1.0
# If this many greetings get a QUIC ACK but no reply, we assume that the peer does not support direct
# messages. One greeting is not enough, because the peer may take up to 1 s to start serving a new connection.
GREETINGS = 5
REDIAL_S = 0.5  # Minimum interval between dials. It prevents a busy loop if the peer keeps disconnecting.
CONGESTED_S = 0.05  # If the connection is congested or in doubt, we retry sending after this long.
WINDOW = 32  # Messages in flight to one peer; with more, a slow receiver would answer `busy`.


class SenderOwner(Protocol):
    """The interface that a ``DirectSender`` needs from its owner. The owner keeps one sender per peer."""

    context: NodeContext
    peers: PeerPool
    header: TopicId
    rate: TokenBucket
    senders: dict[EndpointId, DirectSender]
    start_task: Callable[[Callable[[], Coroutine[None, None, None]]], object]


class DirectSender:
    """Queues and sends the direct messages for one peer.

    The sender removes itself from ``owner.senders`` once the queue is empty and the peer is disconnected.
    """

    def __init__(self, owner: SenderOwner, peer: EndpointId) -> None:
        self._owner = owner
        self._peer = peer
        self._timers = owner.context.timer_queue
        # The messages that await the peer's confirmation, oldest first. Each value is the message's sequence
        # number, or None if we have not yet sent the message on the current connection.
        self._pending: dict[PendingMessage, int | None] = {}
        self._number = owner.context.rng.getrandbits(62)
        self._link: Link | None = None
        self._epoch: int | None = None
        self._is_welcome = False
        self._greeted_at = -inf
        self._ignored_greetings = 0
        self._is_dialling = False
        self._dial_at = -inf

    @property
    def backlog(self) -> int:
        """The number of messages that await their receipt."""
        return len(self._pending)

    @property
    def is_ignored(self) -> bool:
        """Whether the peer has left more greetings unanswered than a slow start explains."""
        return not self._is_welcome and self._ignored_greetings > 1

    def send(self, message_id: str, after: str, payload: bytes, timeout_s: float) -> PendingMessage:
        """Append a direct message to the peer's send queue; return a handle that tracks the delivery."""
        now, message = anyio.current_time(), PendingMessage(message_id, after, payload, self._remove)
        self._pending[message] = None
        self._owner.peers.leases.hold(self._peer, self)
        self._timers.set(message, now + timeout_s, message.expire)
        self._advance(now)
        return message

    def welcomed(self, welcome: DirectWelcome) -> None:
        """Handle the peer's handshake response, and start sending the queued messages.

        The peer detects duplicates by remembering recent message ids. If it may have forgotten the id of an
        unconfirmed message, we fail that message rather than risk delivering it twice.
        """
        if self._is_welcome or welcome.number != self._number:
            return
        for message in [message for message in self._pending if message.unanswered]:
            if welcome.epoch != self._epoch or self._number - message.unanswered[0] >= MAX_IDS:
                message.give_up("peer_forgot")
        self._epoch, self._is_welcome = welcome.epoch, True
        self._advance(anyio.current_time())

    def settle(self, receipt: DirectReceipt) -> None:
        """Pass the peer's delivery receipt to the matching message, if that message is still pending."""
        for message, number in self._pending.items():
            if number == receipt.number:
                message.settle(receipt)
                return

    def link_changed(self, link: Link, lost: ConnectionLost | None) -> None:
        """React to a connection opening or closing.

        If the peer refused us or the application asked to disconnect, fail all pending messages. Otherwise
        resume sending, and redial if necessary.
        """
        if lost and link is self._link and self._owner.peers.links.get(self._peer) is None:
            is_routine = lost.reason in (CLOSE_GOODBYE, "superseded")
            if lost.kind == "closed" and not self._is_welcome and not is_routine:
                self._fail_all(Refused("the peer closed the connection instead of admitting us"))
            elif not lost.by_peer and lost.reason == "disconnected by the application":
                self._fail_all(Cancelled("disconnected meanwhile"))
        self._advance(anyio.current_time())

    def _advance(self, now: float) -> None:
        self._timers.set(self, self._step(now), self._advance)

    def _step(self, now: float) -> float:
        """Take the next step towards sending the queued messages: dial, handshake or transmit.

        Returns the time at which to call this method again, or inf if no timer is needed.
        """
        link = self._owner.peers.links.get(self._peer)
        if link is not self._link:
            self._start_over(link)
        if link is None:
            return self._connect(now)
        if not self._pending:
            return inf
        if self._owner.peers.is_in_doubt(self._peer):
            return now + CONGESTED_S
        return self._transmit(link, now) if self._is_welcome else self._greet(link, now)

    def _start_over(self, link: Link | None) -> None:
        self._link, self._is_welcome = link, False
        self._greeted_at, self._ignored_greetings = -inf, 0
        self._number += 1
        self._pending = dict.fromkeys(self._pending)

    def _connect(self, now: float) -> float:
        if self._is_dialling:
            return inf
        if not self._pending:
            del self._owner.senders[self._peer]
        elif now < self._dial_at:
            return self._dial_at
        else:
            self._is_dialling, self._dial_at = True, now + REDIAL_S
            self._owner.start_task(self._dial)
        return inf

    async def _dial(self) -> None:
        try:
            await self._owner.peers.dial(self._peer, MAX_TIMEOUT_MS / 1000)
        except SidecarError as error:
            self._fail_all(error)
        self._is_dialling = False
        self._advance(anyio.current_time())

    def _greet(self, link: Link, now: float) -> float:
        again_s = patience_s(GREET_AGAIN_S, link.connection.rtt_s, 2)
        if now < self._greeted_at + again_s:
            return self._greeted_at + again_s
        self._ignored_greetings += -inf < self._greeted_at <= link.connection.heard_at
        if link.connection.is_iroh or self._ignored_greetings >= GREETINGS:
            reason = "plain_iroh" if link.connection.is_iroh else "no_answer"
            self._fail_all(UnsupportedByPeer("the peer takes no direct messages: use a topic", reason=reason))
            # Let the next send retry the handshake, because the peer may enable direct messages later.
            self._start_over(link)
            return inf
        self._greeted_at = now
        write(link, self._owner.header, DirectGreeting(self._number))
        return now + again_s

    def _transmit(self, link: Link, now: float) -> float:
        for message in [
            message for message, number in islice(self._pending.items(), WINDOW) if number is None
        ]:
            if wait_s := self._owner.rate.wait_s(now):
                return now + wait_s
            frame = DirectMessage(self._number + 1, message.message_id, message.after, message.payload)
            if link.is_behind or not write(link, self._owner.header, frame):
                return now + CONGESTED_S
            self._owner.rate.take(now)
            self._pending[message] = self._number = frame.number
            message.unanswered.append(frame.number)
        return inf

    def _fail_all(self, error: SidecarError) -> None:
        for message in list(self._pending):
            message.fail(error)

    def _remove(self, message: PendingMessage) -> None:
        del self._pending[message]
        self._timers.cancel(message)
        if not self._pending:
            self._owner.peers.leases.release(self._peer, self)
        elif len(self._pending) >= WINDOW:
            self._timers.set(self, anyio.current_time(), self._advance)
