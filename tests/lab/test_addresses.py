"""Real processes in several homes: what a removed person and the reader of a public link learn."""

import socket
from collections import Counter
from contextlib import AsyncExitStack
from ipaddress import ip_address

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
WATCH_S = 3.0  # `anybody` shows the address sooner. The test in the town watches for minutes.


@pytest.fixture
def anyio_backend():
    return "asyncio"


async def count_packets(host, counts):
    """Count the packets that a host sends or gets, by their source address."""
    with inside(host.name):
        card = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, ALL_PROTOCOLS)
    with card:
        while True:
            await anyio.wait_readable(card)
            packet = card.recv(40)
            counts[str(ip_address(packet[12:16] if packet[0] >> 4 == 4 else packet[8:24]))] += 1


def with_public_ipv6(host):
    host.ip(f"addr add {public_ipv6(host)}/64 dev eth0 nodad", f"addr del {host.address_v6}/64 dev eth0")
    return host


def public_ipv6(host):
    return f"2a01:201::{host.number:x}:1"


@pytest.mark.parametrize("direct_with", ["known", "anybody"])
@pytest.mark.parametrize("family", ["IPv4", "IPv6"])
async def test_a_removed_member_gets_no_packet_after_a_move(tmp_path, family, direct_with):
    counts = Counter()
    async with AsyncExitStack() as stack:
        net, config = await stack.enter_async_context(internet(rtt_s=0.01, nodes=20))
        records = net.host()
        await stack.enter_async_context(
            serving("pkarr-relay", "--bind", f"{records.address}:80", prefix=records.prefix)
        )
        config |= {"pkarr": {"relays": [f"http://{records.address}/"]}}
        config |= {"enable_dht": True, "enable_pkarr": True, "net": {"port_mapping": False}}
        if family == "IPv4":  # Eve's router lets every sender in, so that her card sees what comes.
            old_home, new_home, den = net.host(nat="home"), net.host(nat="home"), net.host(nat="cone")
            ada_config = config
        else:
            old_home, new_home, den = (with_public_ipv6(net.host()) for _ in range(3))
            ada_config = config | {"net": config["net"] | {"bind_v4": None}}
        net.multicast(False)
        ben = await stack.enter_async_context(node(prefix=net.host(nat="home").prefix, config=config))
        eve = await stack.enter_async_context(node(prefix=den.prefix, config=config))
        tasks = await stack.enter_async_context(anyio.create_task_group())
        stack.callback(tasks.cancel_scope.cancel)
        tasks.start_soon(count_packets, den, counts)

        async def has_seen(home):
            return counts[home.public if family == "IPv4" else public_ipv6(home)] > 0

        async def has_relay(host):
            return bool((await host.call("node.ticket", include="relay"))["ticket"])

        async with node(prefix=old_home.prefix, config=ada_config, data_dir=str(tmp_path)) as ada:
            await until(lambda: has_relay(ada), "her relay")
            topic = await create(ada)
            await bring(ada, topic, ben)
            await bring(ada, topic, eve)
            await until(lambda: has_seen(old_home), "packets between the homes")
            await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
            await ada.call("config.set", patch={"relay": {"direct_with": direct_with}}, persist=True)

        async with node(prefix=new_home.prefix, config=ada_config, data_dir=str(tmp_path)) as ada:
            await until(lambda: has_relay(ada), "her relay")
            await eve.call("peer.connect", peer=ada.endpoint_id)
            await say(ada, topic, b"I have moved")
            await reads(ben, topic, b"I have moved")
            if direct_with == "known":
                await anyio.sleep(WATCH_S)
                assert not await has_seen(new_home)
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
