"""The part of a topic that shows the neighbours our settings, and warns if theirs keep data from passing."""

from __future__ import annotations

import logging
import re
from math import inf

import anyio

from kukuri_sidecar import __version__
from kukuri_sidecar.common_types import NeighborDownReason
from kukuri_sidecar.events import TopicMismatchEvent
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.mismatches import OLDEST_VERSION, Mismatch, dotted, mismatches, too_old
from kukuri_sidecar.node.topics.settings import TopicSettings
from kukuri_sidecar.node.topics.streams import Told, TopicStreams
from kukuri_sidecar.node.topics.topic import Part, Topic
from kukuri_sidecar.wire.capabilities import Capability
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.shown_settings import ShownSettings

# A host may reach its settings in several joins, and a neighbour that asks in a loop gets few answers.
GATHER_S = 0.5
VERSION = tuple(map(int, re.findall(r"\d+", __version__)[:3]))

_log = logging.getLogger(__name__)


class Comparison(Part):
    """Warns once of each kind of mismatch, however many neighbours have it and however often they return."""

    def __init__(self, topic: Topic, streams: TopicStreams) -> None:
        super().__init__(topic)
        self.theirs: dict[EndpointId, ShownSettings] = {}
        self._streams = streams
        self._sent: dict[EndpointId, ShownSettings] = {}
        self._lacks = {"history": False, "state": False}
        self._warned: set[tuple[str, bool]] = set()
        self._due_at = inf

    def of(self, peer: EndpointId) -> list[Mismatch]:
        """Return what keeps data from passing between us and a neighbour."""
        theirs, is_keeper = self.theirs.get(peer), self.topic.is_keeper(peer)
        found = list(mismatches(self._ours(), theirs, is_keeper=is_keeper)) if theirs else []
        is_too_old = theirs.version < OLDEST_VERSION if theirs else self._streams.is_versionless(peer)
        if is_too_old:
            found.insert(0, too_old(self.version_of(peer), is_keeper=is_keeper))
        return found

    def version_of(self, peer: EndpointId) -> str | None:
        """Return the version that a neighbour claims; None if it is no sidecar or has not told."""
        return dotted(theirs.version) if (theirs := self.theirs.get(peer)) else None

    def keeps(self, peer: EndpointId, setting: str) -> bool | None:
        """Return whether a neighbour has ``history`` or ``state``; None while it may still tell."""
        if theirs := self.theirs.get(peer):
            return bool(theirs.state_bytes if setting == "state" else theirs.history_bytes)
        return None if self._streams.announces else False

    def caught_up(self, setting: str, lacks: bool) -> None:
        """Note whether the limits of our ``history`` or ``state`` have left out what a neighbour holds."""
        if self._lacks[setting] != lacks:
            self._lacks[setting] = lacks
            self._book()

    def apply(self, before: TopicSettings | None) -> None:
        """Show changed settings."""
        self._book()

    def close(self) -> None:
        """Forget the neighbours."""
        self.topic.context.timer_queue.cancel(self)
        self.theirs, self._sent, self._due_at = {}, {}, inf

    def neighbor_up(self, peer: EndpointId) -> None:
        """Show a neighbour our settings soon."""
        self._book()

    def reconnected(self, peer: EndpointId) -> None:
        """Start again, as the neighbour may be a new process."""
        self.neighbor_down(peer, "local")
        self._book()

    def neighbor_down(self, peer: EndpointId, reason: NeighborDownReason) -> None:
        """Forget a neighbour."""
        for known in (self.theirs, self._sent):
            known.pop(peer, None)

    def told(self, peer: EndpointId, message: Told) -> None:
        """Take a neighbour's settings or capabilities."""
        if peer not in self.topic.join.neighbors:
            return
        if isinstance(message, ShownSettings):
            self.theirs[peer] = message
            if message.asks:
                self._sent.pop(peer, None)
            self._book()
        elif isinstance(message, Capability) and self._streams.is_versionless(peer):
            self._book()

    def _book(self) -> None:
        if self._due_at == inf and self.topic.is_open and self.topic.join.neighbors:
            self._due_at = anyio.current_time() + GATHER_S
            self.topic.context.timer_queue.set(self, self._due_at, self._compare)

    def _compare(self, now: float) -> None:
        topic, ours, self._due_at = self.topic, self._ours(), inf
        for peer in list(topic.join.neighbors):
            if self._sent.get(peer) != ours:
                self._sent[peer] = ours
                self._streams.show(peer, topic.topic_id, ours._replace(asks=peer not in self.theirs))
            for one in self.of(peer):
                if (one.code, one.is_ours) not in self._warned:
                    self._warned.add((one.code, one.is_ours))
                    _log.info("topic %s: %s", topic.topic_id.short(), one.message)
                    topic.context.emit(TopicMismatchEvent(topic.topic_id.hex(), peer.hex(), *one))

    def _ours(self) -> ShownSettings:
        settings, history = self.topic.settings, self.topic.settings.history
        return ShownSettings(
            is_visitor=self.topic.is_visitor,
            signs=settings.mode is Mode.SIGNED,
            is_raw=settings.mode is Mode.RAW,
            allows_unsigned=settings.allow_unsigned,
            is_forever=bool(history and history.forever_bytes),
            lacks_history=self._lacks["history"],
            lacks_state=self._lacks["state"],
            max_message_bytes=settings.max_message_bytes,
            author_per_s=settings.author_per_s,
            history_hours=history.hours if history else 0,
            history_messages=history.max_messages if history else 0,
            history_bytes=history.capacity_bytes if history else 0,
            state_bytes=settings.state_bytes or 0,
            version=VERSION,
        )
