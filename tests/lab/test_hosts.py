"""Hosts that differ from a developer's: one whose network is restarted, and one with only IPv6."""

import json
import socket
import subprocess
import sys
from contextlib import ExitStack

import anyio
import pytest

from e2e.hosts import are_neighbors, until
from kits.cases import slow
from kukuri_sidecar.net.interfaces import links
from kukuri_sidecar.net.multicast import GROUPS, PORT, GroupSocket
from lab.machines import nginx
from lab.net import lab, needs_lab
from lab.wire import inside
from peers.serve import serving
from peers.sidecar import LOOPBACK, node

pytestmark = [pytest.mark.anyio, pytest.mark.net, needs_lab]
NEARBY = {"enable_local": True, "enable_dht": False, "net": {"bind_v6": None, "port_mapping": False}}


@pytest.fixture
def anyio_backend():
    return "asyncio"


def plug(one, other, name):
    """Join two hosts by a new cable, so quickly that ``one`` is never seen without its address."""
    old = [f"link del {name}"] if name in one.read("/proc/net/dev") else []
    new = f"link add {name} type veth peer name {name} netns {other.name}"
    one.ip(*old, new, f"addr add 192.168.77.1/24 dev {name}", f"link set {name} up")
    other.ip(f"addr add 192.168.77.2/24 dev {name}", f"link set {name} up")


def only_ipv6(host):
    host.ip(f"addr del {host.address}/16 dev eth0")
    return host


@pytest.mark.long
@pytest.mark.parametrize("name", ["lan0", "virbr0"])
async def test_local_discovery_follows_an_interface_that_is_made_anew(name):
    with lab() as net:
        here, there = net.host(), net.host()
        net.multicast(False)
        plug(here, there, name)
        async with node(prefix=here.prefix, config=NEARBY) as ada:
            topic = (await ada.call("topic.join", topic="garden"))["topic_id"]
            await anyio.sleep(3)  # Its first announcements would open the sockets anew.
            plug(here, there, name)
            async with node(prefix=there.prefix, config=NEARBY) as ben:
                await ben.call("topic.join", topic="garden")
                began = anyio.current_time()
                await are_neighbors(topic, ada, ben)
                print(f"\n{name}: met after {anyio.current_time() - began:.1f} s")
                assert anyio.current_time() - began < 10


async def test_a_host_with_two_networks_hears_every_neighbour():
    senders, heard = 16, []
    with lab() as net, ExitStack() as stack:
        here, there = net.host(), net.host()
        plug(here, there, "lan0")
        with inside(here.name):
            ours = {one.name: GroupSocket(one, socket.AF_INET) for one in links() if one.name != "lo"}
        for udp in ours.values():
            stack.callback(udp.close)
        for _ in range(senders):  # The kernel would choose a socket by the sender's address and port.
            with inside(there.name), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
                udp.bind(("192.168.77.2", 0))
                udp.sendto(b"hello", (GROUPS[socket.AF_INET], PORT))
        with anyio.move_on_after(5) as scope:
            await ours["lan0"].run(lambda *one: (heard.append(one), len(heard) == senders and scope.cancel()))
    assert len(heard) == senders


@pytest.mark.parametrize("mode", ["relay", *slow("pkarr-relay", "keeper")])
async def test_a_server_with_only_ipv6_listens_on_the_loopback_of_ipv4(tmp_path, mode):
    options = ["--bind", "127.0.0.1:3340"]
    if mode == "keeper":
        (config := tmp_path / "config.json").write_text(json.dumps(LOOPBACK))
        options = ["--enrol", "--data-dir", str(tmp_path / "profile"), "--config", str(config)]
    with lab() as net:
        host = only_ipv6(net.host())
        async with serving(mode, *options, "--status", "9090", prefix=host.prefix):
            connect = "import socket; socket.create_connection(('127.0.0.1', 9090))"
            await anyio.run_process([*host.prefix, sys.executable, "-c", connect], stderr=subprocess.STDOUT)


@pytest.mark.long
@pytest.mark.needs("debian")
async def test_nginx_at_an_ipv6_address_passes_our_requests_on(tmp_path):
    with lab() as net:
        server, client = only_ipv6(net.host()), only_ipv6(net.host())
        url = f"http://[{server.address_v6}]"
        config = {"relay": {"urls": [f"{url}:8080/"]}, "pkarr": {"relays": [f"{url}/"]}, "enable_dht": False}
        with nginx(server, tmp_path, {8080: "[::1]:3340", 80: "[::1]:3341"}):
            async with (
                serving("relay", "--bind", "[::1]:3340", "--url", f"{url}:8080/", prefix=server.prefix),
                serving("pkarr-relay", "--bind", "[::1]:3341", prefix=server.prefix),
                node(prefix=client.prefix, config=config | {"net": {"port_mapping": False}}) as ada,
            ):

                async def has_relay():
                    return (await ada.call("node.info"))["relay_url"]

                await until(has_relay, "relay", 10)
                published = await ada.call("discovery.publish", sinks=["pkarr"])
                assert [one["ok"] for one in published["sinks"]] == [True]
