"""A private DHT of libtorrent nodes in this process, each on its own loopback address."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from peers.libtorrent_net import libtorrent_net

NODES = 12
FIRST_HOST = 10  # 127.0.2.10 and up


@contextmanager
def libtorrent_network() -> Iterator[list[str]]:
    """Start the nodes and introduce them to each other; yields their addresses."""
    hosts = [f"127.0.2.{FIRST_HOST + number}" for number in range(NODES)]
    with libtorrent_net(hosts, contacts=NODES // 2) as nodes:
        yield [str(node.addr) for node in nodes]
