"""Real processes in several homes: what a removed person and the reader of a public link learn."""

import socket
from collections import Counter
from contextlib import AsyncExitStack

import anyio
import pytest

from e2e.groups import bring, create, invite, reads, say
from e2e.hosts import until
from kukuri_sidecar.node.topics.invitation import decode_invitation
from lab.internet import NETWORK, internet
from lab.net import lab, needs_lab
from lab.wire import inside
from peers.serve import serving
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.net, needs_lab]
ALL_PROTOCOLS = socket.htons(3)
WATCH_S = 3.0  # The default mode shows the address sooner. The test in the town watches for minutes.


@pytest.fixture
def anyio_backend():
    return "asyncio"


async def count_packets(host, counts):
    """Count the IPv4 packets that a host sends or gets, by each of their two addresses."""
    with inside(host.name):
        card = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, ALL_PROTOCOLS)
    with card:
        while True:
            await anyio.wait_readable(card)
            if (packet := card.recv(20))[0] >> 4 == 4:
                counts.update(map(socket.inet_ntoa, (packet[12:16], packet[16:20])))


@pytest.mark.parametrize("mode", ["fallback", "only"])
async def test_only_the_relay_mode_hides_a_move_from_the_removed(tmp_path, mode):
    counts = Counter()
    async with AsyncExitStack() as stack:
        net, config = await stack.enter_async_context(internet(rtt_s=0.01, nodes=20))
        records = net.host()
        await stack.enter_async_context(
            serving("pkarr-relay", "--bind", f"{records.address}:80", prefix=records.prefix)
        )
        config |= {"pkarr": {"relays": [f"http://{records.address}/"]}}
        config |= {"enable_dht": True, "enable_pkarr": True, "net": {"port_mapping": False}}
        # Eve's router lets every sender in, so that her card sees what comes to her ports.
        old_home, new_home, den = net.host(nat="home"), net.host(nat="home"), net.host(nat="cone")
        net.multicast(False)
        ben = await stack.enter_async_context(node(prefix=net.host(nat="home").prefix, config=config))
        eve = await stack.enter_async_context(node(prefix=den.prefix, config=config))
        tasks = await stack.enter_async_context(anyio.create_task_group())
        stack.callback(tasks.cancel_scope.cancel)
        tasks.start_soon(count_packets, den, counts)

        async def has_seen(home):
            return counts[home.public] > 0

        async def has_relay(host):
            return bool((await host.call("node.ticket", include="relay"))["ticket"])

        async with node(prefix=old_home.prefix, config=config, data_dir=str(tmp_path)) as ada:
            await until(lambda: has_relay(ada), "her relay")
            topic = await create(ada)
            await bring(ada, topic, ben)
            await bring(ada, topic, eve)
            await until(lambda: has_seen(old_home), "packets between the homes")
            removal = await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
            assert "address_stays_visible" in [one["code"] for one in removal["notes"]]
            patch = {"relay": {"mode": mode}, "rendezvous": {"pkarr": True}}
            await ada.call("config.set", patch=patch, persist=True)

        async with node(prefix=new_home.prefix, config=config, data_dir=str(tmp_path)) as ada:
            await until(lambda: has_relay(ada), "her relay")
            await eve.call("peer.connect", peer=ada.endpoint_id)
            await say(ada, topic, b"I have moved")
            await reads(ben, topic, b"I have moved")
            if mode == "only":
                await anyio.sleep(WATCH_S)
                assert counts[new_home.public] == 0
            else:
                await until(lambda: has_seen(new_home), "packets between the homes")


async def test_a_link_has_no_ipv6_address_that_locates_its_maker():
    public, teredo = "2a01:4f8::7", "2001:0:4136:e378:8000:63bf:f336:fefe"
    with lab(network=NETWORK) as net:
        home, no_relay = net.host(), net.host()
        home.ip(*(f"addr add {one}/64 dev eth0 nodad" for one in (public, teredo)))
        config = {
            "net": {"port_mapping": False},
            "relay": {"mode": "fallback", "urls": [f"http://{no_relay.address}/"]},
        }
        async with node(prefix=home.prefix, config=config) as ada:
            topic = await create(ada)
            personal, link = [
                {
                    host.host
                    for host in decode_invitation(await invite(ada, topic, approval=one)).hints[0].hosts
                }
                for one in (False, True)
            ]
    assert personal == {home.address, home.address_v6, public, teredo}
    assert link == {home.address_v6}
