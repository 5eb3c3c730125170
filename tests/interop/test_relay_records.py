"""Endpoint records between real iroh 1.x and sidecars, through pkarr relays and DNS servers.

The servers are n0's, pubky's and our own.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from interop.test_dht_records import connected, probed
from peers.dht_server import dht_server
from peers.peer import rust_peer
from peers.record_server import RecordServer, record_server
from peers.record_servers import real_servers
from peers.sidecar import RpcError, Sidecar, node

pytestmark = [pytest.mark.interop, pytest.mark.anyio]

PATIENCE_S = 20.0


@pytest.fixture(params=["iroh_dns_server", "our_servers"])
async def place(request: pytest.FixtureRequest) -> AsyncIterator[RecordServer]:
    """Run n0's server, then `serve pkarr-relay --dns`; clients must not notice a difference."""
    async with real_servers() if request.param == "iroh_dns_server" else record_server() as place:
        yield place


async def published(host: Sidecar) -> None:
    """Wait until the sidecar has published its record to the relay on its own schedule."""
    await host.wait("discovery.published", sink="pkarr", ok=True, timeout_s=PATIENCE_S)


@pytest.mark.parametrize("source", ["pkarr", "dns"])
async def test_rust_finds_and_dials_a_sidecar_by_its_id_alone(place: RecordServer, source: str) -> None:
    looks = {"pkarr": place.url} if source == "pkarr" else {"dns": f"{place.dns}/{place.origin}"}
    async with node(config=place.config(pkarr=True)) as ours, rust_peer(**looks) as rust:
        await published(ours)
        assert (await probed(rust, ours.endpoint_id))["peer"] == ours.endpoint_id


@pytest.mark.parametrize("source", ["pkarr", "dns"])
async def test_a_sidecar_finds_and_dials_rust_by_its_id_alone(place: RecordServer, source: str) -> None:
    async with rust_peer(publish=place.url) as rust, node(config=place.config(**{source: True})) as ours:
        peer = await connected(ours, rust.endpoint_id)
        assert peer["address"] == rust.ready["addresses"][0]
        found = await ours.wait("discovery.peer_found", endpoint_id=rust.endpoint_id)
        assert (found["source"], found["addresses"]) == (source, rust.ready["addresses"])


async def test_the_pkarr_relay_takes_and_gives_our_records() -> None:
    """pubky's relay stores the records in the DHT, where a sidecar without any relay finds them too."""
    async with dht_server("--nodes", "8") as dht, real_servers(dht.addresses) as servers:
        assert servers.relay_url is not None
        relay = replace(servers, url=servers.relay_url)
        async with node(config=relay.config(pkarr=True)) as they, node(config=relay.config(pkarr=True)) as we:
            await published(they)
            await connected(we, they.endpoint_id)
            async with node(config=dht.config) as other:
                found = await other.call("discovery.resolve", endpoint_id=they.endpoint_id)
                assert found["addresses"] == [{"address": they.info["bound"][0], "sources": ["dht"]}]


NOBODY = "197f6b23e16c8532c6abc838facd5ea789be0c76b2920334039bfa8b3d368d61"  # n0 refuses an invalid key


async def test_the_public_limit_of_writes_is_respected() -> None:
    async with real_servers(limit=True) as place, node(config=place.config(pkarr=True)) as ours:
        await published(ours)
        errors = [(await ours.call("discovery.publish"))["sinks"][0]["error"] for _ in range(3)]
        assert errors[-1] == "rate_limited"
        with pytest.raises(RpcError) as caught:  # reading has no rate limit there
            await ours.call("discovery.resolve", endpoint_id=NOBODY)
        assert caught.value.details == {"source_errors": {"pkarr": "no_addresses"}}
