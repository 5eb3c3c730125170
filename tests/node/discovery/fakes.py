"""Discovery sources and sinks with scripted behaviour."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass, field

import anyio

from kukuri_sidecar.node.discovery.provider import Discovered
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData
from kukuri_sidecar.wire.ids import EndpointId

PEER = EndpointId(b"p" * 32)


def at(port: int) -> SocketAddr:
    return SocketAddr("198.51.100.4", port)


@dataclass(eq=False)
class Source:
    """Yields one find per (pause, port), then ends as configured."""

    name: str
    finds: list[tuple[float, int]] = field(default_factory=list)
    end: Exception | None = None
    lasts_s: float = 0.0
    closed: bool = False

    async def resolve(self, endpoint_id: EndpointId) -> AsyncIterator[Discovered]:
        try:
            for pause, port in self.finds:
                await anyio.sleep(pause)
                yield Discovered(endpoint_id, (at(port),), (), self.name)
            await anyio.sleep(self.lasts_s)
            if self.end:
                raise self.end
        finally:
            self.closed = True

    async def publish(self, data: EndpointData) -> int:
        raise NotImplementedError


@dataclass(eq=False)
class LivingSink(Source):
    """A source with a background task that is also a sink; ``log`` records its events with their times."""

    log: list[tuple[float, object]] = field(default_factory=list)
    crashes: list[Exception] = field(default_factory=list)  # one per run
    publish_takes_s: float = 0.0
    refuses: Exception | None = None

    def note(self, what: object) -> None:
        self.log.append((anyio.current_time(), what))

    @property
    def notes(self) -> list[object]:
        return [what for _, what in self.log]

    async def run(self) -> None:
        self.note("begins")
        if self.crashes:
            raise self.crashes.pop(0)
        try:
            await anyio.sleep_forever()
        finally:
            self.note("ends")

    async def publish(self, data: EndpointData) -> int:
        await anyio.sleep(self.publish_takes_s)
        if self.refuses:
            raise self.refuses
        self.note(tuple(address.port for address in data.addresses))
        return 1
