"""Keeps a private topic's frames from and to each connection until its peer has proved its membership.

A wrong proof gets no reaction, so an outsider cannot tell whether we are in the topic.
"""

from __future__ import annotations

from collections.abc import Sequence
from weakref import WeakSet

from kukuri_sidecar.common_types import Role
from kukuri_sidecar.node.peers.link import Frame, Link
from kukuri_sidecar.node.peers.links import Links
from kukuri_sidecar.node.topics.waiting_frames import WaitingFrames
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.private_topic import PROOF_PREFIX, ROLE_PREFIX, TopicKeys, is_answer

MAX_ROLES = 256  # A topic remembers the roles of this many peers; the oldest proof goes first.


class Gate:
    """Exchanges the proofs of one private topic, and notes in ``roles`` who has proved what."""

    def __init__(
        self, keys: TopicKeys, roles: dict[EndpointId, Role], own_id: EndpointId, links: Links
    ) -> None:
        self.proven: WeakSet[Link] = WeakSet()
        self.waiting = WaitingFrames()
        self._keys = keys
        self._roles = roles
        self._unheard: WeakSet[Link] = WeakSet()  # One role is checked per proof, as that takes time.
        self._own_id = own_id
        self._links = links

    def prove(self, link: Link, *, is_answer: bool = False) -> None:
        """Send our proof. Unless it answers the peer's, it asks for one."""
        link.write(
            self._keys.topic_id, self._keys.proof(link.connection.binding, self._own_id, is_answer=is_answer)
        )
        if not link.connection.is_closed and link is not self._links.get(link.peer):
            link.finish()  # An open stream would keep a spare connection from closing.

    def hold(self, link: Link, frame: Frame) -> None:
        """Keep a frame until the peer's proof arrives, unless it is a Disconnect or the queue is full."""
        if frame.is_last:
            return
        if link.peer not in self.waiting:
            self.prove(link)
        self.waiting.add(link.peer, frame)

    def admit(self, link: Link, bodies: Sequence[bytes]) -> list[bytes]:
        """Check the proofs among received frames, and return the other frames that follow a valid one."""
        admitted = []
        for body in bodies:
            if body.startswith(PROOF_PREFIX):
                if self._keys.is_proof(body, link.connection.binding, link.peer):
                    self._welcome(link, body)
            elif link not in self.proven:
                continue
            elif not body.startswith(ROLE_PREFIX):
                admitted.append(body)
            elif link in self._unheard:
                self._unheard.discard(link)
                self._note(link.peer, "member" if self._keys.is_members_role(body, link.peer) else "keeper")
        return admitted

    def _welcome(self, link: Link, proof: bytes) -> None:
        self.proven.add(link)
        self._unheard.add(link)
        self._note(link.peer, self._roles.get(link.peer, "unknown"))
        if not is_answer(proof):
            self.prove(link, is_answer=True)
        if link is self._links.get(link.peer):
            link.write(self._keys.topic_id, self._keys.role(self._own_id))

    def _note(self, peer: EndpointId, role: Role) -> None:
        self._roles.pop(peer, None)
        self._roles[peer] = role
        if len(self._roles) > MAX_ROLES:
            del self._roles[next(iter(self._roles))]
