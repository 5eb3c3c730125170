"""Sidecars that know nothing but ids meet through a relay and a DNS server of their own."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from peers.record_server import RecordServer, record_server
from peers.sidecar import RpcError, node

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture
async def place() -> AsyncIterator[RecordServer]:
    async with record_server() as place:
        yield place


@pytest.mark.parametrize("source", ["pkarr", "dns"])
@pytest.mark.repeated
async def test_an_id_is_enough_with_one_source_alone(place: RecordServer, source: str) -> None:
    async with (
        node(config=place.config(pkarr=True)) as they,
        node(config=place.config(**{source: True})) as we,
    ):
        await they.wait("discovery.published", sink="pkarr", ok=True)
        peer = await we.call("peer.connect", peer=they.endpoint_id)
        assert peer["address"] == they.info["bound"][0]
        (row,) = (await we.call("peer.list", endpoint_id=they.endpoint_id))["peers"]
        assert source in row["origins"]
        assert row["found_by"] == ["ticket", source]
        await we.wait("discovery.peer_found", endpoint_id=they.endpoint_id, found_by=source)


@pytest.mark.long
async def test_both_say_who_told_what(place: RecordServer) -> None:
    async with (
        node(config=place.config(pkarr=True)) as they,
        node(config=place.config(pkarr=True, dns=True)) as we,
    ):
        await they.wait("discovery.published", sink="pkarr", ok=True)
        found = await we.call("discovery.resolve", endpoint_id=they.endpoint_id, until="all")
        (address,) = found["addresses"]
        assert (address["address"], sorted(address["sources"])) == (they.info["bound"][0], ["dns", "pkarr"])
        assert sorted(found["latency_ms"]) == ["dns", "pkarr"]
        with pytest.raises(RpcError) as caught:
            await we.call("discovery.resolve", endpoint_id="ab" * 32)
        assert caught.value.details == {"source_errors": {"dns": "no_addresses", "pkarr": "no_addresses"}}


async def test_what_may_not_be_said_is_not_published(place: RecordServer) -> None:
    config = place.config(pkarr=True) | {"publish": {"dns_pkarr": "relay"}}
    async with node(config=config) as silent:
        (sink,) = (await silent.call("discovery.publish", sinks=["pkarr"]))["sinks"]
        assert (sink["ok"], sink["error"]) == (False, "no_addresses")
