"""How often DNS servers are queried; test_relays covers their responses."""

from __future__ import annotations

from random import Random

import anyio
import pytest

from kukuri_sidecar.errors import RateLimited
from kukuri_sidecar.node.discovery.dns import LOOKUPS_BURST, LOOKUPS_PER_S, DnsRecords
from kukuri_sidecar.proto.tally import Tally
from kukuri_sidecar.wire.ids import EndpointId

pytestmark = pytest.mark.anyio


@pytest.mark.parametrize("over", [-1, 0, 1])
async def test_so_many_look_ups_in_a_row(rng: Random, over: int) -> None:
    records = DnsRecords((), (), lambda: (), rng, Tally(), timeout_s=1)

    async def look_up() -> None:
        assert [found async for found in records.resolve(EndpointId(bytes(32)))] == []

    for _ in range(int(LOOKUPS_BURST) + min(over, 0)):
        await look_up()
    if over > 0:
        with pytest.raises(RateLimited):
            await look_up()
        await anyio.sleep(1 / LOOKUPS_PER_S)
        await look_up()
