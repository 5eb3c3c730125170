"""Notices addresses that answer a tiny datagram but no handshake, whose packets have 1,200 bytes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

import anyio

from kukuri_sidecar.net.own_line import own_line
from kukuri_sidecar.net.quic import QuicEndpoint
from kukuri_sidecar.net.relay_paths import is_relayed
from kukuri_sidecar.net.udp import Datagram
from kukuri_sidecar.proto.demux import NUDGE_ANSWER_BYTES
from kukuri_sidecar.wire.addr import SocketAddr

# All of these are ours.
ANSWER_S = 1.0
KEPT_S = 1_900.0  # This outlasts the longest pause between two dials.
MAX_ADDRESSES = 64
SIGNS = 2  # After one silent dial, the peer may just have started.


class NarrowPaths:
    """Sends a nudge after each silent dial, and counts how often in a row that is answered."""

    def __init__(self, endpoint: QuicEndpoint, nudge: Callable[[Iterable[SocketAddr]], None]) -> None:
        self._endpoint = endpoint
        self._nudge = nudge
        self._asked: dict[SocketAddr, float] = {}  # Until when an answer counts.
        self._signs: dict[SocketAddr, tuple[int, float]] = {}  # Their count, and until when they count.

    def is_found(self) -> bool:
        """Return whether some peer is there, but gets no full-size packet."""
        now = anyio.current_time()
        if any(count >= SIGNS and now < until for count, until in self._signs.values()):
            return True
        return any(one.is_narrow for one in self._endpoint.connections)

    def silent(self, addresses: Sequence[SocketAddr]) -> None:
        """Handle a dial that nobody has answered."""
        if any(map(is_relayed, addresses)):  # A relay has no MTU, so the peer is away.
            return
        until = anyio.current_time() + own_line().patience_s(ANSWER_S)
        for address in addresses:
            if self._asked.pop(address, None):
                self._signs.pop(address, None)
            self._asked[address] = until
        self._asked = dict([*self._asked.items()][-MAX_ADDRESSES:])
        self._nudge(addresses)

    def received(self, batch: Iterable[Datagram]) -> None:
        """Handle nudges and their answers."""
        now = anyio.current_time()
        for data, source in batch:
            if len(data) == NUDGE_ANSWER_BYTES and now < self._asked.get(address := SocketAddr(*source), now):
                del self._asked[address]
                self._signs[address] = self._signs.pop(address, (0, now))[0] + 1, now + KEPT_S
                self._signs = dict([*self._signs.items()][-MAX_ADDRESSES:])

    def clear(self) -> None:
        """Forget the signs once a peer has connected, or in another network."""
        self._signs.clear()
