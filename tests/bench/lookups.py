"""DHT lookup time beside libtorrent and npm bittorrent-dht, in one network of 200 nodes.

All three look up each item, one after the other. A lookup ends when the node reports the newest value;
libtorrent does so only after the 15 s timeout of the last dead node. A fifth of the nodes are dead; the
others answer after 80 ms.
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import anyio
from rows import Row, median, quantile

from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.mutable_item import mutable_target
from peers.dht_js import js_net
from peers.dht_node import fresh, our_node
from peers.dht_server import dht_server
from peers.libtorrent_net import TOLERANT, LibtorrentNode, wait_for

NETWORK = ("--nodes", "200", "--dead", "0.2", "--delay-ms", "80")
KNOWN = 8  # good contacts in the routing table before the first lookup
LookUp = Callable[[EndpointId], Awaitable[bool]]


async def look_ups(count: int) -> list[Row]:
    """Let every implementation find ``count`` items; return a row per implementation."""
    ms: dict[str, list[float]] = {}
    async with _nodes() as (publish, finders):
        for number in range(count):
            value = b"item %d" % number
            key = await publish(value)
            for name, find in finders.items():
                start = time.monotonic()
                if not await find(key):
                    raise RuntimeError(f"{name} found nothing")
                ms.setdefault(name, []).append((time.monotonic() - start) * 1000)
    return [_row(name, sample) for name, sample in ms.items()]


@asynccontextmanager
async def _nodes() -> AsyncIterator[tuple[Callable[[bytes], Awaitable[EndpointId]], dict[str, LookUp]]]:
    async with dht_server(*NETWORK) as dht:
        known = [SocketAddr.parse(address) for address in dht.addresses]
        async with (
            our_node("127.210.0.1", known) as publisher,
            our_node("127.210.1.1", known) as ours,
            js_net(1, "127.211", known[0]) as js,
        ):
            torrent = LibtorrentNode("127.212.0.1", TOLERANT)
            for address in known:
                torrent.session.add_dht_node(tuple(address))
            await anyio.to_thread.run_sync(wait_for, lambda: torrent.contacts() >= KNOWN, "contacts")
            for node in (publisher, ours):
                await node.contacts(KNOWN)

            async def publish(value: bytes) -> EndpointId:
                secret, item = fresh(value)
                await publisher.put(item)
                return secret.endpoint_id

            async def by_us(key: EndpointId) -> bool:
                return (await ours.get(key))[0] is not None

            async def by_libtorrent(key: EndpointId) -> bool:
                return (await anyio.to_thread.run_sync(torrent.get, key))[0] is not None

            async def by_js(key: EndpointId) -> bool:
                return bool((await js.do("get", node=0, target=mutable_target(key).hex())).get("v"))

            try:
                yield publish, {"ours": by_us, "libtorrent": by_libtorrent, "bittorrent-dht": by_js}
            finally:
                torrent.silence()


def _row(name: str, ms: list[float]) -> Row:
    p50, p95 = median(ms), quantile(ms, 0.95)
    value = f"p50 {p50:.0f}  p95 {p95:.0f} ms, n={len(ms)}"
    return Row(f"look-up: {name}", value, figures={"p50_ms": p50, "p95_ms": p95})


if __name__ == "__main__":
    for row in anyio.run(look_ups, 20):
        print(row)
