"""Catching up is not called ended while data still flows. Times are those of the virtual clock."""

import anyio
import pytest

from kukuri_sidecar.node.config.fields import BandwidthConfig
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import JoinRequest
from rooms.history.test_exchange import FOREVER, synced
from rooms.history.test_paths import member, provider
from sim.devices import Device
from sim.nodes import TOPIC

pytestmark = pytest.mark.anyio


def capped(one):
    one.peers.links.bandwidth.configure(BandwidthConfig(up_bytes_per_s=8_192))


async def with_state(one, *others):
    hints = tuple(other.hint for other in others)
    await one.topics.join(
        JoinRequest(TOPIC, None, hints, Mode.SIGNED, 262_144, history=FOREVER.as_named(), state_bytes=0)
    )
    return Device(one)


@pytest.mark.long
async def test_history_and_state_share_a_capped_line(village):
    old = await with_state(await provider(village, 2, 250_000))
    for key in "ab":
        await old.set({key: bytes(200_000)})
    capped(old.member)
    new = await with_state(await village.member(), old.member)
    await anyio.sleep(150)
    assert (synced(new.member)[0], new.synced[0]) == ((True, False), (True, False))
    assert (len(new.member.kept), len(await new.map())) == (2, 2)


@pytest.mark.long
async def test_a_neighbour_that_never_offers_its_history_is_given_up(village):
    old = await provider(village, 1, 10)
    old.history.sender._write = lambda *_: None
    new = await member(village, old)
    await anyio.sleep(44)
    assert synced(new) == []
    await anyio.sleep(2)
    assert synced(new) == [(False, False)]
