"""Who may be asked for a blob. In a private topic that is only who has proved to be a member."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

import anyio

from kukuri_sidecar.errors import UnknownBlob, UnknownTopic
from kukuri_sidecar.node.config.chosen import limit_s
from kukuri_sidecar.node.topics.joining import Joining
from kukuri_sidecar.node.topics.presence import Presence
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.proto.patience import EXCHANGE_ROUND_TRIPS, patience_s
from kukuri_sidecar.rooms.blobs.channels import Channels
from kukuri_sidecar.rooms.blobs.wanted import Wanted
from kukuri_sidecar.wire.ids import EndpointId

MAX_PROVIDERS = 64
PROOF_S = 5.0  # A connected peer has this long to prove that it is a member.
PROOF_POLL_S = 0.02


class Providers:
    """The peers that a call names, and the members of its topic."""

    def __init__(self, channels: Channels, topics: Topics, wanted: Wanted) -> None:
        self.topic = topics.require(wanted.topic_id) if wanted.topic_id else None
        self._channels = channels
        self._peers = peers = channels.peers
        self._topics = topics
        self._passed = 0
        self._author = wanted.ticket_peer and wanted.ticket_peer.endpoint_id
        # Members call when they come back, so only the first round of the host's call dials absent ones.
        self._skips_absent = wanted.is_cache
        self._chosen = {hint.endpoint_id for hint in wanted.peers}
        self._asks_only_chosen = wanted.asks == "only peers"
        self._lock = wanted.lock
        self._has_fallback = wanted.fallback is not None
        for hint in wanted.peers:
            peers.learn(hint, "ticket")
        self._named = [hint.endpoint_id for hint in wanted.peers]
        # A topic waits for its members itself, so a call waits only for those whom the host has named.
        hints = [*wanted.peers, *([wanted.ticket_peer] if wanted.ticket_peer and not self.topic else [])]
        self.awaited = [hint.endpoint_id for hint in hints if wanted.wait and not wanted.is_cache]
        if wanted.ticket_peer:
            # In a topic any member may have written the ticket, so its addresses are hearsay.
            peers.learn(wanted.ticket_peer, "gossip" if wanted.topic_id else "ticket", found_by="ticket")
            if self.topic and not self.topic.access.has_persons:  # That member can see our address anyway.
                peers.exposure.welcome(wanted.ticket_peer.endpoint_id, self.topic.topic_id)
            place = 0 if wanted.asks == "author first" else len(self._named)
            self._named.insert(place, wanted.ticket_peer.endpoint_id)
            if not (wanted.is_cache or self._asks_only_chosen):
                peers.absences.end(wanted.ticket_peer.endpoint_id)

    def next_round(self) -> Sequence[EndpointId]:
        """Return whom to ask, the likeliest first. In a large topic each round has other distant members."""
        near, far = self._named, []
        if topic := self.topic:
            near = [*near, *topic.join.neighbors]
            far = [*topic.part(Presence).present(), *self._topics.known_members(topic.topic_id)]
        if self._skips_absent:
            near, far = [*filter(self._may_dial, near)], [*filter(self._may_dial, far)]
        self._skips_absent = self.topic is not None
        first = dict.fromkeys(filter(self.is_possible, near))
        rest = [peer for peer in dict.fromkeys(far) if peer not in first and self.is_possible(peer)]
        room = max(0, MAX_PROVIDERS - len(first))
        start = self._passed % len(rest) if len(rest) > room else 0
        self._passed += room
        return [*first, *rest[start:], *rest[:start]][:MAX_PROVIDERS]

    def is_possible(self, peer: EndpointId) -> bool:
        """Return whether a peer may be asked, at least after ``vet``."""
        if self._asks_only_chosen and peer not in self._chosen:
            return False
        is_keeper = self.topic and self.topic.role_of(peer) == "keeper"
        return peer != self._peers.own_id and not (is_keeper or self._has_fallback) and self._is_party(peer)

    def is_online(self, peer: EndpointId) -> bool:
        """Return whether a peer is connected, or in the topic's list of members who are online."""
        is_present = self.topic is not None and peer in self.topic.part(Presence).present()
        return is_present or self._peers.connection(peer) is not None

    async def vet(self, peer: EndpointId) -> None:
        """Return once the peer may learn the hash. Raises UnknownBlob and the errors of a dial."""
        if (topic := self.topic) and not topic.is_member(peer):
            await self._channels.share(peer, topic.topic_id, partial(self._await_proof, topic, peer))
            if not topic.is_member(peer):
                raise UnknownBlob("the provider may have left the topic: ask when a member is online")

    def require_topic(self) -> None:
        """Raise UnknownTopic if the topic has been left."""
        if self.topic and self._topics.find(self.topic.topic_id) is not self.topic:
            raise UnknownTopic("the topic was left meanwhile")

    def _is_party(self, peer: EndpointId) -> bool:
        """Asking any other member for a private file would show who has received it."""
        if not (self._lock and self.topic):
            return True
        access = self.topic.access
        author = self._author and access.person_of(self._author)
        people = {self._lock.person, access.person_of(self._peers.own_id), author}
        return not people.isdisjoint(access.persons_of(peer))

    def _may_dial(self, peer: EndpointId) -> bool:
        return peer in self._chosen or not self._peers.absences.is_paused(peer)

    async def _await_proof(self, topic: Topic, peer: EndpointId) -> None:
        peers, is_asked = self._peers, False
        peers.leases.hold(peer, self)
        try:
            await peers.dial(peer, limit_s(topic.context.config, "connect.timeout_ms"))
            with anyio.move_on_after(patience_s(PROOF_S, peers.links.rtt_s(peer), EXCHANGE_ROUND_TRIPS)):
                while topic.is_open and self.is_possible(peer) and not topic.is_member(peer):
                    is_asked = is_asked or topic.part(Joining).ask_for_proof(peer)
                    await anyio.sleep(PROOF_POLL_S)
        finally:
            peers.leases.release(peer, self)
