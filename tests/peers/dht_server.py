"""Run `kukuri-sidecar serve dht` beside a test: a private DHT on loopback.

async with dht_server("--nodes", "20") as dht:
    config = dht.config
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass

from anyio.abc import Process

from peers.serve import serving
from peers.sidecar import LOOPBACK, Json


@dataclass(frozen=True, slots=True)
class RunningDht:
    """A bootstrap node, or a whole network."""

    process: Process
    addresses: list[str]

    @property
    def config(self) -> Json:
        """Return the configuration that connects a sidecar to this DHT only."""
        return private_dht(*self.addresses)


def private_dht(*addresses: str) -> Json:
    """Return the configuration of a sidecar on loopback with these bootstrap nodes."""
    return {**LOOPBACK, "dht": {"bootstrap_nodes": list(addresses)}}


@asynccontextmanager
async def dht_server(*arguments: str, prefix: Sequence[str] = ()) -> AsyncIterator[RunningDht]:
    """Start it and wait until it has formed; at the end it must exit by itself."""
    async with serving("dht", *arguments, prefix=prefix) as served:
        yield RunningDht(served.process, served.line["addresses"])
