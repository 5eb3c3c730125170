"""Keeps a connection for as long as a group's log moves on it, which can take minutes on a slow line."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

import anyio
from msgspec import Struct

from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.proto.group.exchange import Exchange
from kukuri_sidecar.wire.ids import TopicId

LOOK_S = 2.0  # Ours: shorter than gossip or an applicant waits for an answer.
# Ours: so many looks without progress end a transfer. We count looks, as this computer may have slept.
STALLED_LOOKS = 30


class _Transfer(Struct):
    acked: int | None = None
    unacked_looks: int = 0
    read_at: float = -inf
    silent_looks: int = 0


class LogTransfers:
    """Renews the lease of each peer with which records move. ``wake`` has the exchange polled."""

    def __init__(
        self, topic_id: TopicId, peers: PeerPool, exchange: Exchange, wake: Callable[[], None]
    ) -> None:
        self._topic_id, self._peers, self._exchange, self._wake = topic_id, peers, exchange, wake
        self._transfers: dict[Link, _Transfer] = {}

    def sent(self, link: Link) -> None:
        """Note that records were written to the link."""
        link.keep_stream(self._topic_id)
        self._watch(link)

    def heard(self, link: Link) -> None:
        """Note that the exchange has handled frames of the link's peer."""
        if self._exchange.is_fetching(link.peer):
            self._watch(link)

    def _watch(self, link: Link) -> None:
        if not self._transfers:
            self._peers.links.timer_queue.set(self, anyio.current_time() + LOOK_S, self._look)
        self._transfers.setdefault(link, _Transfer())

    def _look(self, now: float) -> None:
        for link, transfer in list(self._transfers.items()):
            if link.connection.is_closed or not any(
                [self._is_sending(link, transfer), self._is_receiving(link, transfer)]
            ):
                del self._transfers[link]
            else:
                self._peers.leases.hold(link.peer, self)
                self._peers.leases.release(link.peer, self)
        if self._transfers:
            self._peers.links.timer_queue.set(self, now + LOOK_S, self._look)

    def _is_sending(self, link: Link, transfer: _Transfer) -> bool:
        before, transfer.acked = transfer.acked, link.kept_progress(self._topic_id)
        is_stuck = transfer.acked is not None and transfer.acked == before
        transfer.unacked_looks = transfer.unacked_looks + 1 if is_stuck else 0
        if transfer.unacked_looks >= STALLED_LOOKS:
            link.connection.close(0, "too slow")
            return False
        return transfer.acked is not None

    def _is_receiving(self, link: Link, transfer: _Transfer) -> bool:
        if link.connection.is_closed or not self._exchange.is_fetching(link.peer):
            transfer.silent_looks = 0
            return False
        read_at = max((at for _, _, at in link.incoming((self._topic_id,))), default=-inf)
        transfer.silent_looks = 0 if read_at > transfer.read_at else transfer.silent_looks + 1
        transfer.read_at = read_at
        if transfer.silent_looks == STALLED_LOOKS:
            self._exchange.note_silence(link.peer)
            self._wake()
        return transfer.silent_looks < STALLED_LOOKS
