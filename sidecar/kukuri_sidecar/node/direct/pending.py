"""Tracks an outgoing direct message until the peer confirms delivery or the send fails."""

from __future__ import annotations

from collections.abc import Callable
from copy import copy

import anyio

from kukuri_sidecar.errors import (
    Cancelled,
    InvalidParams,
    MessageTooLarge,
    NotDelivered,
    OutcomeUnknown,
    SidecarError,
)
from kukuri_sidecar.wire.direct import DirectReceipt, DirectStatus

_REFUSALS = {
    DirectStatus.NOT_LISTENING: "the peer's application has not subscribed to peer.message: try again later",
    DirectStatus.BUSY: "the peer's application does not keep up with its events: try again later",
    DirectStatus.OUT_OF_ORDER: "the peer does not know the message named by `after`: send that one first, "
    "or leave `after` out if it has succeeded",
}


class PendingMessage:
    """An outgoing direct message, created by the RPC method ``peer.send``.

    The ``done`` event is set when the send ends. ``error`` then holds the failure, or None on success.
    """

    def __init__(
        self, message_id: str, after: str, payload: bytes, on_done: Callable[[PendingMessage], None]
    ) -> None:
        self.message_id = message_id
        self.after = after
        self.payload = payload
        # Sequence numbers of this message's unacknowledged transmissions. If the list is not empty, the peer
        # may have received the message.
        self.unanswered: list[int] = []
        self.done = anyio.Event()
        self.error: SidecarError | None = None
        self.is_duplicate = False
        self.then: Callable[[SidecarError | None], None] | None = None  # Is told the outcome at once.
        self._on_done = on_done

    def settle(self, receipt: DirectReceipt) -> None:
        """Complete the send as a success or a failure, according to the peer's delivery receipt."""
        self.unanswered.remove(receipt.number)
        status, limit = receipt.status, receipt.max_payload_bytes
        if status in _REFUSALS:
            self.fail(NotDelivered(_REFUSALS[status], reason=status.name.lower()))
        elif status is DirectStatus.TOO_LARGE:
            self.fail(too_large(self.payload, limit, "the peer"))
        elif status is DirectStatus.ID_REUSED:
            reason = "the peer has received another payload with this id"
            self.fail(InvalidParams(f"message_id: {reason}", path="message_id", reason=reason))
        else:
            self.is_duplicate = status is DirectStatus.DUPLICATE
            self._end(None)

    def fail(self, error: SidecarError) -> None:
        """Fail the send with ``error``, or with OutcomeUnknown if the message may have been delivered."""
        if self.unanswered:
            reason = error.details["reason"] if isinstance(error, NotDelivered) else error.kind
            self.give_up(str(reason))
        else:
            self._end(copy(error))

    def give_up(self, reason: str) -> None:
        """Fail the send with OutcomeUnknown, because we cannot tell whether the peer got the message."""
        text = f"the message may have arrived ({reason}): send it again with the same message_id"
        self._end(OutcomeUnknown(text, message_id=self.message_id, reason=reason))

    def expire(self, _now: float) -> None:
        """Fail the send because its timeout has expired."""
        self.fail(NotDelivered("the message could not be sent in time: try again later", reason="timeout"))

    def withdraw(self) -> None:
        """Stop sending and repeating the message, without telling ``then``."""
        self.then = None
        self.fail(Cancelled("the message was withdrawn"))

    def _end(self, error: SidecarError | None) -> None:
        if not self.done.is_set():
            self.error = error
            self.done.set()
            self._on_done(self)
            if self.then:
                self.then(error)


def too_large(payload: bytes, limit: int, whose: str) -> MessageTooLarge:
    """Build a MessageTooLarge error. ``whose`` says who set the limit: "this node" or "the peer"."""
    text = f"payload of {len(payload)} bytes, but gossip.max_message_bytes of {whose} allows {limit}"
    text += ". Raise it, or send a file: `blob.add`, and the ticket in a message"
    return MessageTooLarge(text, limit=limit, size=len(payload))
