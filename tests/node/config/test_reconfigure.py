"""Configuration changes while topics are joined, on the virtual clock."""

from __future__ import annotations

from collections.abc import AsyncIterator
from random import Random

import pytest

from kukuri_sidecar.errors import RateLimited
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.node.peers.receive_rate_limit import SLACK
from kukuri_sidecar.node.states import PeerState
from sim.nodes import Node, World, simulated_world, until

pytestmark = pytest.mark.anyio


@pytest.fixture
async def world(rng: Random) -> AsyncIterator[World]:
    async with simulated_world(rng) as world:
        yield world


def config(**values: object) -> Config:
    return resolve({"host": values}).config


def connected(node: Node) -> set[bytes]:
    return {peer.endpoint_id for peer in node.peers.list() if peer.state is PeerState.CONNECTED}


@pytest.mark.parametrize("most", [4, 3, 2, 1])
async def test_with_fewer_peers_allowed_the_hosts_own_ones_stay_longest(world: World, most: int) -> None:
    centre = await world.node()
    wanted, member, stranger = [await world.node() for _ in range(3)]
    await centre.join()
    await member.join(centre.hint)
    await until(lambda: centre.neighbors() == 1)
    await stranger.peers.connect(centre.hint, 5)
    await centre.peers.connect(wanted.hint, 5)
    assert connected(centre) == {wanted.id, member.id, stranger.id}
    centre.peers.configure(config(max_peers=most))
    await until(lambda: len(connected(centre)) == min(3, most))
    assert connected(centre) == {one.id for one in (wanted, member, stranger)[:most]}


async def test_other_rates_count_for_connections_that_live(world: World) -> None:
    one, other = await world.node(), await world.node()
    await one.join()
    await other.join(one.hint)
    await until(lambda: one.neighbors() == 1)
    (link,) = one.peers.links._links.values()
    limits = {"publish_per_s": 1, "messages_per_s_per_peer": 7, "bytes_per_s_per_peer": 70_000}
    for service in (one.peers, one.topics):
        service.configure(config(limits=limits))
    assert (link.intake._messages._rate, link.intake._bytes._rate) == (SLACK * 7, 70_000)
    for _ in range(2):
        assert one.publish(b"x") == "accepted"
    with pytest.raises(RateLimited):
        one.publish(b"x")


async def test_new_bootstrap_peers_are_asked_and_old_ones_no_longer_missed(world: World) -> None:
    one, other = await world.node(), await world.node()
    gone = (await world.node()).hint
    await other.join()
    one.topics.configure(config(bootstrap_peers=[f"{gone.endpoint_id.hex()}@{gone.hosts[0]}"]))
    await one.join()
    assert one.info.missing_bootstrap == (gone.endpoint_id,)
    one.topics.configure(config(bootstrap_peers=[f"{other.id.hex()}@{other.endpoint.address}"]))
    await until(lambda: one.neighbors() == 1)
    assert one.info.missing_bootstrap == ()
