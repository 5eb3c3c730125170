"""`doctor --meet` behind a router without hairpin: with all servers, with each one broken, and for leaks."""

import socket
from contextlib import asynccontextmanager
from pathlib import Path

import anyio
import pytest

from kits.cases import slow
from kits.meet_kit import NO_SOURCE, PATIENT, meet, servers
from kukuri_sidecar.terminal.meet.rows import TITLES, TRIALS
from lab.internet import NETWORK
from lab.nat import TCP, UDP
from lab.net import lab, needs_lab
from lab.wire import inside

pytestmark = [pytest.mark.anyio, pytest.mark.net, needs_lab]

EVERY_PROTOCOL, IPV4, IPV6 = 0x0003, 0x0800, 0x86DD
CLOSED = f"{NETWORK}.1.1:9"  # a port of the servers' host


@pytest.fixture
def anyio_backend():
    return "asyncio"


@asynccontextmanager
async def world(nat="home", *, has_dht=True):
    with lab(delay_s=0.01, network=NETWORK) as net:
        there = net.host()
        async with servers(there.address, there.prefix, has_dht=has_dht) as config:
            yield net.host(nat=nat), config


@asynccontextmanager
async def capture(host):
    """Collect (protocol, destination, bytes) of all that the host sends by TCP or UDP, also to itself."""
    with inside(host.name):
        tap = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(EVERY_PROTOCOL))
    tap.setblocking(False)
    packets = []

    def drain():
        while True:
            try:
                data, (_, family, direction, *_) = tap.recvfrom(65_536)
            except BlockingIOError:
                return
            if direction != socket.PACKET_OUTGOING or family not in (IPV4, IPV6):
                continue
            if family == IPV4:
                protocol, to, rest = data[9], socket.inet_ntoa(data[16:20]), data[4 * (data[0] & 15) :]
            else:
                protocol, to, rest = data[6], socket.inet_ntop(socket.AF_INET6, data[24:40]), data[40:]
            if protocol in (TCP, UDP):
                packets.append((protocol, f"{to}:{int.from_bytes(rest[2:4])}", rest))

    async def follow():
        while True:
            await anyio.wait_readable(tap)
            drain()

    with tap:
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(follow)
            yield packets
            tasks.cancel_scope.cancel()
        drain()


async def test_offline_sends_nothing_and_relay_only_shows_no_address(tmp_path):
    async with world(has_dht=False) as (host, config):
        config |= {"dht": {"bootstrap_nodes": [CLOSED]}, "net": {}, "rendezvous": {"pkarr": True}}
        async with capture(host) as packets:
            met = await meet(tmp_path, {**config, "offline": True}, "--json", prefix=host.prefix)
        assert met.having("skipped", "evidence") == dict.fromkeys(TITLES, "`offline` is true")
        assert (met.code, packets) == (1, [])

        config["relay"]["mode"], config["publish"] = "only", {"dns_pkarr": "all"}
        async with capture(host) as packets:
            met = await meet(tmp_path, config, "--json", *PATIENT, prefix=host.prefix)
    assert (met.code, met.worked) == (0, ["dns.id", "pkarr.id", "pkarr.name", "dial.relay"]), met
    reasons = {"`relay.mode` is `only`", "`bootstrap_peers` is empty"}
    assert set(met.having("skipped", "evidence").values()) == reasons
    urls = config["pkarr"]["relays"] + config["relay"]["urls"]
    allowed = {(UDP, *config["dns"]["servers"]), *((TCP, url.split("/")[2]) for url in urls)}
    assert {(protocol, to) for protocol, to, _ in packets} == allowed
    sent = b"".join(data for _, _, data in packets)
    assert b"relay=http" in sent
    assert not any(text.encode() in sent for text in ("addr=", host.address, host.public))


@pytest.mark.long
async def test_a_machine_without_a_network_fails(tmp_path):
    unplugged = ("unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh")
    config = {**NO_SOURCE, "enable_dns": True, "dns": {"servers": ["127.0.0.1:9"], "public_fallback": False}}
    met = await meet(tmp_path, config, "--json", *PATIENT, prefix=unplugged)
    assert (met.code, met.having("fail", "advice_id")) == (1, {"udp.egress": "offline"}), met


