"""Executes the commands and the configuration of the guide `discovery`, on an address of this computer."""

import json
import shlex
import sys
from contextlib import AsyncExitStack

import pytest

from e2e.hosts import until
from install.guides import blocks, commands
from peers.serve import serving
from peers.sidecar import LOOPBACK, ROOT, node

GUIDE = ROOT / "docs/guides/discovery.md"
SHOWN, OURS = "192.168.1.10", "127.168.1.10"
SOURCES = ["dht", "dns", "pkarr"]


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.mark.long
@pytest.mark.anyio
@pytest.mark.skipif(sys.platform != "linux", reason="other systems have only one loopback address")
async def test_nodes_find_each_other_at_each_of_our_own_servers() -> None:
    (config,) = blocks(GUIDE, "json")
    config = {key: LOOPBACK[key] for key in ("net", "enable_local")} | json.loads(config.replace(SHOWN, OURS))
    async with AsyncExitStack() as stack:
        for line in commands(GUIDE):
            _, _, *arguments = shlex.split(line.replace(SHOWN, OURS))
            await stack.enter_async_context(serving(*arguments))
        ada, ben = [await stack.enter_async_context(node(config=config)) for _ in range(2)]
        for sink in ("dht", "pkarr"):
            await ben.wait("discovery.published", sink=sink, ok=True)
        found = await ada.call("discovery.resolve", endpoint_id=ben.endpoint_id, until="all")
        assert sorted(found["latency_ms"]) == SOURCES

        for one in (ada, ben):
            await one.call("topic.join", topic="garden")
        await ada.wait("topic.neighbor_up", endpoint_id=ben.endpoint_id)

        async def is_healthy() -> bool:
            components = (await ada.call("health.get"))["components"]
            return all(components[source]["state"] == "ok" for source in SOURCES)

        await until(is_healthy, "health")
