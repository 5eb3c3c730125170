"""The requests and messages of members, from their arrival until the answer has reached the member."""

from __future__ import annotations

import anyio
from msgspec import Struct

from kukuri_sidecar.common_types import MAX_TIMEOUT_MS, hex_or_none
from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.events import (
    Event,
    RequestEnd,
    TopicDirectEvent,
    TopicRequestEndedEvent,
    TopicRequestEvent,
)
from kukuri_sidecar.node.direct.pending import PendingMessage
from kukuri_sidecar.rooms.requests.calls import too_large
from kukuri_sidecar.rooms.requests.desk import Desk
from kukuri_sidecar.rooms.requests.limits import (
    MAX_SERVED,
    MAX_SERVED_BYTES,
    MAX_SERVED_BYTES_PER_PEER,
    MAX_SERVED_PER_PEER,
)
from kukuri_sidecar.rooms.requests.post import CallOwner, Post
from kukuri_sidecar.wire.direct import DirectStatus
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.requests import MAX_FAILURE_CHARS, MemberNote, NoteKind

# Members see us before the application has set its handlers, so this long after a join calls wait for one.
EARLY_S = 2.0


class _Errand(Struct, eq=False):
    """One call of a member."""

    request_id: str  # Random, so that an answer meant for an earlier process matches nothing.
    desk: Desk
    peer: EndpointId
    note: MemberNote  # Without its payload once the application has that.
    deadline: float
    size_bytes: int = 0  # Of the request, and then of the answer.
    owners: int = 0  # How many have been told of the call and not declined it.
    reply: PendingMessage | None = None


class _Guest(Struct):
    """The open calls of one member, by their ids."""

    errands: dict[bytes, _Errand]
    size_bytes: int = 0


