"""Validates outgoing direct messages, and decodes and dispatches incoming direct message frames."""

from __future__ import annotations

from collections.abc import Callable, Coroutine

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.net.quic import ConnectionLost
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.direct.pending import PendingMessage, too_large
from kukuri_sidecar.node.direct.receiver import Channel, DirectReceiver
from kukuri_sidecar.node.direct.sender import DirectSender
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.score import Fault
from kukuri_sidecar.wire import direct
from kukuri_sidecar.wire.gossip_messages import SkippedFrame
from kukuri_sidecar.wire.ids import EndpointId


class Messenger:
    """Sends and receives direct messages. Use it only from the event loop; no method blocks."""

    def __init__(self, carrier: Channel) -> None:
        self.context = context = carrier.context
        self.peers = carrier.peers
        self.header = carrier.header
        self.start_task: Callable[[Callable[[], Coroutine[None, None, None]]], object] = carrier.start_task
        self.receiver = DirectReceiver(carrier)
        self._carrier = carrier
        self.senders: dict[EndpointId, DirectSender] = {}
        self.configure(context.config)

    def configure(self, config: Config) -> None:
        """Apply the size and rate limits, starting with a full token bucket."""
        self.rate = TokenBucket(config.limits.publish_per_s, 2.0 * config.limits.publish_per_s)
        self._max_payload_bytes = self._carrier.max_payload_bytes
        self.max_frame_bytes = direct.HEADER_BYTES + self._max_payload_bytes

    def send(
        self,
        peer: EndpointId,
        payload: bytes,
        timeout_s: float,
        message_id: str | None = None,
        after: str | None = None,
    ) -> PendingMessage:
        """Start sending a message. Raises MessageTooLarge or PeerBlocked.

        The caller must limit the number of pending messages.
        """
        if len(payload) > self._max_payload_bytes:
            raise too_large(payload, self._max_payload_bytes, "this node")
        self.peers.reputation.require_welcome(peer)
        if peer not in self.senders:
            self.senders[peer] = DirectSender(self, peer)
        message_id = message_id or f"{self.context.rng.getrandbits(128):032x}"
        return self.senders[peer].send(message_id, after or "", payload, timeout_s)

    def receive(self, link: Link, body: bytes | SkippedFrame) -> None:
        """Handle a frame of the peer's direct message stream."""
        if isinstance(body, SkippedFrame):
            if body.message_id:
                number = direct.skipped_number(body.message_id)
                self.receiver.send_receipt(link, number, direct.DirectStatus.TOO_LARGE)
            return
        try:
            frame = direct.decode_direct(body)
        except DecodeError:
            self.peers.reputation.report(link.peer, Fault.MALFORMED)
            return
        sender = self.senders.get(link.peer)
        match frame:
            case direct.DirectMessage():
                self.receiver.receive(link, frame)
            case direct.DirectGreeting():
                self.receiver.welcome(link, frame.number)
            case direct.DirectReceipt() if sender:
                sender.settle(frame)
            case direct.DirectWelcome() if sender:
                sender.welcomed(frame)

    def link_changed(self, link: Link, lost: ConnectionLost | None) -> None:
        """Update the peer's inbox and send queue after a connection opens or closes."""
        self.receiver.release(link.peer)
        if sender := self.senders.get(link.peer):
            sender.link_changed(link, lost)
