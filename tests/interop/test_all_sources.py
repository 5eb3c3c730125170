"""Rust nodes and sidecars find each other with all discovery sources enabled, and with one of them dead.

Each source alone: test_dht_records, test_relay_records, test_local_network.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager

import anyio
import pytest

from interop.test_dht_records import PATIENCE_S, connected, probed
from lab.net import Host, Lab, lab, needs_lab
from peers.dht_server import dht_server
from peers.peer import RustPeer, rust_peer
from peers.record_servers import real_servers
from peers.sidecar import Sidecar, node

pytestmark = [
    pytest.mark.interop,
    pytest.mark.net,
    pytest.mark.anyio,
    needs_lab,
]

Places = dict[str, str]  # by source: bootstrap node, URL of the relay, `ip:port/origin`


@asynccontextmanager
async def places(net: Lab) -> AsyncIterator[Places]:
    """Run a DHT and n0's DNS server; local discovery needs no server."""
    host = net.host()
    async with (
        dht_server("--bind", f"{host.address}:6881", "--nodes", "8", prefix=host.prefix) as dht,
        real_servers(bind=host.address, prefix=host.prefix) as records,
    ):
        yield {"dht": dht.addresses[0], "pkarr": records.url, "dns": f"{records.dns}/{records.origin}"}


def ours(host: Host, places: Places) -> AbstractAsyncContextManager[Sidecar]:
    """Start a sidecar that publishes to and searches all sources."""
    server, _, origin = places["dns"].partition("/")
    config = {
        "net": {},
        "enable_local": True,
        "dht": {"bootstrap_nodes": [places["dht"]]},
        "pkarr": {"relays": [places["pkarr"]]},
        "dns": {"servers": [server], "origins": [origin]},
    }
    return node(config=config, prefix=host.prefix)


def theirs(host: Host, places: Places) -> AbstractAsyncContextManager[RustPeer]:
    """Start a Rust node that publishes to and searches all sources."""
    return rust_peer(
        bind=f"{host.address}:0",
        dht=[places["dht"]],
        publish=places["pkarr"],
        pkarr=places["pkarr"],
        dns=places["dns"],
        mdns=True,
        prefix=host.prefix,
    )


async def test_they_meet_by_all_sources_together() -> None:
    """At the end all four sources return the records of both sides."""
    with lab() as net:
        async with places(net) as all_places, ours(net.host(), all_places) as we:
            async with theirs(net.host(), all_places) as rust:
                assert (await probed(rust, we.endpoint_id))["peer"] == we.endpoint_id
            async with theirs(net.host(), all_places) as rust:
                await connected(we, rust.endpoint_id)
                address = rust.ready["addresses"][0]
                with anyio.fail_after(30):
                    await told(we, rust.endpoint_id, address, by=["dht", "dns", "local", "pkarr"])


async def told(host: Sidecar, endpoint_id: str, address: str, *, by: list[str]) -> None:
    """Wait until the given sources have reported an endpoint's address; they take different times."""
    while True:
        found = await host.call("discovery.resolve", endpoint_id=endpoint_id, until="all")
        if sorted({source for row in found["addresses"] for source in row["sources"]}) == by:
            assert [row["address"] for row in found["addresses"]] == [address]
            return
        await anyio.sleep(PATIENCE_S)


async def test_they_meet_with_any_of_the_sources_dead() -> None:
    """The dead source is a server that never answers, or blocked multicast."""
    with lab() as net:
        silent = net.host()
        net.cut([silent])
        dead = {
            "dht": f"{silent.address}:6881",
            "pkarr": f"http://{silent.address}/pkarr",
            "dns": f"{silent.address}:53/records.test.",
        }
        async with places(net) as all_places:
            for source in (*dead, "local"):
                net.multicast(source != "local")
                left = all_places | {name: place for name, place in dead.items() if name == source}
                async with (
                    ours(net.host(), left) as we,
                    theirs(net.host(), left) as one,
                    theirs(net.host(), left) as other,
                ):
                    assert (await connected(we, one.endpoint_id))["endpoint_id"] == one.endpoint_id, source
                    assert (await probed(other, we.endpoint_id))["peer"] == we.endpoint_id, source
