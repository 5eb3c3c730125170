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


def address_of(home, family):
    return home.public if family == "IPv4" else public_ipv6(home)


async def has_relay(host):
    return bool((await host.call("node.ticket", include="relay"))["ticket"])


async def homes(stack, family, others, dht_nodes=20):
    """Return the configuration, Ada's old and new home with those of the others, and her configuration."""
    net, config = await stack.enter_async_context(internet(rtt_s=0.01, nodes=dht_nodes))
    records = net.host()
    await stack.enter_async_context(
        serving("pkarr-relay", "--bind", f"{records.address}:80", prefix=records.prefix)
    )
    config |= {"pkarr": {"relays": [f"http://{records.address}/"]}}
    config |= {"enable_dht": True, "enable_pkarr": True, "net": {"port_mapping": False}}
    if family == "IPv4":  # The others' routers let every sender in, so that their cards see what comes.
        hosts, ada_config = [net.host(nat=kind) for kind in ("home", "home", *["cone"] * others)], config
    else:
        hosts = [with_public_ipv6(net.host()) for _ in range(2 + others)]
        ada_config = config | {"net": config["net"] | {"bind_v4": None}}
    net.multicast(False)
    return config, hosts, ada_config


@pytest.mark.parametrize("direct_with", ["known", "anybody"])
@pytest.mark.parametrize("family", ["IPv4", "IPv6"])
async def test_a_removed_member_gets_no_packet_after_a_move(tmp_path, family, direct_with):
    counts = Counter()
    async with AsyncExitStack() as stack:
        config, (old_home, new_home, den, bens), ada_config = await homes(stack, family, 2, dht_nodes=12)
        ben = await stack.enter_async_context(node(prefix=bens.prefix, config=config))
        eve = await stack.enter_async_context(node(prefix=den.prefix, config=config))
        tasks = await stack.enter_async_context(anyio.create_task_group())
        stack.callback(tasks.cancel_scope.cancel)
        tasks.start_soon(count_packets, den, counts)

        async def has_seen(home):
            return counts[address_of(home, family)] > 0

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


@pytest.mark.slow
@pytest.mark.parametrize("family", ["IPv4", "IPv6"])
async def test_no_outsider_gets_a_packet_after_a_move(tmp_path, family):
    counts = {who: Counter() for who in ("member", "stranger", "applicant", "withdrawn", "removed", "device")}
    async with AsyncExitStack() as stack:
        config, (old_home, new_home, *dens), ada_config = await homes(stack, family, len(counts))
        others = {}
        for who, den in zip(counts, dens, strict=True):
            host = node(prefix=den.prefix, config=config, data_dir=str(tmp_path / who))
            others[who] = await stack.enter_async_context(host)
        tasks = await stack.enter_async_context(anyio.create_task_group())
        stack.callback(tasks.cancel_scope.cancel)
        for who, den in zip(counts, dens, strict=True):
            tasks.start_soon(count_packets, den, counts[who])

        async def has_entered():
            return (await others["device"].call("topic.list"))["topics"]

        async with node(prefix=old_home.prefix, config=ada_config, data_dir=str(tmp_path / "ada")) as ada:
            await until(lambda: has_relay(ada), "her relay")
            await ada.call("account.create")
            topic = await create(ada)
            await bring(ada, topic, others["member"])
            await bring(ada, topic, others["removed"])
            await others["device"].call("account.join", secret=(await ada.call("account.link"))["link"])
            await until(has_entered, "her second device")
            await others["device"].call("group.wait", topic_id=topic, timeout_ms=20_000)
            await others["applicant"].call("topic.join", invitation=await invite(ada, topic, approval=True))
            made = await ada.call("topic.invite", topic_id=topic)
            await ada.call("group.withdraw", topic_id=topic, invitation_id=made["invitation_id"])
            await others["withdrawn"].call("topic.join", invitation=made["invitation"])
            await ada.call("group.remove", topic_id=topic, endpoint_id=others["removed"].endpoint_id)
            await ada.call("account.remove", endpoint_id=others["device"].endpoint_id)

        async with node(prefix=new_home.prefix, config=ada_config, data_dir=str(tmp_path / "ada")) as ada:
            await until(lambda: has_relay(ada), "her relay")
            for host in others.values():
                await host.call("peer.connect", peer=ada.endpoint_id)
            await anyio.sleep(2 * WATCH_S)
    assert [who for who, seen in counts.items() if seen[address_of(new_home, family)]] == ["member"]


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
