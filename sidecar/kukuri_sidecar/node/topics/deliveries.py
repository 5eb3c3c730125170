"""Passes what the neighbours send to each topic's delivery, according to the topic's mode."""

from __future__ import annotations

import anyio

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.topics.delivery_driver import DeliveryDriver, Surroundings
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.receipts import Receipts
from kukuri_sidecar.node.topics.topic import JoinedTopic
from kukuri_sidecar.proto.delivery.intake import Undecided
from kukuri_sidecar.proto.delivery.log import Logged
from kukuri_sidecar.wire.delivery import Confirm, DeliveryMessage, Flaw, Verdicts
from kukuri_sidecar.wire.envelope import Envelope, parse_envelope
from kukuri_sidecar.wire.gossip_messages import Gossip
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId


class Deliveries:
    """The deliveries of all joined topics. Use it on the event loop only."""

    def __init__(self, around: Surroundings, receipts: Receipts) -> None:
        self.around = around
        self._receipts = receipts
        self._drivers: dict[TopicId, DeliveryDriver] = {}
        self._sweep_at = around.log.due

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return a dict from the name of each resource limit to (current usage, limit)."""
        return {**self.around.log.fill(), **self.around.verdicts.fill()}

    # --- topics and their neighbours -----------------------------------------------------------------------

    def open(self, topic: JoinedTopic) -> None:
        """Start delivering a topic, or apply its changed rate per author."""
        if topic.topic_id not in self._drivers:
            self._drivers[topic.topic_id] = DeliveryDriver(topic, self.around)
        self._drivers[topic.topic_id].core.limit_authors(topic.author_per_s)

    def close(self, topic_id: TopicId) -> None:
        """Stop delivering a topic. Call it while the topic still has its neighbours."""
        self._drivers.pop(topic_id).close(anyio.current_time())

    def neighbor_up(self, topic_id: TopicId, peer: EndpointId) -> None:
        """Start the exchange with a neighbour, or start it again on a new connection."""
        self._drivers[topic_id].core.neighbor_up(peer, anyio.current_time())

    def neighbor_down(self, topic_id: TopicId, peer: EndpointId) -> None:
        """Forget a neighbour."""
        self._drivers[topic_id].core.neighbor_down(peer)

    # --- our own messages ----------------------------------------------------------------------------------

    def published(
        self, topic_id: TopicId, envelope: Envelope, content: bytes, now: float, *, neighbors_only: bool
    ) -> None:
        """Note a signed message that we send."""
        driver = self._drivers[topic_id]
        driver.core.published(envelope, content, now, neighbors_only=neighbors_only)
        self._arm(driver, now)

    def is_held_back(self, topic_id: TopicId, now: float) -> bool:
        """Return whether we must wait for a neighbour before we publish again."""
        return self._drivers[topic_id].core.is_held_back(now)

    def is_settled(self) -> bool:
        """Return whether, in all topics, the neighbours that make progress have all our messages."""
        now = anyio.current_time()
        return all(driver.core.is_settled(now) for driver in self._drivers.values())

    # --- what neighbours send ------------------------------------------------------------------------------

    def accept(self, topic_id: TopicId, sender: EndpointId, gossip: Gossip, now: float) -> bool:
        """Judge a message that gossip brings, and deliver it in its turn; return whether to forward it."""
        driver = self._drivers.get(topic_id)
        if driver is None:
            return False
        message = Logged(gossip.content, now, sender, gossip.round, gossip.round is None, id=gossip.id)
        verdict = self._take(driver, message, now)
        if isinstance(verdict, Undecided):
            return False
        is_taken = self.around.verdicts.note(topic_id, gossip.id, verdict)
        # Gossip may bring an honest copy of what the history has just fetched.
        if verdict and not (is_taken and gossip.round is not None):
            driver.reject(sender, verdict)
        return verdict is None

    def too_large(self, topic_id: TopicId, peer: EndpointId, size: int, message_id: MessageId | None) -> None:
        """Count and report a message that exceeds the topic's ``max_message_bytes``."""
        if driver := self._drivers.get(topic_id):
            driver.reject(peer, Flaw.TOO_LARGE, size)
            if message_id:
                self.around.verdicts.note(topic_id, message_id, Flaw.TOO_LARGE)

    def told(self, peer: EndpointId, topic_id: TopicId, message: DeliveryMessage) -> None:
        """Handle a neighbour's message about delivery. Raises DecodeError if it holds a forgery."""
        driver, now = self._drivers.get(topic_id), anyio.current_time()
        if driver is None or peer not in driver.topic.join.neighbors:
            return
        match message:
            case Confirm(ids):
                driver.send(peer, self.around.verdicts.answer(topic_id, ids))
            case Verdicts(verdicts):
                for name, flaw in verdicts:
                    self._receipts.judged(peer, topic_id, name, flaw)
            case _:
                try:
                    driver.core.receive(peer, message, now)
                finally:
                    self._arm(driver, now)

    def deliver_late(self, topic_id: TopicId, sender: EndpointId, envelope: Envelope, content: bytes) -> None:
        """Deliver a verified message that our history has just fetched from a neighbour's."""
        driver, now, name = self._drivers[topic_id], anyio.current_time(), message_id(content)
        if envelope.author == self.around.context.secret.endpoint_id:
            driver.restored(envelope, name)
            return
        self.around.verdicts.note(topic_id, name, None)
        driver.core.intake.take_stored(envelope, Logged(content, now, sender, None), now)
        self._arm(driver, now)

    def _take(self, driver: DeliveryDriver, message: Logged, now: float) -> Flaw | Undecided | None:
        topic = driver.topic
        try:
            # Outside mode raw, what only claims to be an envelope is refused, as it may be a forgery.
            envelope = None if topic.mode is Mode.RAW else parse_envelope(message.content)
        except DecodeError:
            return Flaw.MALFORMED
        if envelope:
            verdict = driver.core.intake.take(envelope, message, now)
            self._arm(driver, now)
            return verdict
        if topic.mode is Mode.SIGNED and not topic.allow_unsigned:
            return Flaw.UNSIGNED
        driver.deliver(None, message)
        return None

    def _arm(self, driver: DeliveryDriver, now: float) -> None:
        driver.arm(now)
        if self.around.log.due < self._sweep_at:
            self._book_sweep()

    def _book_sweep(self) -> None:
        def sweep(now: float) -> None:
            self.around.log.on_deadline(now)
            self._book_sweep()

        self._sweep_at = self.around.log.due
        self.around.context.timer_queue.set("sweep log", self._sweep_at, sweep)
