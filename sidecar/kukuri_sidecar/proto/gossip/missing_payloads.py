"""Tracks the payloads that peers announced (IHave) and that we may have to request (Graft)."""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from math import inf

from kukuri_sidecar.proto.gossip.config import BroadcastConfig
from kukuri_sidecar.proto.gossip.limits import Total
from kukuri_sidecar.wire.ids import EndpointId, MessageId

WAITING = -inf  # The ``due`` of a payload whose announcers all have too many unanswered Grafts.


class MissingPayload:
    """A payload that was announced and has not arrived."""

    __slots__ = ("asked", "due", "heard_at", "sources")

    def __init__(self, heard_at: float) -> None:
        self.heard_at = heard_at
        # Key: a peer that announced the payload. Value: the hop count in its IHave. The oldest comes first.
        self.sources: dict[EndpointId, int] = {}
        # The peer that has yet to answer our Graft for this payload, if any.
        self.asked: EndpointId | None = None
        # When to send the next Graft for this payload.
        self.due = inf


class MissingPayloads(dict[MessageId, MissingPayload]):
    """The missing payloads of one topic, oldest first, with their Graft timers.

    Their number is limited per peer, per topic and across all topics (``total``).
    """

    __slots__ = ("_config", "_in_flight", "_promised", "_retry_at", "_serial", "_timers", "_total")

    def __init__(self, config: BroadcastConfig, total: Total) -> None:
        self._config = config
        self._total = total
        # Key: a peer. Value: the ids of the missing payloads that it announced.
        self._promised: dict[EndpointId, dict[MessageId, None]] = {}
        self._in_flight: dict[EndpointId, int] = {}  # Number of our unanswered Grafts to each peer.
        # Heap of Graft timers, as (deadline, tie-breaker, message id). Stale timers are skipped when popped.
        self._timers: list[tuple[float, int, MessageId]] = []
        self._serial = 0
        self._retry_at = inf  # When to look again whether a waiting payload can be requested.

    def add(self, sender: EndpointId, message_id: MessageId, hops: int, now: float) -> MissingPayload | None:
        """Record an IHave from ``sender``. Return the payload's entry, or None if a limit is reached."""
        config = self._config
        missing = self.get(message_id)
        if missing is not None and sender in missing.sources:
            return missing
        if len(self._promised.get(sender, ())) >= config.max_missing_per_peer * config.share(hops):
            return None
        if missing is None:
            if len(self) >= config.max_missing_per_topic or self._total.full():
                return None
            missing = self[message_id] = MissingPayload(now)
            self._total.used += 1
        elif len(missing.sources) >= config.max_sources_per_id:
            return None
        missing.sources[sender] = hops
        self._promised.setdefault(sender, {})[message_id] = None
        return missing

    def drop(self, message_id: MessageId, missing: MissingPayload) -> None:
        """Stop waiting for a payload, so that it no longer counts against the limits on missing payloads."""
        del self[message_id]
        self._total.used -= 1
        peers = list(missing.sources)
        if missing.asked is not None:
            peers.append(missing.asked)
        self._settle(missing)
        for peer in peers:
            self._release(peer, message_id)

    def forget_peer(self, peer: EndpointId) -> None:
        """Forget the IHaves from ``peer``, and stop waiting for payloads that no other peer announced."""
        self._in_flight.pop(peer, None)
        for message_id in self._promised.pop(peer, ()):
            missing = self[message_id]
            missing.sources.pop(peer, None)
            if missing.asked == peer:
                missing.asked = None
            if not missing.sources and missing.asked is None:
                self.drop(message_id, missing)

    def close(self) -> None:
        """Forget this topic's missing payloads, and subtract them from the count that all topics share."""
        self._total.used -= len(self)
        self.clear()

    def schedule(self, message_id: MessageId, missing: MissingPayload, at: float) -> None:
        """Set the payload's Graft timer to the first timer tick after ``at``."""
        missing.due = self._tick_after(at)
        self._serial += 1
        heapq.heappush(self._timers, (missing.due, self._serial, message_id))

    def wait(self, missing: MissingPayload, until: float) -> None:
        """Let a payload wait for a free Graft. All share one timer, because thousands may wait."""
        missing.due, self._retry_at = WAITING, min(self._retry_at, self._tick_after(until))

    @property
    def graft_at(self) -> float:
        """The deadline of the earliest Graft timer; infinite if there is none."""
        return min(self._timers[0][0] if self._timers else inf, self._retry_at)

    def take_due(self, now: float) -> Iterator[tuple[MessageId, MissingPayload]]:
        """Remove the expired Graft timers, and yield the payloads that are still missing."""
        timers = self._timers
        if not self:
            timers.clear()
        while timers and now >= timers[0][0]:
            at, _, message_id = heapq.heappop(timers)
            missing = self.get(message_id)
            if missing is not None and missing.due == at:
                yield message_id, missing
        if now < self._retry_at:
            return
        self._retry_at = inf
        for promised in self._promised.values():
            for message_id in promised:
                if (missing := self[message_id]).due == WAITING:
                    yield message_id, missing
                    if missing.due == WAITING:  # This peer has no Graft free for the others either.
                        break

    def start_graft(self, missing: MissingPayload) -> tuple[EndpointId, int] | None:
        """Choose the peer to request a payload from, and count that Graft as in flight.

        Returns the peer and its announced hop count. Returns None if every peer that announced the payload
        has reached the limit on unanswered Grafts.
        """
        config = self._config
        for peer, hops in missing.sources.items():
            if (in_flight := self._in_flight.get(peer, 0)) < config.max_grafts_per_peer * config.share(hops):
                self._in_flight[peer] = in_flight + 1
                missing.asked = peer
                return peer, missing.sources.pop(peer)
        return None

    def cancel_graft(self, peer: EndpointId, message_id: MessageId, missing: MissingPayload) -> None:
        """Stop waiting for ``peer`` to answer our Graft. The payload remains missing."""
        # A peer that has announced the payload again is still a source, which ``forget_peer`` must find.
        if peer not in missing.sources:
            self._release(peer, message_id)
        self._settle(missing)

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return (current usage, maximum) for each resource limit, keyed by the limit's name."""
        config, promised, in_flight = self._config, self._promised.values(), self._in_flight.values()
        return {
            "gossip.missing_of_topic": (len(self), config.max_missing_per_topic),
            "gossip.missing_of_peer": (max(map(len, promised), default=0), config.max_missing_per_peer),
            "gossip.grafts_of_peer": (max(in_flight, default=0), config.max_grafts_per_peer),
        }

    def _tick_after(self, at: float) -> float:
        tick = self._config.graft_tick_s
        return (int(at / tick) + 1) * tick

    def _settle(self, missing: MissingPayload) -> None:
        """Remove an answered or abandoned Graft from the in-flight count."""
        peer, missing.asked = missing.asked, None
        if peer is not None and peer in self._in_flight:
            self._in_flight[peer] -= 1
            if self._in_flight[peer] <= 0:
                del self._in_flight[peer]

    def _release(self, peer: EndpointId, message_id: MessageId) -> None:
        """Forget that ``peer`` announced ``message_id``."""
        promised = self._promised.get(peer)
        if promised is not None:
            promised.pop(message_id, None)
            if not promised:
                del self._promised[peer]
