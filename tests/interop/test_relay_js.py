"""npm pkarr writes to and reads from our relay; we find its records there and through DNS."""

from __future__ import annotations

import json

import anyio
import pytest
from anyio import to_thread

from peers.dht_js import FOLDER, install
from peers.record_server import record_server
from peers.sidecar import node

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


async def test_a_client_of_pkarr_and_a_sidecar_share_a_relay() -> None:
    await to_thread.run_sync(install)
    async with record_server() as place, node(config=place.config(pkarr=True, dns=True)) as ours:
        await ours.wait("discovery.published", sink="pkarr", ok=True)
        script = ["node", "relay.mjs", place.url, ours.endpoint_id]
        result = json.loads((await anyio.run_process(script, cwd=FOLDER, stderr=None)).stdout)
        assert result["put"] == 204
        assert result["texts"] == [["addr=1.2.3.4:7"], [f"addr={ours.info['bound'][0]}"]]
        found = await ours.call("discovery.resolve", endpoint_id=result["key"], until="all")
        (address,) = found["addresses"]
        assert (address["address"], sorted(address["sources"])) == ("1.2.3.4:7", ["dns", "pkarr"])
