"""A DHT with nodes in many networks of a lab host; some of the nodes are dead.

    python tests/bench/dht_crowd.py NETWORK FIRST NETWORKS NODES DEAD

Node addresses begin with NETWORK.FIRST, like the addresses of `lab.net` hosts. Prints the addresses of some
live nodes once the network has formed; ends with stdin.
"""

from __future__ import annotations

import json
import sys
from random import SystemRandom

import anyio

from kukuri_sidecar.assembly.servers.dht_server import DhtServer, DhtServerOptions
from kukuri_sidecar.wire.addr import SocketAddr


class Crowd(DhtServer):
    def __init__(self, network: str, first: int, networks: int, options: DhtServerOptions) -> None:
        super().__init__(options, SystemRandom())
        self._network, self._first, self._networks = network, first, networks

    def _place(self, index: int) -> SocketAddr:
        number, host = self._first + index % self._networks, 1 + index // self._networks
        return SocketAddr(f"{self._network}.{number}.{host}", 6881)


async def main(network: str, first: int, networks: int, nodes: int, dead: float) -> None:
    options = DhtServerOptions(SocketAddr(f"{network}.0.1", 0), nodes=nodes, dead=dead)
    crowd = Crowd(network, first, networks, options)
    crowd.bind()
    async with anyio.create_task_group() as tasks:
        addresses = await tasks.start(crowd.run)
        print(json.dumps([str(address) for address in addresses]), flush=True)
        await anyio.to_thread.run_sync(sys.stdin.read)
        tasks.cancel_scope.cancel()


if __name__ == "__main__":
    anyio.run(main, sys.argv[1], *map(int, sys.argv[2:5]), float(sys.argv[5]))
