"""A simulated network whose connections outlast short outages, and whose processes can be stopped.

While a path is cut or one of its ends is stopped, stream data and acknowledgements wait in order, as QUIC
sends them again. A connection that stays blocked for the idle timeout ends.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable
from functools import partial
from math import ceil, inf
from random import Random

import anyio

from kukuri_sidecar.net.quic import ConnectionLost, LossKind
from sim.quic_net import IDLE_S, LATENCY_S, RETRANSMIT_S, SimConnection, SimEndpoint, SimNet

TICK_S = 0.005  # Arrivals are rounded up to this, as each jump of the virtual clock costs more than a packet.

Action = Callable[[], None]


class FaultyNet(SimNet):
    def __init__(self, rng: Random) -> None:
        super().__init__()
        self.rng, self.passes_notes = rng, True
        self._stopped: dict[SimEndpoint, anyio.Event] = {}
        self._waiting: dict[SimConnection, deque[Action]] = defaultdict(deque)
        self._blocked_at: dict[SimConnection, float] = {}

    def is_open(self, a: SimEndpoint, b: SimEndpoint) -> bool:
        return a not in self._stopped and b not in self._stopped and super().is_open(a, b)

    def stop(self, endpoint: SimEndpoint) -> None:
        """Let the endpoint neither read nor acknowledge, as after SIGSTOP."""
        self._stopped[endpoint] = anyio.Event()
        self._review()

    def resume(self, endpoint: SimEndpoint) -> None:
        self._stopped.pop(endpoint).set()
        self._review()

    def kill(self, endpoint: SimEndpoint) -> None:
        for connection in endpoint.connections:
            connection.is_closed = True
        endpoint.live.clear()
        super().kill(endpoint)

    def heal(self) -> None:
        super().heal()
        self._review()

    async def awake(self, endpoint: SimEndpoint) -> None:
        while resumed := self._stopped.get(endpoint):
            await resumed.wait()

    async def handshake(self, a: SimEndpoint, b: SimEndpoint) -> bool:
        await super().handshake(a, b)
        await self.awake(a)
        return self.is_open(a, b)

    def later(self, connection: SimConnection, action: Action, after_s: float = 0.0) -> None:
        at = anyio.current_time() + after_s + LATENCY_S
        while self.rng.random() < self.loss:
            at += RETRANSMIT_S
        at = self._arrivals[connection] = max(at, self._arrivals.get(connection, at))
        self._at(at, partial(self._arrive, connection, action))

    def _arrive(self, connection: SimConnection, action: Action) -> None:
        self._waiting[connection].append(action)
        self._drain(connection)

    def _drain(self, connection: SimConnection) -> None:
        waiting = self._waiting[connection]
        while waiting and self.is_open(connection.owner, connection.other):
            waiting.popleft()()

    def _cut(self, is_cut: Callable[[SimEndpoint, SimEndpoint], bool]) -> None:
        self._review()

    def _review(self) -> None:
        """Start the idle timeout of newly blocked connections, and let the others go on."""
        now = anyio.current_time()
        for endpoint in self.at.values():
            for connection in endpoint.connections:
                self._expire(connection)
                if self.is_open(connection.owner, connection.other):
                    self._blocked_at.pop(connection, None)
                elif connection not in self._blocked_at:
                    self._blocked_at[connection] = now
                    self._at(now + IDLE_S + TICK_S, partial(self._expire, connection))
        for connection, waiting in self._waiting.items():
            if waiting:
                self._at(now + LATENCY_S, partial(self._drain, connection))

    def _expire(self, connection: SimConnection) -> None:
        is_over = anyio.current_time() >= self._blocked_at.get(connection, inf) + IDLE_S
        if is_over and connection.owner not in self._stopped:
            connection.end(ConnectionLost(0, "idle", by_peer=False, kind=LossKind.IDLE))

    def _at(self, when: float, action: Action) -> None:
        super()._at(when if when == -inf else ceil(when / TICK_S) * TICK_S, action)
