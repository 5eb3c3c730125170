"""Routes the streams of all gossip connections to their protocols, and runs the connections' timers."""

from __future__ import annotations

from collections.abc import Callable

import anyio

from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.net.quic import Connection, ConnectionLost
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.peers.bandwidth import Bandwidth
from kukuri_sidecar.node.peers.link import CLOSE_GOODBYE, MAX_BACKLOG_BYTES, MAX_EARLY_FRAMES, Link, Traffic
from kukuri_sidecar.node.peers.protocols import StreamHandler
from kukuri_sidecar.node.peers.receive_rate_limit import ReceiveRateLimit
from kukuri_sidecar.node.peers.records import PeerRecords, supersedes
from kukuri_sidecar.node.peers.send_turns import SendTurns
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.wire.ids import EndpointId, TopicId

# Before closing, we wait this long for our ended streams to be acknowledged, as iroh-gossip does.
FINISH_TIMEOUT_S = 5.0
MUTE_TIMEOUT_S = 2.0  # A peer that has ended all its streams gets this long to open a new stream.
SLOW_TIMEOUT_S = 30.0  # We disconnect a slow peer after the send backlog has been full for this long.


class Links:
    """Holds a ``Link`` for each gossip connection in ``records``, and calls ``lost`` when one closes."""

    def __init__(
        self,
        context: NodeContext,
        records: PeerRecords,
        carried: Callable[[], tuple[int, int]],
        lost: Callable[[Connection, ConnectionLost], None],
    ) -> None:
        self.traffic = Traffic()
        self.bandwidth = Bandwidth(context.config.bandwidth, carried)
        self.timer_queue = context.timer_queue
        self.handlers: dict[TopicId | None, StreamHandler] = {None: StreamHandler()}
        self._limits = context.config.limits
        self._records = records
        self._lost = lost
        self._links: dict[Connection, Link] = {}
        self._turns = SendTurns(self.bandwidth, context.timer_queue)
        self._progress = Bell()  # It rings when a peer acknowledges data or a link closes.

    def serve(self, header: TopicId | None, handler: StreamHandler) -> None:
        """Pass the streams that begin with ``header`` to ``handler``; None stands for all other headers."""
        self.handlers[header] = handler

    def handler(self, header: TopicId | None) -> StreamHandler:
        """Return the protocol of the streams that begin with ``header``."""
        return self.handlers.get(header) or self.handlers[None]

    def max_frame_bytes(self, header: TopicId) -> int:
        """Return the size above which a frame of the stream is skipped."""
        return self.handler(header).max_frame_bytes(header)

    def configure(self, config: Config) -> None:
        """Apply changed rate limits, also to live connections."""
        self._limits = limits = config.limits
        self.bandwidth.configure(config.bandwidth)
        self._turns.take(anyio.current_time())
        for link in self._links.values():
            link.intake.limit(limits.messages_per_s_per_peer, limits.bytes_per_s_per_peer)

    def get(self, peer: EndpointId) -> Link | None:
        """Return the link on which we send to the peer, or None if the peer is not connected."""
        record = self._records.get(peer)
        return self._links[record.connections[-1]] if record and record.connections else None

    def of(self, peer: EndpointId) -> list[Link]:
        """Return all links to the peer. We send on the last one and only read the others, its spares."""
        record = self._records.get(peer)
        return [self._links[one] for one in record.connections] if record else []

    def rtt_s(self, *peers: EndpointId) -> float:
        """Return the longest round trip to one of the peers; 0 if none is connected."""
        return max((link.connection.rtt_s or 0.0 for link in map(self.get, peers) if link), default=0.0)

    @property
    def peers(self) -> tuple[EndpointId, ...]:
        """The connected peers."""
        return tuple(dict.fromkeys(link.peer for link in self._links.values()))

    @property
    def backlog_bytes(self) -> int:
        """The total of queued and unacknowledged bytes over all peers."""
        return sum(link.backlog_bytes for link in map(self.get, self.peers) if link)

    @property
    def wait_for_bandwidth(self) -> bool:
        """Whether messages wait for the upload cap."""
        return bool(self._turns)

    async def wait_acknowledged(self) -> None:
        """Wait until all connected peers have acknowledged all our data. There is no timeout."""
        while any(link.backlog_bytes and link is self.get(link.peer) for link in self._links.values()):
            await self._progress.next()

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the highest usage of each per-peer limit, as limit name -> (used, maximum)."""
        links = self._links.values()
        return {
            "peer_backlog_bytes": (max((one.backlog_bytes for one in links), default=0), MAX_BACKLOG_BYTES),
            "early_frames": (max((one.early_frames for one in links), default=0), MAX_EARLY_FRAMES),
        }

    def add(self, connection: Connection) -> Link:
        """Create the link of a connection that has just entered its peer's record."""
        intake = ReceiveRateLimit(self._limits.messages_per_s_per_peer, self._limits.bytes_per_s_per_peer)
        link = self._links[connection] = Link(connection, self, intake)
        for spare in self.of(link.peer)[-2:-1]:
            spare.finish()
            self.link_quiet(spare)
        for handler in self.handlers.values():
            handler.linked(link)
        return link

    def finish(self, peer: EndpointId) -> None:
        """Close the peer's connections once all sent data is acknowledged, unless we send more meanwhile."""
        *spares, link = self.of(peer)
        for spare in spares:
            spare.connection.close(0, CLOSE_GOODBYE)
        link.finish()
        self.link_progressed(link)

        def close(_: float) -> None:
            if link.is_finishing:
                link.connection.close(0, CLOSE_GOODBYE)

        wait_s = patience_s(FINISH_TIMEOUT_S, link.connection.rtt_s)
        self.timer_queue.set(("finish", link), anyio.current_time() + wait_s, close)

    # --- callbacks of the links ------------------------------------------------------------------------

    def await_turn(self, link: Link) -> None:
        """Queue the link until the upload rate limit lets it send. Queued links take turns."""
        self._turns.wait(link)

    def link_quiet(self, link: Link) -> None:
        """Close a spare that the peer no longer uses, or tell the protocols that the peer is mute.

        Rust iroh leaves its streams open when it moves to a newer connection, so a replaced connection is
        closed once data stops arriving.
        """
        wait_s = patience_s(MUTE_TIMEOUT_S, link.connection.rtt_s)

        def judge(now: float) -> None:
            *spares, written = self.of(link.peer)
            is_outdated = link in spares and supersedes(written.connection, link.connection)
            # Of simultaneous dials, Rust iroh writes on the one that it saw last, which may be our spare.
            is_in_use = link.has_incoming or (
                link.connection.is_iroh and link.connection.inbound != written.connection.inbound
            )
            if is_outdated and now < link.heard_at + wait_s:
                self.link_quiet(link)
            elif link in spares and (is_outdated or not is_in_use):
                link.connection.close(0, "superseded")
            elif not spares and not link.has_incoming:
                for handler in self.handlers.values():
                    handler.mute(link)

        if link.connection in self._links:
            self.timer_queue.set(("quiet", link), anyio.current_time() + wait_s, judge)

    def link_slow(self, link: Link) -> None:
        """Close the link if its send backlog, which has just filled up, stays full."""

        def judge(_: float) -> None:
            if link.slow_since is not None:
                link.connection.close(0, "too slow")

        self.timer_queue.set(("slow", link), anyio.current_time() + SLOW_TIMEOUT_S, judge)

    def link_progressed(self, link: Link) -> None:
        """Close the connection if we have ended our streams and the peer has acknowledged all data."""
        self._progress.ring()
        if link.is_finishing and link is self.get(link.peer) and not link.connection.backlog():
            link.connection.close(0, CLOSE_GOODBYE)

    def link_closed(self, link: Link, reason: ConnectionLost) -> None:
        """Remove a closed link, and tell the pool and the protocols."""
        self._progress.ring()
        was_written = link is self.get(link.peer)
        self._lost(link.connection, reason)
        del self._links[link.connection]
        self._turns.leave(link)
        for timer in ("finish", "credit", "quiet", "slow"):
            self.timer_queue.cancel((timer, link))
        if was_written and (heir := self.get(link.peer)):
            heir.is_finishing = False
        for handler in self.handlers.values():
            handler.unlinked(link, reason, was_written=was_written)
