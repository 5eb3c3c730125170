"""A real process on a host whose IPv6 addresses are deprecated, tentative or duplicates."""

from pathlib import Path

import pytest

from e2e.groups import create, invite
from e2e.hosts import ticket_of, until
from kukuri_sidecar.node.topics.invitation import decode_invitation
from kukuri_sidecar.wire.addr import SocketAddr
from lab.net import lab, needs_lab
from lab.wire import inside
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.net, needs_lab]
ALONE = {"net": {"port_mapping": False}, "enable_dht": False}
ONLY_IPV6 = ALONE | {"net": {"port_mapping": False, "bind_v4": None}}


@pytest.fixture
def anyio_backend():
    return "asyncio"


def detect_duplicates(host):
    with inside(host.name):
        Path("/proc/sys/net/ipv6/conf/default/accept_dad").write_text("1")


async def named(host):
    return [SocketAddr.parse(row["address"]).host for row in (await host.call("node.info"))["addresses"]]


async def comes_to_name(host, *hosts):
    async def names_them():
        return await named(host) == list(hosts)

    await until(names_them, f"addresses {hosts}")


async def test_an_invitation_works_beside_seven_addresses_of_an_earlier_prefix():
    with lab() as net:
        adas, bens = net.host(), net.host()
        adas.ip(
            "addr add fd00:201::ff:1/64 dev eth0 nodad",
            *(f"addr add fd00:200::{n}/64 dev eth0 nodad preferred_lft 0" for n in range(1, 8)),
        )
        async with (
            node(prefix=adas.prefix, config=ALONE) as ada,
            node(prefix=bens.prefix, config=ONLY_IPV6) as ben,
        ):
            topic = await create(ada)
            invitation = await invite(ada, topic)
            hosts = [one.host for one in decode_invitation(invitation).hints[0].hosts]
            assert hosts == [adas.address, adas.address_v6, "fd00:201::ff:1"]
            await ben.call("topic.join", invitation=invitation)
            await ben.call("group.wait", topic_id=topic, timeout_ms=20_000)


async def test_a_deprecated_address_is_named_last_and_only_while_a_connection_uses_it():
    new = "fd00:201::ff:1"
    with lab() as net:
        adas, bens = net.host(), net.host()
        old = adas.address_v6
        async with node(prefix=adas.prefix, config=ONLY_IPV6) as ada:
            async with node(prefix=bens.prefix, config=ONLY_IPV6) as ben:
                await ben.call("peer.connect", peer=await ticket_of(ada))
                adas.ip(
                    f"addr change {old}/64 dev eth0 nodad preferred_lft 0",
                    f"addr add {new}/64 dev eth0 nodad",
                )
                await comes_to_name(ada, new, old)
                await ben.call("peer.send", endpoint_id=ada.endpoint_id, payload_b64="aGk=")
                await ada.wait("peer.message")
            await comes_to_name(ada, new)


async def test_an_address_is_named_once_it_has_passed_duplicate_address_detection():
    with lab() as net:
        adas = net.host()
        detect_duplicates(adas)
        adas.ip(
            "link add near type veth peer name far",
            "link set near up",
            "addr add fd00:202::1/64 dev near",  # It stays tentative while the cable is out.
        )
        async with node(prefix=adas.prefix, config=ONLY_IPV6) as ada:
            assert await named(ada) == [adas.address_v6]
            adas.ip("link set far up")
            await comes_to_name(ada, adas.address_v6, "fd00:202::1")
