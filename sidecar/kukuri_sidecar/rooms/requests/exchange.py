"""Checks each received note, and passes it to our own calls or to those that we serve."""

from __future__ import annotations

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.score import Fault
from kukuri_sidecar.rooms.requests.calls import Calls
from kukuri_sidecar.rooms.requests.desk import Desk
from kukuri_sidecar.rooms.requests.post import CallOwner, Post
from kukuri_sidecar.rooms.requests.served import Served
from kukuri_sidecar.wire.direct import DirectStatus
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.requests import MemberNote, NoteKind, decode_note


class Exchange:
    """The calls of a node in both directions. Use it only from the event loop; no method blocks."""

    def __init__(self, service: CallOwner) -> None:
        self._reputation = service.peers.reputation
        self.post = Post(service, self._take)
        self.calls = Calls(service.context, service.peers, self.post)
        self.served = Served(service, self.post)

    def receive(self, peer: EndpointId, body: bytes) -> DirectStatus:
        """Take a peer's note. Without a valid tag the status is the same, whichever topics we are in."""
        try:
            note = decode_note(body)
        except DecodeError:
            self._reputation.report(peer, Fault.MALFORMED)
            return DirectStatus.NOT_LISTENING
        if note is None or (desk := self.post.admit(peer, note)) is None:
            return DirectStatus.NOT_LISTENING
        if note.kind is not NoteKind.FAILURE and len(note.payload) > desk.topic.max_payload_bytes:
            return DirectStatus.TOO_LARGE
        return self._take(desk, peer, note)

    def desk_changed(self, desk: Desk) -> None:
        """Follow a topic that was joined or left."""
        self.post.topics_changed()
        if not desk.is_member:
            self.calls.end_all(desk)
            self.served.end_all(desk)

    def _take(self, desk: Desk, peer: EndpointId, note: MemberNote) -> DirectStatus:
        if note.kind is NoteKind.MESSAGE and peer in desk.topic.access.refused:
            return DirectStatus.NOT_LISTENING
        if note.kind < NoteKind.WELCOME:
            return self.served.take(desk, peer, note)
        self.calls.take(desk, peer, note)
        return DirectStatus.DELIVERED
