"""DHT services on the virtual clock: the production `Dht` in a network that records its datagrams."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from random import Random
from typing import NamedTuple

import anyio
from anyio.abc import TaskGroup, TaskStatus

from kukuri_sidecar.assembly.servers.dht_server import LOCAL
from kukuri_sidecar.node.dht.dht import Dht, RawDatagram
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.proto.dht.config import DhtCoreConfig
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.krpc import Message
from kukuri_sidecar.wire.krpc_decode import decode

LATENCY_S = 0.02


class Carried(NamedTuple):
    """One sent datagram."""

    at: float
    sender: SocketAddr
    to: SocketAddr
    message: Message


class DhtNet:
    """Carries datagrams between services and records them in ``carried``.

    Those without a receiver are lost.
    """

    def __init__(self, tasks: TaskGroup, timer_queue: TimerQueue, rng: Random) -> None:
        self.carried: list[Carried] = []
        self.is_up = True
        # These hosts are behind a symmetric NAT: their source port depends on destination and time.
        self.symmetric: list[str] = []
        # Answers for hosts that are no service: (data, sender, to) -> [(delay, answer)].
        self.outside: Callable[[bytes, SocketAddr, SocketAddr], list[tuple[float, bytes]]] = lambda *_: []
        self._tasks, self._timer_queue, self._rng = tasks, timer_queue, rng
        self._services: dict[SocketAddr, Dht] = {}
        self._scopes: dict[Dht, anyio.CancelScope] = {}

    async def service(
        self,
        host: str,
        *,
        bootstrap: Sequence[str] = (),
        config: DhtCoreConfig = LOCAL,
        also: Sequence[SocketAddr] = (),
    ) -> Dht:
        """Start a service that is bound to port 4000 of ``host`` and to ``also``."""
        bound = [SocketAddr(host, 4000), *also]
        dht = Dht(
            config=config,
            bootstrap=bootstrap,
            timer_queue=self._timer_queue,
            rng=self._rng,
            send=partial(self._send, bound),
            on_public_address=lambda: None,
            saved={},
        )
        self._services |= dict.fromkeys(bound, dht)
        await self.switch_on(dht)
        return dht

    async def switch_on(self, dht: Dht) -> None:
        """Run a service, again or for the first time."""
        await self._tasks.start(self._run, dht)

    def switch_off(self, dht: Dht) -> None:
        """End the service's ``run``."""
        self._scopes.pop(dht).cancel()

    async def _run(self, dht: Dht, *, task_status: TaskStatus[None]) -> None:
        bound = [address for address, service in self._services.items() if service is dht]
        with anyio.CancelScope() as scope:
            self._scopes[dht] = scope
            await dht.run(bound, task_status=task_status)

    def _send(self, bound: Sequence[SocketAddr], datagrams: Sequence[RawDatagram]) -> None:
        for data, address in datagrams:
            to = SocketAddr(*address)
            sender = next(own for own in bound if own.is_ipv6 is to.is_ipv6)
            if sender.host in self.symmetric:
                port = Random(f"{to} {anyio.current_time() // 60}").randrange(5000, 65000)
                service, sender = self._services[sender], SocketAddr(sender.host, port)
                self._services[sender] = service
            self.carried.append(Carried(anyio.current_time(), sender, to, decode(data)))
            if self.is_up and to in self._services:
                at = anyio.current_time() + LATENCY_S
                self._timer_queue.set(object(), at, partial(self._deliver, data, sender, to))
            elif self.is_up:
                for delay_s, answer in self.outside(data, sender, to):
                    at = anyio.current_time() + delay_s
                    self._timer_queue.set(object(), at, partial(self._come_back, answer, to, sender))

    def _come_back(self, data: bytes, sender: SocketAddr, to: SocketAddr, now: float) -> None:
        self.carried.append(Carried(now, sender, to, decode(data)))
        self._deliver(data, sender, to, now)

    def _deliver(self, data: bytes, sender: SocketAddr, to: SocketAddr, now: float) -> None:
        self._services[to].datagrams([(data, sender)])


@asynccontextmanager
async def dht_net(rng: Random) -> AsyncIterator[DhtNet]:
    """Run a network and the services that a test starts in it."""
    timer_queue = TimerQueue()
    async with anyio.create_task_group() as tasks:
        await tasks.start(timer_queue.run)
        yield DhtNet(tasks, timer_queue, rng)
        tasks.cancel_scope.cancel()
