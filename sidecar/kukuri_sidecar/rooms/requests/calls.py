"""Our requests and messages to members, from the proof of membership to the answer."""

from __future__ import annotations

from functools import partial
from math import inf

import anyio
from msgspec import Struct, field

from kukuri_sidecar.errors import (
    Cancelled,
    HandlerFailed,
    LimitReached,
    MemberAbsent,
    MessageTooLarge,
    NoHandler,
    NotDelivered,
    NotPermitted,
    OutcomeUnknown,
    PeerBlocked,
    RequestTimeout,
    SidecarError,
    UnsupportedByPeer,
)
from kukuri_sidecar.net.quic import ConnectionLost
from kukuri_sidecar.node.direct.pending import PendingMessage
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.rooms.requests.desk import Desk
from kukuri_sidecar.rooms.requests.limits import MAX_CALL_BYTES, MAX_CALLS
from kukuri_sidecar.rooms.requests.post import Post
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.requests import ID_BYTES, MAX_FAILURE_CHARS, MemberNote, NoteKind

# After a longer silence we knock first. A member may have restarted meanwhile, and a knock can be repeated,
# whereas a payload on a dead connection would have an unknown outcome.
FRESH_S = 0.25
KNOCK_AGAIN_S = 1.0  # After our restart, a welcome can go to the connection of our dead process.

_ABSENT = {
    "not_in_topic": "this peer is not a member of the topic now",
    "unreachable": "the member cannot be reached",
    "unsupported": "the member cannot receive requests or direct messages: it needs a newer sidecar",
    "gone": "the member has gone before it answered; its handler may have run",
}


class MemberCall(Struct, eq=False):
    """A request, or without ``name`` a message. Once ``done``, it has an ``error`` or an ``answer``."""

    call_id: bytes
    desk: Desk
    peer: EndpointId
    name: str
    payload: bytes
    deadline: float
    label: str | None  # The application's name for the call.
    done: anyio.Event = field(default_factory=anyio.Event)
    error: SidecarError | None = None
    answer: bytes = b""
    pending: PendingMessage | None = None  # Our latest note, until its receipt.
    is_posted: bool = False  # The payload has been given to the post.
    is_taken: bool = False  # Its receipt has come.
    is_repeat: bool = False  # It was refused once for its size, by a member that had forgotten our proof.

    @property
    def may_have_arrived(self) -> bool:
        """Whether the member may have the payload."""
        return self.is_taken or (self.is_posted and bool(self.pending and self.pending.unanswered))


def too_large(size: int, limit: int) -> MessageTooLarge:
    """Return the error for a payload that one of the two members does not take."""
    text = f"payload of {size} bytes, but the topic allows {limit} between these two members"
    return MessageTooLarge(f"{text}: send a file with `blob.add`", limit=limit, size=size)


