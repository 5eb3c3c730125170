"""The part of a topic that has signals. It checks what the host sends, and what it gets."""

from __future__ import annotations

from collections.abc import Callable

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.common_types import hex_or_none
from kukuri_sidecar.errors import MessageTooLarge, ModeMismatch
from kukuri_sidecar.events import TopicSignalEvent
from kukuri_sidecar.node.topics.admission import is_entitled
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.presence import Presence
from kukuri_sidecar.node.topics.topic import Part, Topic
from kukuri_sidecar.proto.signals import Inlet
from kukuri_sidecar.rooms.signals.limits import MAX_KEYS, MAX_SENDERS
from kukuri_sidecar.rooms.signals.sender import Sender
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.signals import MAX_PAYLOAD_BYTES, LiveValue


class TopicSignals(Part):
    """Calls ``changed`` when the topic opens or closes, and when ``listens`` changes."""

    def __init__(self, topic: Topic, sender: Sender, changed: Callable[[TopicSignals], None]) -> None:
        super().__init__(topic)
        self.listens = False
        self.sender = sender
        self._changed = changed
        self._inlets: BoundedMap[EndpointId, Inlet] = BoundedMap(MAX_SENDERS)
        self._presence = topic.part(Presence)
        self._presence.on_records.connect(sender.review_soon)
        self._presence.on_gone.connect(self._forget)

    def open(self) -> None:
        """Begin without listening."""
        self._changed(self)

    def close(self) -> None:
        """Stop listening, and let the listeners go."""
        self.listens = False
        self._presence.listen(False)
        self._inlets.clear()
        self.sender.close()
        self._changed(self)

    def access_changed(self) -> None:
        """Let go of those who are out."""
        self.sender.review_soon()

    def refused_changed(self) -> None:
        """Let go of those who are refused."""
        self.sender.review_soon()

    def listen(self, listens: bool) -> None:
        """Say in our presence record whether we want signals. A further yes gets the last values again."""
        if listens != self.listens:
            self.listens = listens
            self._inlets.clear()
            self._changed(self)
        for inlet in self._inlets.values():
            inlet.await_repeats()
        self._presence.listen(listens)

    def send(self, key: str, payload: bytes) -> tuple[int, int]:
        """Return what ``Sender.send`` does, if we may send this signal."""
        access = self.topic.access
        if self.topic.settings.mode is not Mode.SIGNED:
            raise ModeMismatch("signals need a topic of mode signed")
        if len(payload) > MAX_PAYLOAD_BYTES:
            text = f"a signal holds {MAX_PAYLOAD_BYTES} bytes, and this takes {len(payload)}: send a message"
            raise MessageTooLarge(text, limit=MAX_PAYLOAD_BYTES, size=len(payload))
        if access.is_outdated or not access.is_admitted:
            access.require_writer()
        access.require_allowed("post")
        return self.sender.send(key, payload)

    def takes_from(self, peer: EndpointId) -> bool:
        """Return whether a peer that has shown its tag may send signals."""
        return is_entitled(self.topic, peer) and self.topic.access.may_signal(peer)

    def receive(self, peer: EndpointId, value: LiveValue, age_ms: int) -> bool:
        """Pass a signal to the host, unless it is outdated; return whether it was passed."""
        inlet = self._inlets.renew(peer, self._inlets.get(peer) or Inlet(MAX_KEYS))
        if not inlet.is_new(value):
            return False
        topic = self.topic
        names = topic.topic_id.hex(), peer.hex(), hex_or_none(topic.access.person_of(peer))
        topic.context.emit(TopicSignalEvent(*names, value.key or None, value.seq, age_ms, value.payload))
        return True

    def _forget(self, member: EndpointId) -> None:
        """The host forgets the values of a member who goes, so it needs them again at the member's return."""
        self._inlets.pop(member, None)
