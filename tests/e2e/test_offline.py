"""The offline switch, seen from the router's side of the cable and by other nodes."""

import socket
from contextlib import ExitStack, suppress

import anyio
import pytest

from e2e.hosts import until
from e2e.test_port_mapping import BY_PCP, closed, opened
from lab.router import HOME, WORLD, home, needs_router
from lab.wire import inside
from peers.dht_server import dht_server
from peers.serve import serving
from peers.sidecar import RpcError, node

pytestmark = pytest.mark.anyio

TOPIC = "ab" * 32
ETH_P_IP = 0x0800
DNS, HTTP, RELAY, DHT, MDNS = 53, 80, 3340, 6881, 5353
QUIET_S = 2.5  # longer than the first retransmission of DNS, DHT and QUIC


def ports_written_to(tap):
    """Leave out what the system sends for sockets that are closed: bare TCP segments, ICMP and IGMP."""
    ports = set()
    with suppress(BlockingIOError):
        while packet := tap.recv(65536):
            body = packet[4 * (packet[0] & 15) :]
            is_tcp = packet[9] == socket.IPPROTO_TCP and (body[13] & 2 or len(body) > 4 * (body[12] >> 4))
            if packet[12:16] == socket.inet_aton(HOME) and (is_tcp or packet[9] == socket.IPPROTO_UDP):
                ports.add(int.from_bytes(body[2:4]))
    return ports


async def kind_of(call):
    with pytest.raises(RpcError) as caught:
        await call
    return caught.value.kind


@needs_router
@pytest.mark.net
@pytest.mark.long
@pytest.mark.parametrize(
    "router",
    [
        pytest.param({**BY_PCP, "max_lifetime": 600}, id="pcp"),
        pytest.param({"enable_natpmp": "no"}, id="upnp"),
    ],
)
async def test_nothing_leaves_by_any_path_and_all_paths_come_back(router):
    with home(**router) as net, ExitStack() as stack:
        with inside(net.router.name):
            tap = stack.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM))
            tap.bind(("lan", ETH_P_IP))
            tap.setblocking(False)
        with inside(net.outside.name):  # These never answer, so requests are under way at the switch.
            stack.enter_context(socket.create_server((WORLD, HTTP)))
            stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind((WORLD, DNS))
        config = {
            "offline": True,
            "net": {"bind_v6": None},
            "enable_local": True,
            "dht": {"bootstrap_nodes": [f"{WORLD}:{DHT}"]},
            "dns": {"servers": [f"{WORLD}:{DNS}"], "origins": ["lab.test."]},
            "pkarr": {"relays": [f"http://{WORLD}/pkarr"]},
            "relay": {"urls": [f"http://{WORLD}:{RELAY}/"]},
        }
        async with (
            dht_server("--bind", f"{WORLD}:{DHT}", prefix=net.outside.prefix),
            serving("relay", "--bind", f"{WORLD}:{RELAY}", prefix=net.outside.prefix),
            node(
                prefix=net.outside.prefix, config={"net": {"bind_v4": f"{WORLD}:4000", "bind_v6": None}}
            ) as ada,
            node(prefix=net.inside.prefix, config=config) as ben,
        ):

            async def come_online():
                await ben.call("node.set_offline", offline=False)
                await ben.wait("topic.neighbor_up")
                await opened(ben)
                await ben.send("discovery.resolve", endpoint_id=ada.endpoint_id)
                seen = set()

                async def has_used_all():
                    seen.update(ports_written_to(tap))
                    return seen >= {DNS, HTTP, RELAY, DHT, MDNS, 5351, 4000}

                await until(has_used_all, "packets on every path")

            async def try_everything():
                await ben.join(TOPIC, ada.address)
                await ben.call("topic.join", topic="by name")
                await ben.call("discovery.publish")
                await ben.call("config.set", patch={"bootstrap_peers": [ada.address], "enable_dht": True})
                assert (
                    await kind_of(ben.call("discovery.resolve", endpoint_id=ada.endpoint_id))
                    == "no_addresses"
                )
                assert await kind_of(ben.call("peer.connect", peer=ada.address)) == "offline"
                assert await kind_of(ben.call("diagnostics.run")) == "offline"
                with inside(net.router.name), socket.socket(type=socket.SOCK_DGRAM) as udp:
                    unknown_quic_version = b"\xc0\x0a\x0a\x0a\x0a\x08" + bytes(1200)
                    udp.sendto(unknown_quic_version, (HOME, int(ben.info["bound"][0].rpartition(":")[2])))

            await ada.join(TOPIC)
            await try_everything()
            assert ports_written_to(tap) == set()
            await come_online()
            checking = await ben.send("diagnostics.run")
            await ben.wait("diagnostics.result")
            await ben.call("node.set_offline", offline=True)
            ports_written_to(tap)
            assert await kind_of(ben.answer(checking)) == "offline"
            await try_everything()
            await anyio.sleep(QUIET_S)
            assert ports_written_to(tap) == set()
            await closed(net)
            await ada.wait("topic.neighbor_down")
            await come_online()


@pytest.mark.long
async def test_a_relayed_node_says_goodbye_hides_its_address_and_returns_despite_back_offs():
    async with serving("relay", "--bind", "127.0.0.1:0") as relay:
        config = {
            "relay": {"mode": "only", "urls": [f"http://{relay.line['addresses'][0]}/"]},
            "connect": {"backoff_min_ms": 60_000},
        }
        async with node(config=config) as ada, node(config=config) as ben:

            async def ticket():
                return (await ada.call("node.ticket"))["ticket"]

            await ada.join(TOPIC)
            await ben.join(TOPIC, await until(ticket, "home relay"))
            await ben.wait("topic.neighbor_up")
            await ben.call("node.set_offline", offline=True)
            await ada.wait("topic.neighbor_down")
            info = await ben.wait("node.changed", working_offline=True, relay_url=None)
            assert (info["online"], info["addresses"]) == ("offline", [])
            assert (await ben.call("config.get"))["config"]["relay"]["urls"] == config["relay"]["urls"]
            await ben.call("identity.rotate")
            assert await kind_of(ben.call("peer.connect", peer=ada.endpoint_id)) == "offline"
            await ben.publish(TOPIC, b"queued", if_isolated="queue")
            await ben.call("node.set_offline", offline=False)
            assert await ada.wait_messages(TOPIC, 1) == [b"queued"]
