"""The part of a topic that passes what the neighbours send to the delivery core, according to its mode."""

from __future__ import annotations

from collections.abc import Iterable

import anyio

from kukuri_sidecar.common_types import NeighborDownReason
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.topics.delivery_driver import DeliveryDriver, Surroundings
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import TopicSettings
from kukuri_sidecar.node.topics.streams import Told
from kukuri_sidecar.node.topics.topic import Part, Topic
from kukuri_sidecar.proto.delivery.intake import Standing, Undecided
from kukuri_sidecar.proto.delivery.log import Logged
from kukuri_sidecar.wire.capabilities import Capability
from kukuri_sidecar.wire.delivery import Confirm, Flaw, Verdicts
from kukuri_sidecar.wire.envelope import Envelope, parse_envelope
from kukuri_sidecar.wire.gossip_messages import Gossip
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.ids import EndpointId, MessageId
from kukuri_sidecar.wire.shown_settings import ShownSettings


class Delivery(Part):
    """Judges, orders and repairs one topic's messages. ``driver`` exists from the first ``open``."""

    driver: DeliveryDriver

    def __init__(self, topic: Topic, around: Surroundings) -> None:
        super().__init__(topic)
        self._around = around
        self.receipts = around.receipts
        self.is_behind = around.swarm.streams.is_behind

    def open(self) -> None:
        """Start a new membership."""
        self.driver = DeliveryDriver(self.topic, self._around)

    def apply(self, before: TopicSettings | None) -> None:
        """Apply the rate per author."""
        if self.topic.is_open:
            self.driver.core.limit_authors(self.topic.settings.author_per_s)

    def close(self) -> None:
        """Tell the neighbours our last numbers."""
        self.driver.close(anyio.current_time())

    def neighbor_up(self, peer: EndpointId) -> None:
        """Start the exchange with a neighbour."""
        self.driver.core.neighbor_up(peer, anyio.current_time())

    def reconnected(self, peer: EndpointId) -> None:
        """Start the exchange again."""
        self.neighbor_up(peer)

    def neighbor_down(self, peer: EndpointId, reason: NeighborDownReason) -> None:
        """Forget a neighbour."""
        self.driver.core.neighbor_down(peer)

    def published(self, envelope: Envelope, content: bytes, now: float, *, neighbors_only: bool) -> None:
        """Note a signed message that we send."""
        self.driver.core.published(envelope, content, now, neighbors_only=neighbors_only)
        self.driver.arm(now)

    def accept(self, sender: EndpointId, gossip: Gossip, now: float) -> bool:
        """Judge a message that gossip brings, and deliver it in its turn; return whether to forward it."""
        message = Logged(gossip.content, now, sender, gossip.round, gossip.round is None, id=gossip.id)
        verdict = self._take(message, now)
        if isinstance(verdict, Undecided):
            return False
        is_taken = self._around.verdicts.note(self.topic.topic_id, gossip.id, verdict)
        # Gossip may bring an honest copy of what the history has just fetched, or we had before a pause.
        if verdict and not (gossip.round is not None and (is_taken or self._is_echo(gossip, verdict))):
            self.driver.reject(sender, verdict)
        return verdict is None

    def too_large(self, peer: EndpointId, size: int, message_id: MessageId | None) -> None:
        """Count and report a message that exceeds the topic's ``max_message_bytes``."""
        self.driver.reject(peer, Flaw.TOO_LARGE, size)
        if message_id:
            self._around.verdicts.note(self.topic.topic_id, message_id, Flaw.TOO_LARGE)

    def told(self, peer: EndpointId, message: Told) -> None:
        """Handle a neighbour's message about delivery."""
        driver, topic_id, now = self.driver, self.topic.topic_id, anyio.current_time()
        if peer not in self.topic.join.neighbors or isinstance(message, Capability | ShownSettings):
            return
        match message:
            case Confirm(ids):
                driver.send(peer, self._around.verdicts.answer(topic_id, ids))
            case Verdicts(verdicts):
                for name, flaw in verdicts if self.receipts else ():
                    self._around.receipts.judged(peer, topic_id, name, flaw)
                if self.topic.recorder:
                    self.topic.recorder.marks.judged(peer, verdicts)
            case _:
                try:
                    driver.core.receive(peer, message, now)
                finally:
                    driver.arm(now)

    def has_room(self) -> bool:
        """Return whether the application keeps up with the topic's messages."""
        return self.topic.context.host.takes_messages(self.topic.topic_id.hex())

    def standing(self, envelope: Envelope) -> Standing:
        """Return what ``deliver_late`` will make of a message."""
        return self.driver.core.intake.standing(envelope, anyio.current_time())

    def deliver_late(
        self, sender: EndpointId, envelope: Envelope, content: bytes, *, is_stored: bool
    ) -> None:
        """Deliver a verified message that our history has just fetched from a neighbour's."""
        driver, now, name = self.driver, anyio.current_time(), message_id(content)
        if envelope.author == self._around.context.secret.endpoint_id:
            driver.restored(envelope, name)
            return
        self._around.verdicts.note(self.topic.topic_id, name, None)
        message = Logged(content, now, sender, None, id=name if is_stored else b"", is_stored=is_stored)
        driver.core.intake.take_stored(envelope, message, now)
        driver.arm(now)

    def are_past(self, envelopes: Iterable[Envelope], now: float) -> bool:
        """Return whether these fetched messages need no ordering, so that ``deliver_past`` can take them."""
        return self.driver.core.intake.are_past(envelopes, now)

    def deliver_past(self, sender: EndpointId, page: list[tuple[Envelope, bytes]], now: float) -> bool:
        """Deliver stored messages that ``are_past``, as late ones; return whether anybody gets events."""
        driver, topic_id = self.driver, self.topic.topic_id
        driver.core.intake.note_past(envelope for envelope, _ in page)
        is_skipped = driver.skip_stored(len(page))
        for envelope, content in page:
            name = message_id(content)
            self._around.verdicts.note(topic_id, name, None)
            if not is_skipped:
                message = Logged(content, now, sender, None, is_late=True, id=name, is_stored=True)
                driver.deliver(envelope, message)
        return not is_skipped

    def _is_echo(self, gossip: Gossip, flaw: Flaw) -> bool:
        """Return whether this is a copy of our own message, on which we have noted no verdict."""
        envelope = parse_envelope(gossip.content) if flaw is Flaw.REPLAYED else None
        return envelope is not None and envelope.author == self._around.context.secret.endpoint_id

    def _take(self, message: Logged, now: float) -> Flaw | Undecided | None:
        driver, settings = self.driver, self.topic.settings
        try:
            # Outside mode raw, what only claims to be an envelope is refused, as it may be a forgery.
            envelope = None if settings.mode is Mode.RAW else parse_envelope(message.content)
        except DecodeError:
            return Flaw.MALFORMED
        if envelope:
            verdict = driver.core.intake.take(envelope, message, now)
            driver.arm(now)
            return verdict
        if settings.mode is Mode.SIGNED and not settings.allow_unsigned:
            return Flaw.UNSIGNED
        driver.deliver(None, message)
        return None
