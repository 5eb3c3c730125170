"""A file crosses n0's relay on a slow line. That relay drops a client whose write takes 2 s, or pong 5 s."""

import os
from functools import partial

import anyio
import pytest

from e2e.hosts import are_neighbors, exchange, new_topic, ticket_of
from lab.internet import NETWORK
from lab.net import lab, needs_lab
from peers.iroh_relay import lab_relay
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.interop, pytest.mark.slow, pytest.mark.net, needs_lab]
BITS_PER_S = 128_000
DATA = os.urandom(800_000)


@pytest.fixture
def anyio_backend():
    return "asyncio"


def relay_links(host):
    """Return the local ends of the established connections to port 443 (proc_net(5))."""
    rows = map(str.split, host.read("/proc/net/tcp").splitlines())
    return {row[1] for row in rows if row[2].endswith(":01BB") and row[3] == "01"}


@pytest.mark.parametrize("buffer_s", [4, 0.3])
@pytest.mark.parametrize("side", [0, 1], ids=["sender", "receiver"])
async def test_a_file_fills_the_line_and_the_relay_keeps_both(tmp_path, side, buffer_s):
    (tmp_path / "file").write_bytes(DATA)
    with lab(delay_s=0.02, network=NETWORK) as net:
        homes = net.host(nat="home"), net.host(nat="home")
        async with lab_relay(net.host()) as relay:
            start = partial(node, config={"net": {}, "relay": {"urls": [relay.url], "mode": "only"}})
            async with (
                start(prefix=relay.trusting(homes[0])) as ada,
                start(prefix=relay.trusting(homes[1])) as ben,
            ):
                await ada.wait("node.changed", relay_url=relay.url)
                await ada.join(topic := new_topic(), mode="signed")
                await ben.join(topic, await ticket_of(ada), mode="signed")
                await are_neighbors(topic, ada, ben)
                ticket = (await ada.call("blob.add", path=str(tmp_path / "file")))["ticket"]
                net.line(homes[side], bits_per_s=BITS_PER_S, buffer_s=buffer_s)
                links, began = list(map(relay_links, homes)), anyio.current_time()
                request = await ben.send("blob.get", ticket=ticket, path=str(tmp_path / "copy"))
                for _ in range(5):
                    await anyio.sleep(3)
                    await exchange(topic, ada, ben, 1)
                await ben.answer(request, 180)
                used = 8 * len(DATA) / (anyio.current_time() - began) / BITS_PER_S
                print(f"{used:.0%} of the line")
                assert (tmp_path / "copy").read_bytes() == DATA
                assert all(links)
                assert list(map(relay_links, homes)) == links
                assert not [one for one in ada.events + ben.events if one["type"] == "topic.neighbor_down"]
                assert used > 0.55


async def test_an_idle_client_whose_pong_would_be_late_is_kept():
    with lab(delay_s=0.02, network=NETWORK) as net:
        home = net.host(nat="home")
        async with lab_relay(net.host()) as relay:
            config = {"net": {}, "relay": {"urls": [relay.url], "mode": "only"}}
            async with node(prefix=relay.trusting(home), config=config) as ada:
                await ada.wait("node.changed", relay_url=relay.url)
                links = relay_links(home)
                for delay_s, seconds in ((3, 20), (5.5, 45)):  # Somebody's download fills the buffer.
                    net.line(home, delay_s=delay_s, up={"delay_s": 0})
                    await anyio.sleep(seconds)
                assert links & relay_links(home)
