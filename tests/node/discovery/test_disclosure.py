"""`privacy.describe` lists exactly the bytes that each sink was given."""

from __future__ import annotations

from random import Random
from typing import cast

import anyio
import pytest

from kukuri_sidecar.net.clock import Instants
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.discovery.dht import DhtRecords
from kukuri_sidecar.node.discovery.freshness import Freshness
from kukuri_sidecar.node.discovery.provider import Disclosure, Policy, disclosure_of, policy_of, select
from kukuri_sidecar.node.discovery.publisher import Publishing, RecordPublisher
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData, parse_packet
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.mutable_item import mutable_target
from kukuri_sidecar.wire.pkarr import packet_from_item
from sim.dht_service import SimDht

pytestmark = pytest.mark.anyio

OURS = SecretKey(b"\1" * 32)
LONG = tuple(SocketAddr(f"2001:db8:1111:2222:3333:4444:5555:666{number}", 40_000) for number in range(8))


def wall_ms() -> int:
    return 1_763_790_000_000 + round(anyio.current_time() * 1000)


def publisher(dht: SimDht, rng: Random, policy: Policy = "auto") -> RecordPublisher:
    return RecordPublisher(
        DhtRecords(cast("Dht", dht), OURS, Freshness(wall_ms), tuple, ttl_s=30, wall_ms=wall_ms),
        Publishing(policy, 3600),
        lambda policy: select(policy, LONG),
        emit=lambda _: None,
        rng=rng,
        instants=Instants(wall_ms),
    )


async def test_what_had_no_room_in_the_record_is_not_claimed(rng: Random) -> None:
    dht = SimDht()
    ours = publisher(dht, rng)
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(ours.run)
        await ours.publish()
        tasks.cancel_scope.cancel()
    kept = dht.item(mutable_target(OURS.endpoint_id))
    assert kept is not None
    said = parse_packet(packet_from_item(kept))
    assert 0 < len(said.addresses) < len(LONG)
    disclosed = ours.disclosed()
    assert (disclosed.sent, disclosed.last_sent_ms) == (said, wall_ms())
    assert (disclosed.policy, disclosed.effective, disclosed.kept_s) == ("auto", "direct", 7_200)


async def test_what_could_not_be_sent_was_not_disclosed(rng: Random) -> None:
    dht = SimDht(is_up=False)
    ours = publisher(dht, rng)
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(ours.run)
        assert (await ours.publish()).error == "offline"
        assert (ours.disclosed().sent, ours.disclosed().last_sent_ms) == (None, None)
        tasks.cancel_scope.cancel()


def test_of_a_provider_that_says_nothing_the_worst_is_assumed() -> None:
    class Silent:
        name = "carrier_pigeon"

        async def publish(self, data: EndpointData) -> int:
            return 1

    text = "whoever answers by carrier_pigeon sees our IP address and whom we look for"
    assert disclosure_of(Silent()) == Disclosure(text, "anyone", None, None)


@pytest.mark.parametrize("policy", ["none", "relay", "direct", "all"])
def test_a_policy_is_what_it_lets_out(policy: Policy) -> None:
    assert policy_of(select(policy, LONG, ["https://relay.example/"])) == policy