class Calls:
    """Holds our open calls. A payload leaves only after its receiver has proved to be a member."""

    def __init__(self, context: NodeContext, peers: PeerPool, post: Post) -> None:
        self.open: dict[bytes, MemberCall] = {}
        self.size_bytes = 0
        self._context = context
        self._peers = peers
        self._post = post

    def start(
        self,
        desk: Desk,
        peer: EndpointId,
        name: str,
        payload: bytes,
        timeout_s: float,
        label: str | None = None,
    ) -> MemberCall:
        """Begin a call. Raises MessageTooLarge, NotPermitted, PeerBlocked or LimitReached."""
        if len(payload) > desk.topic.max_payload_bytes:
            raise too_large(len(payload), desk.topic.max_payload_bytes)
        desk.topic.access.require_writer()
        _require_allowed(desk, peer)
        self._peers.reputation.require_welcome(peer)
        advice = "await or cancel some requests and messages to members first"
        if len(self.open) >= MAX_CALLS:
            raise LimitReached(advice, limit="member_calls", max=MAX_CALLS, retry_at_ms=None)
        if self.size_bytes + len(payload) > MAX_CALL_BYTES:
            raise LimitReached(advice, limit="member_call_bytes", max=MAX_CALL_BYTES, retry_at_ms=None)
        call_id = self._context.rng.getrandbits(8 * ID_BYTES).to_bytes(ID_BYTES)
        call = MemberCall(call_id, desk, peer, name, payload, anyio.current_time() + timeout_s, label)
        self.open[call_id] = call
        self.size_bytes += len(payload)
        self._context.timer_queue.set(call, call.deadline, lambda _: self._expire(call))
        if peer == self._peers.own_id:
            self._transmit(call, desk.topic.max_payload_bytes)
            return call
        self._peers.leases.hold(peer, call)
        proven_at, limit = desk.proven.get(peer, (-inf, 0))
        # An earlier call that still knocks must not be overtaken.
        if anyio.current_time() < proven_at + FRESH_S and self._waiting(desk, peer) == [call]:
            self._transmit(call, limit)
        else:
            self._send(call, NoteKind.KNOCK)
        return call

    def cancel(self, call: MemberCall, text: str = "the request was cancelled") -> None:
        """Give a call up, and tell the member if it may have got it."""
        self._give_up(call, NoteKind.CANCEL, Cancelled(text))

    def take(self, desk: Desk, peer: EndpointId, note: MemberNote) -> None:
        """Handle a member's reply."""
        if note.kind is NoteKind.WELCOME:
            for waiting in self._waiting(desk, peer):
                self._transmit(waiting, note.max_payload_bytes)
            return
        call = self.open.get(note.call_id)
        if call is None or call.peer != peer or call.desk is not desk or not call.is_posted:
            return
        if note.kind is NoteKind.ANSWER:
            call.answer = note.payload
            self._end(call, None)
        elif note.kind is NoteKind.GONE:
            self._lose(call, _absent("gone"))
        elif not call.name:
            text = "the member's application does not read this topic's messages now"
            self._end(call, NotDelivered(text, reason="not_listening"))
        elif note.kind is NoteKind.FAILURE:
            reason = note.payload.decode(errors="replace")[:MAX_FAILURE_CHARS]
            self._end(call, HandlerFailed(f"the member's handler has failed: {reason}", reason=reason))
        else:
            self._end(call, NoHandler(f"the member has no handler for {call.name!r}"))

    def link_lost(self, peer: EndpointId, lost: ConnectionLost) -> None:
        """Ask again where we only wait, because a member that has died would never say so."""
        for call in [one for one in self.open.values() if one.peer == peer and one.pending is None]:
            if not lost.by_peer and lost.reason == "disconnected by the application":
                self._lose(call, Cancelled("disconnected meanwhile"))
            else:
                self._send(call, NoteKind.PROBE if call.is_posted else NoteKind.KNOCK)

    def end_all(self, desk: Desk) -> None:
        """Cancel the calls in a topic that we leave."""
        for call in [one for one in self.open.values() if one.desk is desk]:
            self.cancel(call, "this node has left the topic")

    def _waiting(self, desk: Desk, peer: EndpointId) -> list[MemberCall]:
        return [
            one for one in self.open.values() if not one.is_posted and one.peer == peer and one.desk is desk
        ]

    def _transmit(self, call: MemberCall, limit: int) -> None:
        if len(call.payload) > limit:
            self._end(call, too_large(len(call.payload), limit))
            return
        try:  # A ruling may have come while the call knocked.
            _require_allowed(call.desk, call.peer)
        except NotPermitted as error:
            self._end(call, error.to_keep())
            return
        call.is_posted = True
        self._send(call, NoteKind.REQUEST if call.name else NoteKind.MESSAGE, call.name, call.payload)

    def _send(self, call: MemberCall, kind: NoteKind, name: str = "", payload: bytes = b"") -> None:
        self._withdraw(call)
        pending = self._post.send(
            call.desk,
            call.peer,
            kind,
            call.call_id,
            name=name,
            payload=payload,
            timeout_s=max(0.0, call.deadline - anyio.current_time()),
            then=partial(self._sent, call),
        )
        call.pending = pending or call.pending

    def _withdraw(self, call: MemberCall) -> None:
        self._context.timer_queue.cancel((call, "knock"))
        if call.pending:
            call.pending.withdraw()
        call.pending = None

    def _sent(self, call: MemberCall, error: SidecarError | None) -> None:
        call.pending = None
        reason = error.details.get("reason") if error else None
        if error is None and call.is_posted:
            call.is_taken = True
        elif error is None:
            again_at = anyio.current_time() + KNOCK_AGAIN_S
            self._context.timer_queue.set(
                (call, "knock"), again_at, lambda _: self._send(call, NoteKind.KNOCK)
            )
        elif call.is_taken and reason == "busy":
            return  # The member lives, and has only refused a probe.
        elif call.is_taken or (call.is_posted and isinstance(error, OutcomeUnknown)):
            is_ours = isinstance(error, Cancelled) or reason == Cancelled.kind
            self._lose(call, Cancelled("disconnected meanwhile") if is_ours else _absent("gone"))
        elif reason == "peer_forgot":
            self._send(call, NoteKind.KNOCK)
        elif isinstance(error, MessageTooLarge) and not call.is_repeat:
            call.is_posted, call.is_repeat = False, True
            self._send(call, NoteKind.KNOCK)
        else:
            if reason == "not_listening":
                call.desk.proven.pop(call.peer, None)
            self._end(call, _refusal(error))

    def _expire(self, call: MemberCall) -> None:
        connection = self._peers.connection(call.peer)
        # A member whose data keeps coming is there, although its welcome waits behind that data.
        link = self._peers.links.get(call.peer)
        is_heard = link and anyio.current_time() < link.heard_at + patience_s(FRESH_S, link.connection.rtt_s)
        is_busy = is_heard and not self._post.is_ignored(call.peer)
        if call.may_have_arrived:
            self._give_up(call, NoteKind.EXPIRE, RequestTimeout("the member has not answered in time"))
        elif connection and (call.is_posted or is_busy):
            self._end(call, NotDelivered("it could not be sent in time: try again later", reason="timeout"))
        elif self._post.is_ignored(call.peer):
            self._end(call, _absent("unsupported"))
        else:
            self._end(call, _absent("unreachable", ": no answer within `timeout_ms`"))

    def _give_up(self, call: MemberCall, kind: NoteKind, error: SidecarError) -> None:
        if call.may_have_arrived and not call.done.is_set():
            self._lose(call, error)
            self._post.send(call.desk, call.peer, kind, call.call_id)
        else:
            self._end(call, error)

    def _lose(self, call: MemberCall, error: SidecarError) -> None:
        """End a call that the member may have got."""
        if not call.name:
            reason = str(
                error.details.get("reason", "timeout" if isinstance(error, RequestTimeout) else error.kind)
            )
            text = f"the message may have arrived ({reason})"
            error = OutcomeUnknown(text, message_id=call.call_id.hex(), reason=reason)
        self._end(call, error)

    def _end(self, call: MemberCall, error: SidecarError | None) -> None:
        if self.open.pop(call.call_id, None) is None:
            return
        self.size_bytes -= len(call.payload)
        self._context.timer_queue.cancel(call)
        self._withdraw(call)
        self._peers.leases.release(call.peer, call)
        call.error = error
        call.done.set()


def _require_allowed(desk: Desk, peer: EndpointId) -> None:
    if (access := desk.topic.access).is_restricted:
        access.require_allowed("private", access.person_of(peer))


def _absent(reason: str, more: str = "") -> MemberAbsent:
    return MemberAbsent(_ABSENT[reason] + more, reason=reason)


def _refusal(error: SidecarError) -> SidecarError:
    """Say in terms of members why a note has not arrived."""
    reason = error.details.get("reason")
    if isinstance(error, NotDelivered) and reason == "busy":
        return NotDelivered("the member is busy: try again later", reason="busy")
    if isinstance(error, NotDelivered) and reason == "not_listening":
        return _absent("not_in_topic")
    if isinstance(error, UnsupportedByPeer):
        return _absent("unsupported")
    if isinstance(error, Cancelled | PeerBlocked):
        return error
    return _absent("unreachable", f" ({reason if isinstance(error, OutcomeUnknown) else error.kind})")
