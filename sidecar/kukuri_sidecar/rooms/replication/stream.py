"""Sends past messages on a separate QUIC stream. Sending is paced to favour live messages."""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from math import inf
from weakref import WeakKeyDictionary, WeakSet

import anyio
from msgspec import Struct, field

from kukuri_sidecar.node.config.chosen import is_chosen
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.node.topics.recorder import MAX_KEPT_ENVELOPE_BYTES
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.history.limits import ANSWER_BYTES
from kukuri_sidecar.rooms.replication.window import SHARED_GETS, GetWindow
from kukuri_sidecar.wire.capabilities import Capability, control_body
from kukuri_sidecar.wire.ids import EndpointId, TopicId

# The header of the history stream has this value in place of a topic id.
HISTORY_STREAM = TopicId(b"kukuri-sidecar/history/1".ljust(32, b"\0"))
HISTORY_FRAME_BYTES = MAX_KEPT_ENVELOPE_BYTES + 128
# Frames that the peer has not asked for one by one take at most a tenth of its default receive limit.
FRAMES_PER_S = 100.0
ASKED_FRAMES_PER_S = 400.0
# We pause the transfer of message history while a connection has this many unacknowledged bytes.
BUSY_BYTES = 32 * 1024
# On a path that holds more, so many connections at once may have up to this much. With the largest frame it
# still fits into the send buffer of a stream.
WIDE_LINKS, WIDE_BYTES = 8, 640 << 10
ROWS_PER_S = 200_000.0  # Reading this many rows for one peer takes about a quarter of a core.
FETCHING_TOPICS = 3  # So many topics fetch from one peer at once, and their answers fit into its inbox.

_HISTORY = Capability.HISTORY | Capability.RECONCILE
_HEAD_BYTES = 37  # kind, topic id and number


def is_page(body: bytes) -> bool:
    """Return whether a frame holds entries."""
    return body.startswith((b"\x01", b"\x05")) and len(body) >= _HEAD_BYTES


def _is_asked_page(body: bytes) -> bool:
    return is_page(body) and any(body[_HEAD_BYTES - 4 : _HEAD_BYTES])


def is_pushed_page(body: bytes) -> bool:
    """Return whether a frame holds entries that answer no question."""
    return is_page(body) and not _is_asked_page(body)


class _Pace(Struct):
    frames: TokenBucket = field(default_factory=lambda: TokenBucket(FRAMES_PER_S, 2))
    asked_frames: TokenBucket = field(default_factory=lambda: TokenBucket(ASKED_FRAMES_PER_S, 16))
    rows: TokenBucket = field(default_factory=lambda: TokenBucket(ROWS_PER_S, 2 * ROWS_PER_S))
    window: GetWindow = field(default_factory=GetWindow)
    extra_bytes: int = 0  # By how much QUIC's windows are widened for the answers.


class HistorySender:
    """Writes offers, questions and answers to peers."""

    def __init__(self, context: NodeContext, peers: PeerPool) -> None:
        self.links, self.is_holder = peers.links, peers.is_holder
        self.queues: dict[EndpointId, dict[TopicLines, None]] = {}  # The topics that want to fetch.
        self.streams: list[TopicId | None] = []  # The headers of the history and the state.
        self._wide: WeakSet[Link] = WeakSet()
        self._context = context
        self._peers = peers
        self._paces: WeakKeyDictionary[Link, _Pace] = WeakKeyDictionary()

    def pace(self, link: Link) -> _Pace:
        """Return the rate limits of a connection."""
        return self._paces.get(link) or self._paces.setdefault(link, _Pace())

    def has_room(self, link: Link) -> bool:
        """Return whether another frame would leave soon, so that live messages queue behind little."""
        backlog = link.connection.backlog()
        if backlog < BUSY_BYTES:
            return True
        # The congestion window grows only while more data waits than it lets through.
        window = link.connection.congestion_window_bytes
        if backlog >= min(WIDE_BYTES, window + min(window / 2, 2 * BUSY_BYTES)):
            return False
        if link not in self._wide:
            self._wide = WeakSet(one for one in self._wide if one.connection.backlog() >= BUSY_BYTES)
            if len(self._wide) == WIDE_LINKS:
                return False
            self._wide.add(link)
        link.bulk_bytes = max(link.bulk_bytes, backlog)
        return True

    def arrived(self, link: Link, body: bytes) -> None:
        """Note a frame of the peer."""
        if _is_asked_page(body):
            self.pace(link).window.arrived(len(body), anyio.current_time())

    def widen(self, link: Link, extra_bytes: int) -> None:
        """Let the peer send this much more without waiting for QUIC's flow control."""
        if (pace := self.pace(link)).extra_bytes != extra_bytes:
            pace.extra_bytes = extra_bytes
            for stream_id, _, _ in link.incoming(self.streams)[: len(self.streams)]:
                link.connection.widen(stream_id, extra_bytes)

    def refund(self, peer: EndpointId, size_bytes: int) -> None:
        """Take bytes out of the peer's rate. A limit that the host has set may stand for a metered line."""
        link = self.links.get(peer)
        if link and not is_chosen(self._context.config, "limits.bytes_per_s_per_peer"):
            link.intake.refund(anyio.current_time(), size_bytes)

    def offer(self, peer: EndpointId, topic_id: TopicId, what: Capability = _HISTORY) -> None:
        """Tell the peer ``what`` we store of the topic. Rust iroh nodes are not told."""
        if self._context.config.gossip.announce_capabilities and self._peers.is_sidecar(peer):
            self._write(peer, topic_id, control_body(self._context.capabilities | what))

    def send(self, peer: EndpointId, body: bytes, stream: TopicId = HISTORY_STREAM) -> None:
        """Send a frame to a peer that has made an offer or asked."""
        self._write(peer, stream, body)

    def _write(self, peer: EndpointId, stream: TopicId, body: bytes) -> None:
        if link := self.links.get(peer):
            link.write(stream, body)


