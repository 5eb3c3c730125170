"""A lab with the servers of the internet: DHT nodes in several networks, a relay and a pkarr relay."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

from lab.net import Lab, lab
from peers.launcher import DHT_CROWD
from peers.record_servers import real_servers
from peers.serve import serving
from peers.sidecar import ROOT, Json

NETWORK = "11.201"  # public addresses: private ones from public sources would not be dialled


@contextmanager
def dht_nodes(net: Lab, networks: int, nodes: int) -> Iterator[list[str]]:
    """Run DHT nodes in several networks; yields their bootstrap addresses."""
    crowd = net.host(1 + networks)
    program = [sys.executable, DHT_CROWD]
    arguments = [NETWORK, crowd.number + 1, networks, nodes, 0]
    command, pipe = [*crowd.prefix, *program, *map(str, arguments)], subprocess.PIPE
    environment = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, env=environment) as process:
        assert process.stdout is not None
        yield json.loads(process.stdout.readline())


@asynccontextmanager
async def internet(*, rtt_s: float, nodes: int, has_pkarr: bool = False) -> AsyncIterator[tuple[Lab, Json]]:
    """Yield the lab, and the configuration of a sidecar that uses its DHT of ``nodes`` and its relay."""
    with lab(delay_s=rtt_s / 2, network=NETWORK) as net, dht_nodes(net, nodes, nodes) as bootstrap:
        relay = net.host()
        url = f"http://{relay.address}/"
        async with serving("relay", "--bind", f"{relay.address}:80", prefix=relay.prefix):
            config = {"net": {}, "relay": {"urls": [url]}, "dht": {"bootstrap_nodes": bootstrap}}
            if not has_pkarr:
                yield net, config
                return
            async with real_servers(limit=True, bind=relay.address, prefix=relay.prefix) as records:
                yield net, {**config, "pkarr": {"relays": [records.url]}}
