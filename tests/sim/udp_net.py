"""UDP sockets in memory, on which whole nodes run under the virtual clock, with their QUIC and their DHT."""

from __future__ import annotations

import itertools
from collections import deque

import anyio

from kukuri_sidecar.wire.addr import SocketAddr

LATENCY_S = 0.02


class UdpNet:
    """``bind`` takes the place of the class ``UdpSocket``."""

    def __init__(self) -> None:
        self.sockets: dict[SocketAddr, SimSocket] = {}
        self.cut_off: set[SocketAddr] = set()
        self._ports = itertools.count(20_000)

    def bind(self, wanted: SocketAddr, counters, before=None) -> SimSocket:
        address = SocketAddr(wanted.host, wanted.port or next(self._ports))
        self.sockets[address] = SimSocket(self, wanted, address)
        return self.sockets[address]


class SimSocket:
    def __init__(self, net: UdpNet, wanted: SocketAddr, address: SocketAddr) -> None:
        self.net, self.wanted, self.address = net, wanted, address
        self.queue: deque[tuple[float, bytes, SocketAddr]] = deque()
        self.queued = anyio.Event()

    async def run(self, on_batch, *, task_status=anyio.TASK_STATUS_IGNORED) -> None:
        task_status.started()
        while True:
            await self.queued.wait()
            while self.queue:
                await anyio.sleep_until(self.queue[0][0])
                if batch := self.drain():
                    on_batch(batch)
            self.queued = anyio.Event()

    def drain(self) -> list[tuple[bytes, SocketAddr]]:
        batch = []
        while self.queue and self.queue[0][0] <= anyio.current_time():
            batch.append(self.queue.popleft()[1:])
        return batch

    def send(self, data: bytes, address: SocketAddr) -> int:
        return self.send_run([data], address)

    def send_run(self, run: list[bytes], address: SocketAddr) -> int:
        if (other := self.net.sockets.get(address)) and not {self.address, address} & self.net.cut_off:
            other.queue += [(anyio.current_time() + LATENCY_S, data, self.address) for data in run]
            other.queued.set()
        return 0

    def hold(self, is_held: bool) -> None:
        """Do nothing: reading costs no system call here."""

    def close(self) -> None:
        self.net.sockets.pop(self.address, None)
