"""Sends notes with the tag that proves our membership, and finds the topic of a peer's tag."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

import anyio

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.errors import NotDelivered, PeerBlocked, SidecarError
from kukuri_sidecar.node.direct.messenger import Messenger
from kukuri_sidecar.node.direct.pending import PendingMessage
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.node.topics.admission import is_entitled
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.rooms.requests.desk import Desk
from kukuri_sidecar.rooms.requests.limits import MAX_KNOWN_MEMBERS, MAX_UNSENT_PER_PEER
from kukuri_sidecar.wire.direct import HEADER_BYTES, DirectStatus
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.requests import OVERHEAD_BYTES, MemberNote, NoteKind, encode_note, member_tag

NOTE_S = 20.0  # A note without a payload is given up after this long; it allows for a dial.

Then = Callable[[SidecarError | None], None]


class CallOwner(Protocol):
    """What calls need of the service ``requests.Requests``; the members are documented there."""

    context: NodeContext
    peers: PeerPool
    topics: Topics
    header: TopicId
    desks: dict[TopicId, Desk]

    @property
    def messenger(self) -> Messenger: ...  # noqa: D102


class Post:
    """Carries notes to peers, and those to ourselves straight to ``take``."""

    def __init__(
        self, service: CallOwner, take: Callable[[Desk, EndpointId, MemberNote], DirectStatus]
    ) -> None:
        self._service = service
        self._peers = service.peers
        self._take = take
        # For connected peers that have sent a note: the tag that each would have in each of our topics. So a
        # false tag costs one look-up.
        self._tags: dict[EndpointId, dict[bytes, Desk]] = {}
        self._frame_limits: BoundedMap[EndpointId, int] = BoundedMap(MAX_KNOWN_MEMBERS)

    def send(
        self,
        desk: Desk,
        peer: EndpointId,
        kind: NoteKind,
        call_id: bytes,
        *,
        name: str = "",
        payload: bytes = b"",
        timeout_s: float = NOTE_S,
        then: Then = lambda _error: None,
    ) -> PendingMessage | None:
        """Send a note and tell ``then`` whether it was taken. Returns None if that has happened already."""
        topic, own_id = desk.topic, self._peers.own_id
        tag = member_tag(topic.topic_id, topic.keys, own_id, peer)
        note = MemberNote(kind, tag, call_id, topic.max_payload_bytes, round(1000 * timeout_s), name, payload)
        if not is_entitled(topic, peer):
            then(NotDelivered("it is not in the group", reason="not_listening"))
            return None
        if peer == own_id:
            is_taken = self._take(desk, peer, note) is DirectStatus.DELIVERED
            then(None if is_taken else NotDelivered("too many calls are open", reason="busy"))
            return None
        try:
            # The call's own timer comes first, because it knows more.
            pending = self._service.messenger.send(peer, encode_note(note), timeout_s + 1)
        except PeerBlocked as error:
            then(error)
            return None
        if pending.done.is_set():
            then(pending.error)
            return None
        pending.then = then
        return pending

    def has_room(self, peer: EndpointId) -> bool:
        """Return whether the peer takes our notes fast enough for us to owe it another."""
        sender = self._service.messenger.senders.get(peer)
        return sender is None or sender.backlog < MAX_UNSENT_PER_PEER

    def is_ignored(self, peer: EndpointId) -> bool:
        """Return whether a connected peer seems not to know this protocol."""
        sender = self._service.messenger.senders.get(peer)
        return sender is not None and sender.is_ignored

    def admit(self, peer: EndpointId, note: MemberNote) -> Desk | None:
        """Return the desk of the topic in which the note proves its sender to be a member, if any."""
        if (tags := self._tags.get(peer)) is None:
            tags = {
                member_tag(topic_id, desk.topic.keys, peer, self._peers.own_id): desk
                for topic_id, desk in self._service.desks.items()
            }
        desk = tags.get(note.tag)
        if desk and not is_entitled(desk.topic, peer):
            return None
        if links := self._peers.links.of(peer):  # The last frames may be read after their link has closed.
            self._tags[peer] = tags
            if desk:
                desk.proven[peer] = anyio.current_time(), note.max_payload_bytes
                self._know(peer, HEADER_BYTES + OVERHEAD_BYTES + desk.topic.max_payload_bytes)
                for link in links:
                    self.raise_limit(link)
        return desk

    def raise_limit(self, link: Link) -> None:
        """Let a peer that has proved to be a member send frames as large as its topics allow."""
        if limit := self._frame_limits.get(link.peer):
            link.frame_limits[self._service.header] = limit

    def forget(self, peer: EndpointId) -> None:
        """Forget the proofs of a peer that may have restarted."""
        self._tags.pop(peer, None)
        for desk in self._service.desks.values():
            desk.proven.pop(peer, None)

    def topics_changed(self) -> None:
        """Work out the peers' tags anew."""
        self._tags.clear()

    def _know(self, peer: EndpointId, frame_bytes: int) -> None:
        self._frame_limits.add(peer, max(frame_bytes, self._frame_limits.pop(peer, 0)))
