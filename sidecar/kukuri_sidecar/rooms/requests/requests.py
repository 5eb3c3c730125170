"""The service for calls to one member. To save memory, it imports the implementation on first use."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from kukuri_sidecar.errors import ModeMismatch, UnknownTopic
from kukuri_sidecar.net.quic import ConnectionLost
from kukuri_sidecar.node.direct.carrier import Carrier
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import Fill, NodeContext
from kukuri_sidecar.node.topics.topic import Place
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.rooms.requests.desk import Desk, Handlers
from kukuri_sidecar.rooms.requests.limits import (
    MAX_CALL_BYTES,
    MAX_CALLS,
    MAX_OWNERS,
    MAX_SERVED,
    MAX_SERVED_BYTES,
)
from kukuri_sidecar.rooms.signals.service import Signals
from kukuri_sidecar.wire.ids import EndpointId, TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.requests.exchange import Exchange
    from kukuri_sidecar.wire.direct import DirectMessage, DirectStatus

REQUEST_STREAM = TopicId(b"kukuri-sidecar/requests/1".ljust(32, b"\0"))


class Requests(Carrier):
    """Gives each topic a ``Desk``. Until a peer has proved to be a member, its frames must be small."""

    def __init__(self, context: NodeContext, peers: PeerPool, topics: Topics, signals: Signals) -> None:
        super().__init__(context, peers, REQUEST_STREAM)
        self.topics, self._signals = topics, signals
        self.desks: dict[TopicId, Desk] = {}  # Of the topics in which we are a member.
        self._exchange: Exchange | None = None
        self._inherited: dict[TopicId, dict[str, Handlers]] = {}
        topics.parts[Place.REQUESTS] = partial(Desk, changed=self._desk_changed, end_served=self._end_served)

    @property
    def exchange(self) -> Exchange:
        """The calls in both directions."""
        if self._exchange is None:
            from kukuri_sidecar.rooms.requests.exchange import Exchange

            self._exchange = Exchange(self)
        return self._exchange

    @property
    def max_payload_bytes(self) -> int:
        """More than any note. Receipts carry it to strangers too, so it does not depend on our topics."""
        return 1 << 20

    def desk(self, topic_id: TopicId) -> Desk:
        """Return a topic's desk. Raises UnknownTopic, or ModeMismatch for a keeper."""
        if desk := self.desks.get(topic_id):
            return desk
        if self.topics.require(topic_id).is_open:
            raise ModeMismatch("a keeper is not a member: join with a member's invitation")
        raise UnknownTopic("this topic is paused")

    def handle(self, topic_id: TopicId, owner: str, handlers: Handlers) -> None:
        """Replace the handlers of an owner. Raises the errors of ``desk``, and of ``Desk.set``."""
        desk = self.desk(topic_id)
        desk.set(owner, handlers)
        if handlers.signals == desk.wants_signals:  # Else only others listen, and they have the last values.
            self._signals.listen(desk.topic, handlers.signals)
        if self._exchange:
            self._exchange.served.offer_early()

    def handlers(self) -> dict[TopicId, dict[str, Handlers]]:
        """Return the handlers of all topics, for ``adopt``."""
        return {topic_id: desk.owners for topic_id, desk in self.desks.items()}

    def adopt(self, handlers: dict[TopicId, dict[str, Handlers]]) -> None:
        """Take over the handlers of the node that had our former identity."""
        self._inherited = handlers

    def deliver(self, peer: EndpointId, message: DirectMessage, done: Callable[[bool], None]) -> DirectStatus:
        """Take a note."""
        return self.exchange.receive(peer, message.payload)

    def linked(self, link: Link) -> None:
        """Let a known member repeat what the last connection has lost."""
        if self._exchange:
            self._exchange.post.raise_limit(link)
        super().linked(link)

    def unlinked(self, link: Link, reason: ConnectionLost, *, was_written: bool) -> None:
        """Ask for a new proof, and find out whether the member still knows our calls."""
        super().unlinked(link, reason, was_written=was_written)
        if self._exchange and was_written:
            self._exchange.post.forget(link.peer)
            self._exchange.calls.link_lost(link.peer, reason)

    def fill(self) -> Fill:
        """Report the open calls in both directions."""
        calls, served = (self._exchange.calls, self._exchange.served) if self._exchange else (None, None)
        return {
            "member_calls": (len(calls.open) if calls else 0, MAX_CALLS),
            "member_call_bytes": (calls.size_bytes if calls else 0, MAX_CALL_BYTES),
            "served_calls": (len(served.open) if served else 0, MAX_SERVED),
            "served_call_bytes": (served.size_bytes if served else 0, MAX_SERVED_BYTES),
            "handler_owners": (max((len(one.owners) for one in self.desks.values()), default=0), MAX_OWNERS),
        }

    def observable(self) -> Sequence[str]:
        """Say what calls reveal, if there have been any."""
        line = (
            "a request or message to one member is read only by that member, who sees our addresses; "
            "members learn which requests the application handles, and the text of a handler's error"
        )
        return [line] if self._exchange else []

    def _end_served(self, desk: Desk) -> None:
        if self._exchange:
            self._exchange.served.end_all(desk)

    def _desk_changed(self, desk: Desk) -> None:
        if desk.is_member:
            self.desks[desk.topic.topic_id] = desk
            desk.owners = self._inherited.pop(desk.topic.topic_id, {})
            self._signals.listen(desk.topic, desk.wants_signals)
        else:
            self.desks.pop(desk.topic.topic_id, None)
        if self._exchange:
            self._exchange.desk_changed(desk)
