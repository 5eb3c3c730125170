"""A host with two addresses answers from the one that was dialled."""

import socket
import subprocess
import sys
from contextlib import closing
from select import select

import anyio
import pytest

from kukuri_sidecar.net import source_addresses
from kukuri_sidecar.net.dns_server import DnsServer
from kukuri_sidecar.net.udp import UdpCounters, UdpSocket
from kukuri_sidecar.wire.addr import SocketAddr
from lab.net import lab, needs_lab
from lab.wire import inside

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="other systems choose the address")
ANY, FIRST, SECOND = SocketAddr("0.0.0.0", 0), "127.0.0.1", "127.0.0.2"


def new_client():
    client = socket.socket(type=socket.SOCK_DGRAM)
    client.bind((FIRST, 0))
    return client


def dial(client, server, host):
    client.sendto(b"?", (host, server.address.port))
    assert select([server._socket], [], [], 5)[0]
    assert server.drain() == [(b"?", client.getsockname()[:2])]


def sources(server, client, count=1):
    client.settimeout(5)
    assert server.send_run([b"!"] * count, client.getsockname()[:2]) == 0
    return {client.recvfrom(9)[1][0] for _ in range(count)}


@pytest.mark.net
@needs_lab
@pytest.mark.parametrize("is_v6", [False, True])
def test_answers_come_from_the_dialled_address_while_it_exists(is_v6):
    with lab() as net:
        host, other = net.host(), net.host()
        first = host.address_v6 if is_v6 else host.address
        second = first[:-1] + "2"
        entry = f"{second}/{64 if is_v6 else 16} dev eth0"
        with (
            other.udp(is_v6=is_v6) as client,
            inside(host.name),
            closing(UdpSocket(SocketAddr("::", 0) if is_v6 else ANY, UdpCounters())) as server,
        ):
            could_segment = server._can_segment
            for count in (1, 3):
                host.ip(f"addr add {entry}" + (" nodad preferred_lft 0" if is_v6 else ""))
                # The kernel installs an IPv6 address a moment later.
                local = ["ip", "-n", host.name, "route", "get", second]
                assert any(subprocess.check_output(local).startswith(b"local") for _ in range(1_000))
                for dialled in (second, first, second):
                    dial(client, server, dialled)
                    assert sources(server, client, count) == {dialled}
                host.ip(f"addr del {entry}")
                assert sources(server, client, count) == {first}
            assert server._can_segment == could_segment


@pytest.mark.net
@needs_lab
@pytest.mark.parametrize(
    ("cable", "vpn"),
    [
        ("10.201.1.2/16", "10.201.1.3/32"),
        ("10.201.1.2/22", "10.201.1.3/24"),
        ("fd00:201::1:2/128 nodad", "fd00:201:0:1::1:3/64 nodad"),
    ],
    ids=["the same network", "the peer's network", "IPv6"],
)
def test_the_source_stays_when_a_cable_is_plugged_in_but_follows_a_vpn(monkeypatch, cable, vpn):
    monkeypatch.setattr(source_addresses, "monotonic", lambda: now)
    now, is_v6 = 0, ":" in cable
    with lab() as net:
        host, other = net.host(), net.host()
        wifi = host.address_v6 if is_v6 else host.address
        with (
            other.udp(is_v6=is_v6) as client,
            inside(host.name),
            closing(UdpSocket(SocketAddr("::", 0) if is_v6 else ANY, UdpCounters())) as server,
        ):

            def route_from(entry):
                new, peer = entry.partition("/")[0], client.getsockname()[0]
                host.ip(f"addr add {entry} dev eth0", f"route replace {peer} dev eth0 src {new}")
                return new

            dial(client, server, wifi)
            route_from(cable)
            for count in (1, 3):
                assert sources(server, client, count) == {wifi}
                now += 1
            tunnel = route_from(vpn)
            for count in (1, 3):
                dial(client, server, wifi)
                assert sources(server, client, count) == {tunnel}
                now += 1


def test_a_flood_asks_the_routes_once_a_second(monkeypatch):
    asked, routed_source = [], source_addresses._routed_source
    monkeypatch.setattr(source_addresses, "monotonic", lambda: now)
    monkeypatch.setattr(
        source_addresses, "_routed_source", lambda *to: asked.append(now) or routed_source(*to)
    )
    with closing(UdpSocket(ANY, UdpCounters())) as server, new_client() as client:
        for step in range(150):
            now = step / 50
            dial(client, server, FIRST)
            assert sources(server, client) == {FIRST}
    assert asked == [0, 1, 2]


@pytest.mark.parametrize(("most", "source"), [(1, FIRST), (2, SECOND), (3, SECOND)])
def test_a_full_table_forgets_a_peer_until_it_sends_again(monkeypatch, most, source):
    monkeypatch.setattr(source_addresses, "MAX_PEERS", most)
    with closing(UdpSocket(ANY, UdpCounters())) as server, new_client() as one, new_client() as two:
        dial(one, server, SECOND)
        dial(two, server, SECOND)
        assert (sources(server, one), sources(server, two)) == ({source}, {SECOND})
        dial(one, server, SECOND)
        assert sources(server, one) == {SECOND}


@pytest.mark.parametrize(("over_s", "source"), [(-1, SECOND), (0, FIRST), (1, FIRST)])
def test_the_system_chooses_again_for_a_silent_peer(monkeypatch, over_s, source):
    monkeypatch.setattr(source_addresses, "monotonic", lambda: now)
    with closing(UdpSocket(ANY, UdpCounters())) as server, new_client() as client:
        now = 0
        dial(client, server, SECOND)
        now += 50
        dial(client, server, SECOND)
        now += source_addresses.SILENCE_S + over_s
        assert sources(server, client) == {source}


@pytest.mark.net
@needs_lab
@pytest.mark.anyio
async def test_the_dns_server_answers_from_the_dialled_address():
    async def echo(query, *_):
        return query

    server = DnsServer(ANY, echo)
    with lab() as net, inside(net.host().name), new_client() as client, anyio.fail_after(5):
        dialled = SECOND, (await server.bind()).port
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(server.run)
            client.sendto(b"?", dialled)
            await anyio.wait_readable(client)
            tasks.cancel_scope.cancel()
        assert client.recvfrom(9) == (b"?", dialled)