class Served:
    """Hands the calls of members to the application, and sends its answers."""

    def __init__(self, service: CallOwner, post: Post) -> None:
        self.open: dict[str, _Errand] = {}
        self.size_bytes = 0
        self._service = service
        self._context = service.context
        self._post = post
        self._guests: dict[EndpointId, _Guest] = {}
        self._early: dict[_Errand, None] = {}  # Those that wait for a handler.

    def take(self, desk: Desk, peer: EndpointId, note: MemberNote) -> DirectStatus:
        """Handle a note of a member that calls us."""
        guest = self._guests.get(peer)
        errand = guest.errands.get(note.call_id) if guest else None
        if note.kind in (NoteKind.CANCEL, NoteKind.EXPIRE):
            if errand:
                self._abandon(errand, "cancelled" if note.kind is NoteKind.CANCEL else "timeout")
        elif not self._post.has_room(peer):
            return DirectStatus.BUSY
        elif note.kind is NoteKind.KNOCK:
            self._post.send(desk, peer, NoteKind.WELCOME, note.call_id)
        elif errand is None and note.kind is NoteKind.PROBE:
            self._post.send(desk, peer, NoteKind.GONE, note.call_id)
        elif errand is None:
            return self._begin(desk, peer, note)
        return DirectStatus.DELIVERED

    def offer_early(self) -> None:
        """Give new handlers the calls that have waited for them."""
        for errand in [one for one in self._early if one.desk.owners_of(one.note.name)]:
            self._offer(errand)

    def respond(self, request_id: str, payload: bytes, error: str | None, *, is_declined: bool) -> bool:
        """Send the application's answer, or return False if nobody waits for one.

        Raises MessageTooLarge or LimitReached, after which the call still waits.
        """
        errand = self.open.get(request_id)
        if errand is None or not errand.owners:
            return False
        if self._service.peers.reputation.refuses(errand.peer):
            self._end(errand)
            return False
        if is_declined:
            errand.owners -= 1
            if not errand.owners:
                self._reply(errand, NoteKind.DECLINE)
        elif error is not None:
            self._reply(errand, NoteKind.FAILURE, error[:MAX_FAILURE_CHARS].encode())
        else:
            limit = min(errand.desk.topic.max_payload_bytes, errand.note.max_payload_bytes)
            if len(payload) > limit:
                raise too_large(len(payload), limit)
            if not self._fits(errand.peer, len(payload) - errand.size_bytes):
                text = "too many answers are on their way to members: respond again later"
                raise LimitReached(text, limit="served_call_bytes", max=MAX_SERVED_BYTES, retry_at_ms=None)
            self._resize(errand, len(payload))
            self._reply(errand, NoteKind.ANSWER, payload)
        return True

    def end_all(self, desk: Desk) -> None:
        """Tell both sides of the unanswered calls in a topic that we leave."""
        for errand in [one for one in self.open.values() if one.desk is desk and one.reply is None]:
            self._abandon(errand, "left")
            self._post.send(desk, errand.peer, NoteKind.GONE, errand.note.call_id)

    def _begin(self, desk: Desk, peer: EndpointId, note: MemberNote) -> DirectStatus:
        guest = self._guests.get(peer) or _Guest({})
        is_full = len(self.open) >= MAX_SERVED or len(guest.errands) >= MAX_SERVED_PER_PEER
        is_host_slow = not self._service.topics.host_has_room(desk.topic.topic_id)
        if is_full or is_host_slow or not self._fits(peer, len(note.payload)):
            return DirectStatus.BUSY
        now, timers = anyio.current_time(), self._context.timer_queue
        deadline = now + min(note.timeout_ms, MAX_TIMEOUT_MS) / 1000
        errand = _Errand(f"{self._context.rng.getrandbits(128):032x}", desk, peer, note, deadline)
        self._guests[peer] = guest
        self.open[errand.request_id] = guest.errands[note.call_id] = errand
        self._resize(errand, len(note.payload))
        timers.set(errand, deadline, lambda _: self._abandon(errand, "timeout"))
        if peer != self._service.peers.own_id:
            self._service.peers.leases.hold(peer, errand)
        if now < desk.opened_at + EARLY_S and not desk.owners_of(note.name):
            self._early[errand] = None
            # A caller with little time is still to learn that there is no handler.
            until = min(desk.opened_at + EARLY_S, (now + deadline) / 2)
            timers.set((errand, "early"), until, lambda _: self._offer(errand))
        else:
            self._offer(errand)
        return DirectStatus.DELIVERED

    def _offer(self, errand: _Errand) -> None:
        self._stop_waiting(errand)
        note, errand.note = errand.note, errand.note._replace(payload=b"")
        owners = errand.desk.owners_of(note.name)
        head = errand.desk.topic.topic_id.hex(), errand.request_id, owners, errand.peer.hex()
        person = hex_or_none(errand.desk.topic.access.person_of(errand.peer))
        event: Event
        if note.name:
            left_ms = max(0, round(1000 * (errand.deadline - anyio.current_time())))
            event = TopicRequestEvent(*head, note.name, note.payload, left_ms, person)
        else:
            event = TopicDirectEvent(*head, note.call_id.hex(), note.payload, person)
        if (
            owners
            and not self._service.peers.reputation.refuses(errand.peer)
            and self._service.context.host.ask(event)
        ):
            errand.owners = len(owners)
        else:
            self._reply(errand, NoteKind.DECLINE)

    def _reply(self, errand: _Errand, kind: NoteKind, payload: bytes = b"") -> None:
        errand.owners = 0
        errand.reply = self._post.send(
            errand.desk,
            errand.peer,
            kind,
            errand.note.call_id,
            payload=payload,
            timeout_s=max(0.0, errand.deadline - anyio.current_time()),
            then=lambda _: self._end(errand),
        )

    def _abandon(self, errand: _Errand, reason: RequestEnd) -> None:
        if errand.owners and errand.note.name:
            topic_id = errand.desk.topic.topic_id.hex()
            self._context.emit(TopicRequestEndedEvent(topic_id, errand.request_id, reason))
        self._end(errand)

    def _end(self, errand: _Errand) -> None:
        if self.open.pop(errand.request_id, None) is None:
            return
        self._resize(errand, 0)
        errands = self._guests[errand.peer].errands
        del errands[errand.note.call_id]
        if not errands:
            del self._guests[errand.peer]
        self._stop_waiting(errand)
        self._context.timer_queue.cancel(errand)
        if errand.reply:
            errand.reply.withdraw()
        self._service.peers.leases.release(errand.peer, errand)

    def _stop_waiting(self, errand: _Errand) -> None:
        if errand in self._early:
            del self._early[errand]
            self._context.timer_queue.cancel((errand, "early"))

    def _fits(self, peer: EndpointId, more_bytes: int) -> bool:
        of_peer = guest.size_bytes if (guest := self._guests.get(peer)) else 0
        return (
            self.size_bytes + more_bytes <= MAX_SERVED_BYTES
            and of_peer + more_bytes <= MAX_SERVED_BYTES_PER_PEER
        )

    def _resize(self, errand: _Errand, size_bytes: int) -> None:
        more_bytes, errand.size_bytes = size_bytes - errand.size_bytes, size_bytes
        self.size_bytes += more_bytes
        self._guests[errand.peer].size_bytes += more_bytes