class TopicLines:
    """One topic's view of the connections; implements ``Lines``. Calls ``wake`` when its turn has come."""

    def __init__(
        self, sender: HistorySender, wake: Callable[[], None], keeps: Callable[[EndpointId], bool | None]
    ) -> None:
        self._sender = sender
        self._wake = wake
        self._keeps = keeps

    def may_send(self, peer: EndpointId, *, is_asked: bool) -> bool:
        """Return whether the connection has room for another frame; if so, count the frame."""
        links, now = self._sender.links, anyio.current_time()
        link = links.get(peer)
        if link is None or link.held.size or not self._sender.has_room(link):
            return False
        pace = self._sender.pace(link)
        return not links.bandwidth.up_wait_s(now) and (pace.asked_frames if is_asked else pace.frames).take(
            now
        )

    def window(self, peer: EndpointId) -> int:
        """Return how many Gets may be in flight, leaving room for live messages in our limit on the peer."""
        sender, now = self._sender, anyio.current_time()
        link = sender.links.get(peer)
        if link is None or not link.intake.has_room(now):
            return 0
        if not link.capabilities or sender.links.bandwidth.is_down_capped:
            return 1
        gets = sender.pace(link).window.gets(link.connection.rtt_s or 0, now)
        gets = min(
            gets, int(link.intake.reserve_bytes / ANSWER_BYTES), 1 + SHARED_GETS // (len(sender.queues) or 1)
        )
        sender.widen(link, max(0, gets - 1) * ANSWER_BYTES)
        return max(1, gets // min(FETCHING_TOPICS, len(sender.queues.get(peer, ())) or 1))

    def refund(self, peer: EndpointId, size_bytes: int) -> None:
        """Leave entries that we have asked for, verified and kept out of our limit on the peer's rate."""
        self._sender.refund(peer, size_bytes)

    def rtt_s(self, peer: EndpointId) -> float:
        """Return the round trip to the peer."""
        return self._sender.links.rtt_s(peer)

    def arriving_at(self, peer: EndpointId) -> float:
        """Return when a piece of an unfinished page last came. That of another topic holds up ours."""
        link = self._sender.links.get(peer)
        streams = link.incoming(self._sender.streams) if link else ()
        return max(
            (at for _, reader, at in streams if _is_asked_page(reader.peek(_HEAD_BYTES))), default=-inf
        )

    def is_expected(self, peer: EndpointId) -> bool:
        """Return whether the peer has said that it keeps such a store, or is yet to say."""
        if (keeps := self._keeps(peer)) is not None:
            return keeps
        link = self._sender.links.get(peer)
        return bool(link and link.capabilities)

    def paged_at(self, peer: EndpointId) -> float:
        """Return when a page that we have asked for, in any topic, last came from the peer."""
        link = self._sender.links.get(peer)
        return self._sender.pace(link).window.arrived_at if link else -inf

    def may_work(self, peer: EndpointId, done: int) -> bool:
        """Count ``done`` rows that were read on the peer's behalf; return whether we may read more."""
        link = self._sender.links.get(peer)
        return link is not None and not self._sender.pace(link).rows.charge(anyio.current_time(), done)

    def take_turn(self, peer: EndpointId) -> bool:
        """Queue up for fetching from the peer, and return whether it is this topic's turn."""
        queue = self._sender.queues.setdefault(peer, {})
        queue.setdefault(self)
        return self in islice(queue, FETCHING_TOPICS)

    def end_turn(self, peer: EndpointId) -> None:
        """Leave that queue."""
        queues = self._sender.queues
        if self in (queue := queues.get(peer, {})):
            del queue[self]
            for other in islice(queue, FETCHING_TOPICS):
                other._wake()
            if not queue:
                del queues[peer]
                if link := self._sender.links.get(peer):
                    self._sender.widen(link, 0)

    def is_contended(self, peer: EndpointId) -> bool:
        """Return whether another topic waits for its turn."""
        return len(self._sender.queues.get(peer, ())) > FETCHING_TOPICS
