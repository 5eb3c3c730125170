"""The cheap attacks, for two seconds each, on loopback; `make adversary` runs all of them."""

from __future__ import annotations

import base64
import sys
from typing import Any

import pytest

from adversary.arena import let_loose
from peers.sidecar import node
from peers.swarm import TOPIC

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.skipif(sys.platform != "linux", reason="the crowd lives in 127/8, which others do not have"),
]
SECONDS = 2.0


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.mark.long
@pytest.mark.parametrize("attack", ["garbage", "holes", "streams", "lengths", "slander"])
async def test_a_topic_goes_on(attack: str) -> None:
    async with node(frozen=True) as victim, node(frozen=True) as friend:
        await victim.join(TOPIC)
        await friend.join(TOPIC, victim.address)
        await victim.wait("topic.neighbor_up", endpoint_id=friend.endpoint_id)
        figures: dict[str, Any] = {}
        await let_loose(attack, victim.address, SECONDS, figures)
        assert next(iter(figures.values())) > 0, "it did nothing"
        await friend.publish(TOPIC, b"still there")
        text = base64.b64encode(b"still there").decode()
        await victim.wait("topic.message", payload_b64=text, delivered_from=friend.endpoint_id)
        figures = await victim.call("metrics.get")
        assert [name for name, level in figures["limits"].items() if level["used"] > level["max"]] == []
