"""Sybils around an endpoint's key in the DHT that return an old record of it.

They are in place before the endpoint publishes, and receive most of the writes. Every lookup must still find
the new record. `make sim-dht` simulates a hundred of them.
"""

from __future__ import annotations

import secrets
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import anyio
import pytest

from adversary.arena import ENVIRONMENT
from interop.test_dht_records import connected, dht, published
from peers.dht_server import dht_server
from peers.peer import rust_peer
from peers.sidecar import node

pytestmark = [
    pytest.mark.interop,
    pytest.mark.anyio,
    pytest.mark.skipif(sys.platform != "linux", reason="127/8 and epoll"),
]
LOOKUPS = 8
HONEST = "24"  # with 50 nodes, the key's neighbors may have full buckets and add no hostile node


@asynccontextmanager
async def liars(seed: str, nodes: Sequence[str]) -> AsyncIterator[None]:
    """Run hostile nodes around the key; fail if they were never queried for it."""
    command = [sys.executable, "-m", "adversary.liars", seed, *nodes]
    async with await anyio.open_process(command, env=ENVIRONMENT, stderr=None) as process:
        assert process.stdin
        assert process.stdout
        assert await process.stdout.receive() == b"ready\n"
        yield
        await process.stdin.aclose()
        assert int(await process.stdout.receive()) > 0, "nobody has asked them"


@pytest.mark.parametrize("publisher", ["sidecar", "rust"])
async def test_a_key_among_liars_is_found(publisher: str) -> None:
    seed = secrets.token_hex(32)
    async with dht_server("--nodes", HONEST) as network, liars(seed, network.addresses):
        nodes = network.addresses
        friend = (
            node(config=dht(nodes, "client"), secret_key_hex=seed)
            if publisher == "sidecar"
            else rust_peer(secret_hex=seed, dht=nodes)
        )
        async with friend as named, node(config=dht(nodes, "client")) as ours:
            if publisher == "sidecar":
                await published(named)
            peer = await connected(ours, named.endpoint_id)
            for _ in range(LOOKUPS):  # each lookup starts at the last one's closest nodes: the hostile ones
                assert (await ours.call("discovery.resolve", endpoint_id=named.endpoint_id))["addresses"]
            assert peer["endpoint_id"] == named.endpoint_id