@pytest.mark.long
@pytest.mark.parametrize("nat", ["symmetric", *slow("home")])
async def test_all_ways_work_and_the_report_names_no_address(tmp_path, nat):
    async with world(nat) as (host, config):
        met = await meet(tmp_path, config, "--report", *PATIENT, prefix=host.prefix)
    assert met.code == 0, met
    assert all(f"ok      {id_}: " in met.stdout or f"warn    {id_}: " in met.stdout for id_ in TRIALS), met
    assert all(f"ok      {id_}: " in met.stdout for id_ in ("sources", "udp.egress")), met
    assert not any(text in met.stdout for text in (NETWORK, host.address, "iroh.test", str(tmp_path)))


@pytest.mark.long
async def test_the_dht_finds_a_name_although_no_dial_can_succeed(tmp_path):
    async with world() as (host, config):
        config |= {"enable_pkarr": False, "enable_local": False, "relay": {"mode": "disabled"}}
        met = await meet(tmp_path, config, "--json", *PATIENT, prefix=host.prefix)
    assert (met.code, met.worked) == (0, ["dht.id", "dht.name", "dial.direct"]), met


@pytest.mark.long
async def test_a_dead_relay_leaves_relay_only_nothing_to_publish(tmp_path):
    async with world(has_dht=False) as (host, config):
        config["relay"] = {"mode": "only", "urls": [f"http://{CLOSED}/"]}
        met = await meet(tmp_path, config, "--json", "--wait", "3", prefix=host.prefix)
    assert met.having("fail", "advice_id") == dict.fromkeys(
        ("dns.id", "pkarr.id", "dial.relay"), "relay_dead"
    )


def forbid_multicast(host):
    """Break it on the host, as the two would hear each other there even if the network dropped it."""
    with inside(host.name):
        Path("/proc/sys/net/ipv4/igmp_max_memberships").write_text("0")
        Path("/proc/sys/net/ipv6/conf/eth0/disable_ipv6").write_text("1")


BROKEN = {  # Value: (the change of a section of the configuration, the cause of each row that must fail).
    "DHT": ({"dht": {"bootstrap_nodes": [CLOSED]}}, dict.fromkeys(("dht.id", "dht.name"), "dht_hosts_dead")),
    "DNS": ({"dns": {"servers": [CLOSED]}}, {"dns.id": "dns_dead"}),
    "DNS origin": ({"dns": {"origins": ["other.iroh.test."]}}, {"dns.id": "dns_not_returned"}),
    "pkarr relay": (
        {"pkarr": {"relays": [f"http://{CLOSED}"]}},
        dict.fromkeys(("dns.id", "pkarr.id", "pkarr.name"), "pkarr_dead"),
    ),
    "relay": ({"relay": {"urls": [f"http://{CLOSED}/"]}}, {"dial.relay": "relay_dead"}),
    "multicast": ({}, dict.fromkeys(("local.id", "local.name"), "multicast_dead")),
}


@pytest.mark.long
@pytest.mark.parametrize(
    "broken", ["DHT", "pkarr relay", *slow(*sorted(BROKEN.keys() - {"DHT", "pkarr relay"}))]
)
async def test_exactly_the_rows_of_a_broken_server_fail(tmp_path, broken):
    changes, causes = BROKEN[broken]
    async with world() as (host, config):
        config |= {section: config[section] | values for section, values in changes.items()}
        if broken == "multicast":
            forbid_multicast(host)
        met = await meet(tmp_path, config, "--json", "--wait", "15", prefix=host.prefix)
    assert (met.code, met.having("fail", "advice_id")) == (1, causes), met
    assert met.worked == [id_ for id_ in TRIALS if id_ not in causes]
    assert all(met.having("fail", "advice").values())
    assert NETWORK not in met.stdout
