"""Sends one topic's signals. It has a timer and leases only until a minute after the last one."""

from __future__ import annotations

from math import inf

import anyio

from kukuri_sidecar.errors import LimitReached, SidecarError
from kukuri_sidecar.figures import SignalFigures
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.topics.admission import is_entitled
from kukuri_sidecar.node.topics.presence import Presence
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.signals import KEEP_S, SETTLE_S, STALE_S, Outlet, UploadShare, choose_listeners
from kukuri_sidecar.rooms.signals.limits import MAX_KEYS, MAX_LISTENERS
from kukuri_sidecar.wire import signals as wire
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.requests import member_tag

REVIEW_S = 1.0  # While we send, we look this often for listeners that we have no connection to.
GATHER_S = 0.05  # Changes of presence within this time cause one review.


def tag_between(topic: Topic, sender: EndpointId, receiver: EndpointId) -> bytes:
    """Return what names a topic between two members."""
    return member_tag(topic.topic_id, topic.keys, sender, receiver)[: wire.TAG_BYTES]


class Sender:
    """Chooses the listeners, keeps them connected, and repeats the last values."""

    def __init__(self, topic: Topic, peers: PeerPool, upload: UploadShare, figures: SignalFigures) -> None:
        self.listeners = 0  # It also counts those that have no place.
        self._topic, self._peers, self._upload, self._figures = topic, peers, upload, figures
        self._outlet = self._new_outlet()
        # The listeners that have a place, the earliest first, each with the start of its signals.
        self._heads: dict[EndpointId, bytes] = {}
        self._wake_at = self._review_at = inf

    @property
    def is_crowded(self) -> bool:
        """Whether more members listen than have a place."""
        return self.listeners > MAX_LISTENERS

    @property
    def keys(self) -> int:
        """How many of our keys have a value."""
        return self._outlet.keys

    def failures(self) -> dict[EndpointId, SidecarError]:
        """Return the listeners that have a place, but whose last dial has failed."""
        return {peer: error for peer in self._heads if (error := self._peers.last_error(peer))}

    def send(self, key: str, payload: bytes) -> tuple[int, int]:
        """Return how many members listen, and to how many the signal is on its way. Raises LimitReached."""
        now = anyio.current_time()
        self._outlet.used_at = now
        if now >= self._review_at or self._wake_at == inf:
            self._review(now)
        if self._is_refusing:
            text = f"more than {MAX_LISTENERS} members listen: use topic.publish with keep: false"
            raise LimitReached(text, limit="signal_listeners", max=MAX_LISTENERS, retry_at_ms=None)
        value, may_leave = self._outlet.take(key, payload, now, has_line=self._has_line(now))
        reached = self._spread(value, now) if may_leave else 0
        self._figures.sent += 1
        self._figures.unreached += self.listeners - reached
        if key and self._heads:
            self._wake_by(now + SETTLE_S)
        return self.listeners, reached

    def review_soon(self) -> None:
        """Choose the listeners again before the next signal leaves."""
        if self._wake_at < inf:
            self._review_at = -inf
            self._wake_by(anyio.current_time() + GATHER_S)

    def linked(self, peer: EndpointId) -> None:
        """Repeat our values on a listener's new connection."""
        if peer in self._heads:
            self._outlet.reconnected(peer)
            self._wake_by(anyio.current_time())

    def close(self) -> None:
        """Let the listeners go, and forget our values."""
        self._rest()
        self._outlet = self._new_outlet()

    @property
    def _is_refusing(self) -> bool:
        """In a public topic, a refusal would let strangers switch signals off."""
        return self.is_crowded and self._topic.keys is not None

    def _new_outlet(self) -> Outlet:
        return Outlet(self._topic.context.rng.getrandbits(32), MAX_KEYS)

    def _may_get(self, peer: EndpointId) -> bool:
        """Each signal asks this, as the parts hear of a removal only once it is saved."""
        return is_entitled(self._topic, peer) and peer not in self._topic.access.refused

    def _has_line(self, now: float) -> bool:
        bandwidth = self._peers.links.bandwidth
        return self._upload.allows(bandwidth.up_bytes_per_s, bandwidth.up_wait_s(now), now)

    def _spread(self, value: wire.LiveValue, now: float) -> int:
        body, slot = wire.encode_value(value), (self._topic.topic_id, value.key or value.seq)
        reached = 0
        for peer, head in self._heads.items():
            if (connection := self._peers.connection(peer)) and self._may_get(peer):
                reached += connection.send_signal(slot, head + body, now + STALE_S)
        self._upload.spend(reached, len(body), now)
        return reached

    def _review(self, now: float) -> None:
        topic, peers = self._topic, self._peers
        versions = {
            peer: version
            for peer, version in topic.part(Presence).listeners().items()
            if self._may_get(peer) and not peers.reputation.refuses(peer)
        }
        self.listeners, self._review_at = len(versions), now + REVIEW_S
        if self._is_refusing or topic.access.is_restricted:
            versions = {}
        elif self.is_crowded:
            versions = {peer: versions[peer] for peer in self._choose(versions)}
        self._hold(versions)
        for peer in versions:
            peers.want(peer)
        self._wake_by(self._review_at)

    def _choose(self, listeners: dict[EndpointId, int]) -> list[EndpointId]:
        """One that cannot be dialled loses its place, or made-up identities could hold them all."""
        peers = self._peers
        served = [peer for peer in self._heads if peer in listeners and not peers.last_error(peer)]
        by_ease = sorted(listeners, key=lambda peer: (not peers.connection(peer), peers.retry_at(peer)))
        favoured, neighbors = peers.authors.rules.favoured, self._topic.join.neighbors
        return choose_listeners(served, by_ease, favoured, neighbors, MAX_LISTENERS)

    def _hold(self, versions: dict[EndpointId, int]) -> None:
        leases, own = self._peers.leases, self._peers.own_id
        for peer in [one for one in self._heads if one not in versions]:
            del self._heads[peer]
            leases.release(peer, self)
        for peer in versions:
            leases.hold(peer, self)
            if peer not in self._heads:
                self._heads[peer] = wire.MAGIC + tag_between(self._topic, own, peer)
        self._outlet.listed(versions)

    def _rest(self) -> None:
        self._hold({})
        self.listeners, self._wake_at = 0, inf
        self._topic.context.timer_queue.cancel(self)

    def _wake_by(self, at: float) -> None:
        if at < self._wake_at:
            self._wake_at = at
            self._topic.context.timer_queue.set(self, at, self._on_deadline)

    def _on_deadline(self, now: float) -> None:
        self._wake_at = inf
        self._outlet.expire(now)
        if now >= self._outlet.used_at + KEEP_S:
            self._rest()
            return
        if now >= self._review_at:
            self._review(now)
        self._repeat(now)
        self._wake_by(min(self._review_at, self._outlet.deadline(now)))

    def _repeat(self, now: float) -> None:
        for peer, head in self._heads.items():
            link = self._peers.links.get(peer)
            # One batch at a time, so that outdated values do not queue up on a slow line.
            if link is None or link.awaits_ack(wire.STREAM) or not self._may_get(peer):
                continue
            for age_s, value in self._outlet.settled(peer, now, lambda: self._has_line(now)):
                body = wire.encode_repeat(int(1000 * age_s), head + wire.encode_value(value))
                self._figures.repeated += link.write(wire.STREAM, body)
                self._upload.spend(1, len(body), now)
