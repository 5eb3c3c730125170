"""A developer's laptop: container bridges, a VPN, and networks that come and go."""

import signal
from contextlib import nullcontext, suppress

import anyio
import pytest

from e2e.hosts import are_neighbors, exchange, health_of, meet, new_topic, ticket_of, until
from lab.internet import NETWORK, internet
from lab.machines import VPN_MTU, add_bridges, add_card, laptop
from lab.net import lab, needs_lab
from lab.networks import with_hosts
from peers.serve import serving
from peers.sidecar import RpcError, node

pytestmark = [pytest.mark.anyio, pytest.mark.net, needs_lab]

ALONE = {"net": {"port_mapping": False}, "enable_dht": False}


@pytest.mark.long
@pytest.mark.parametrize("interfaces", [[], ["eth0"]])
@pytest.mark.repeated
async def test_two_laptops_with_the_same_bridges_meet_nearby(interfaces):
    config = ALONE | {"enable_local": True, "local": {"interfaces": interfaces}}
    config["net"] = {"bind_v4": "0.0.0.0:4433", "port_mapping": False}
    with lab(network="192.168") as net:
        hosts = net.host(), net.host()
        for host in hosts:
            add_bridges(host)
            add_card(host, "tun0", "10.8.0.2/24")
        async with (
            node(prefix=hosts[0].prefix, config=config) as one,
            node(prefix=hosts[1].prefix, config=config) as two,
        ):
            assert await ticket_of(one, kind="address") == f"{one.endpoint_id}@{hosts[0].address}:4433"
            topic = new_topic()
            await one.join(topic)
            await two.join(topic)
            await are_neighbors(topic, one, two)


@pytest.mark.long
async def test_a_laptop_behind_a_vpn_meets_a_home_by_name():
    async with (
        internet(rtt_s=0.02, nodes=12) as (net, config),
        node(prefix=laptop(net).prefix, config=config) as roaming,
        node(prefix=net.host(nat="home").prefix, config=config) as home,
    ):
        for one in (home, roaming):
            topic = (await one.call("topic.join", topic="garden", mode="signed"))["topic_id"]
        await are_neighbors(topic, home, roaming, timeout_s=90)
        await roaming.wait("peer.state", 60, state="connected", path="direct")
        await exchange(topic, roaming, home, 1_000, size=3_000)


def fragments(host):
    names, values = (line.split() for line in host.read("/proc/net/snmp").splitlines()[:2])
    return int(values[names.index("FragCreates")])


@pytest.mark.parametrize("where", ["own interface", "further along"])
@pytest.mark.parametrize("when", ["from the start", "later"])
@pytest.mark.long
async def test_large_messages_pass_a_smaller_mtu(where, when):
    def shrink():
        net.mtu(near, VPN_MTU)
        if where == "own interface":
            near.ip(f"link set eth0 mtu {VPN_MTU}")

    with lab(delay_s=0.01) as net:
        near, far, topic = net.host(), net.host(), new_topic()
        if when == "from the start":
            shrink()
        async with (
            node(prefix=near.prefix, config=ALONE) as one,
            node(prefix=far.prefix, config=ALONE) as two,
        ):
            await meet(topic, one, two, mode="signed")
            await exchange(topic, one, two, 50, size=3_000)
            shrink()
            await exchange(topic, one, two, 50, size=3_000)
            assert fragments(near) == 0
            assert not [event for event in one.events if event["type"] == "topic.neighbor_down"]


def connections_to(host, address):
    """Return the local ends of the host's established TCP connections to ``address``."""
    remote = bytes(map(int, reversed(address.split(".")))).hex().upper()
    rows = [line.split() for line in host.read("/proc/net/tcp").splitlines()[1:]]
    return [row[1] for row in rows if row[2].startswith(remote) and row[3] == "01"]


@pytest.mark.long
async def test_a_relay_connection_lives_as_long_as_its_address():
    async def has_address(prefix):
        return any(row["address"].startswith(prefix) for row in (await one.call("node.info"))["addresses"])

    async def is_without(prefix):
        return not await has_address(prefix)

    async def is_replaced():
        return set(connections_to(host, relay.address)) - set(before)

    with lab() as net:
        relay, host = net.host(), net.host()
        config = ALONE | {"relay": {"urls": [f"http://{relay.address}/"]}}
        async with (
            serving("relay", "--bind", f"{relay.address}:80", prefix=relay.prefix),
            node(prefix=host.prefix, config=config) as one,
        ):
            await health_of(one, "relay", "ok")
            before = connections_to(host, relay.address)
            assert len(before) == 1
            for name in ("docker0", "usb0"):
                add_card(host, name, "172.17.0.1/16")
                await until(lambda: has_address("172.17."), f"address of {name}")
                host.ip(f"link del {name}")
                await until(lambda: is_without("172.17."), f"end of {name}")
                assert connections_to(host, relay.address) == before
            host.move()
            await until(is_replaced, "new connection")
            await health_of(one, "relay", "ok")


@pytest.mark.long
@pytest.mark.parametrize("relay_is", ["far", "stalled"])
async def test_addresses_are_published_only_after_the_relay_has_failed(relay_is):
    """A far relay takes about 6 s to connect and is kept over a move. A stalled one is lost for a while."""

    async def record():
        await anyio.sleep(0.25)
        try:
            found = await reader.call("discovery.resolve", endpoint_id=one.endpoint_id, sources=["dns"])
        except RpcError:
            return [], []
        return [row["address"] for row in found["addresses"]], found["relay_urls"]

    async def names_the_relay():
        addresses, relays = await record()
        assert not addresses
        return relays and (await one.call("health.get"))["components"]["relay"]["state"] == "ok"

    async def has_no_relay():
        return (await one.call("node.info"))["relay_url"] is None

    async def is_back():
        assert not await has_no_relay()
        return await names_the_relay() and set(connections_to(host, relay.address)) - set(before)

    async def names_addresses():
        return (await record())[0]

    async def names_no_address():
        addresses, relays = await record()
        return relays and not addresses

    with lab(network=NETWORK) as net:
        relay, server, host = net.host(), net.host(), net.host()
        net.far(relay, delay_s=0.6 if relay_is == "far" else 0)
        bind = ("--bind", f"{server.address}:80", "--dns", f"{server.address}:53")
        config = ALONE | {"relay": {"urls": [f"http://{relay.address}/"]}}
        config["pkarr"] = {"relays": [f"http://{server.address}"]}
        reading = ALONE | {"dns": {"servers": [f"{server.address}:53"], "origins": ["iroh.test."]}}
        async with (
            serving("pkarr-relay", *bind, prefix=server.prefix),
            serving("relay", "--bind", f"{relay.address}:80", prefix=relay.prefix) as served,
            node(prefix=server.prefix, config=reading) as reader,
            node(prefix=host.prefix, config=config) as one,
        ):
            await until(names_the_relay, "record with the relay")
            before = connections_to(host, relay.address)
            if relay_is == "far":
                host.move()
                await until(is_back, "new connection")
            else:
                served.process.send_signal(signal.SIGSTOP)
                try:
                    moved_at = anyio.current_time()
                    host.move()
                    await until(has_no_relay, "lost relay")
                    await until(names_addresses, "record with addresses")
                    # The relay is lost after 3 s and has failed after 5. A busy machine only adds to that.
                    assert anyio.current_time() - moved_at >= 5
                finally:
                    served.process.send_signal(signal.SIGCONT)
                await until(names_no_address, "record without addresses")
            await until(names_the_relay, "record with the relay after the move")
            net.far(relay, delay_s=0)
            served.process.terminate()
            await until(names_addresses, "record with addresses")


@pytest.mark.long
async def test_a_strangers_relay_name_does_not_lead_to_this_machine(tmp_path):
    """The stranger's record names a relay whose name resolves to our loopback; the host's ticket may."""

    async def connect_by_ticket():
        with suppress(RpcError):  # The relay connection is tried again at most once a second.
            return (await ours.call("peer.connect", peer=await ticket_of(stranger)))["path"]

    (tmp_path / "hosts").write_text("127.0.0.1 relay.example.org\n")
    mount = ["sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(tmp_path / "hosts")]
    url = "http://relay.example.org/"
    with lab(network=NETWORK) as net:
        host = net.host()
        prefix, records = [*host.prefix, *mount], {"pkarr": {"relays": ["http://127.0.0.1:8080"]}}
        async with (
            serving("pkarr-relay", "--bind", "127.0.0.1:8080", prefix=host.prefix),
            serving("relay", "--bind", "127.0.0.1:80", prefix=host.prefix),
            node(prefix=prefix, config=records | {"relay": {"mode": "only", "urls": [url]}}) as stranger,
            node(prefix=prefix, config=ALONE | records) as ours,
        ):
            await stranger.wait("discovery.published", sink="pkarr", ok=True)
            with pytest.raises(RpcError, match="private network"):
                await ours.call("peer.connect", peer=stranger.endpoint_id)
            assert await until(connect_by_ticket, "connection") == "relay"


@pytest.mark.long
@pytest.mark.parametrize(
    ("own_relay", "their_ip", "is_allowed"),
    [
        ("proxied.test", "198.19.0.7", True),
        ("proxied.test", "127.0.0.1", False),
        ("plain.test", "198.19.0.7", False),
        ("198.18.0.5", "198.19.0.7", False),
    ],
)
async def test_a_proxy_that_resolves_every_name_to_a_stand_in(tmp_path, own_relay, their_ip, is_allowed):
    """Such a proxy, like Clash, is recognised by the address of our own relay's name."""
    (tmp_path / "hosts").write_text(
        f"198.18.0.5 proxied.test\n127.0.0.1 plain.test\n{their_ip} theirs.test\n"
    )
    with lab(network=NETWORK) as net:
        host = net.host()
        host.ip("route add local 198.18.0.0/15 dev lo")

        def member(relay):
            config = {"pkarr": {"relays": ["http://127.0.0.1:8080"]}}
            config["relay"] = {"mode": "only", "urls": [f"http://{relay}/"], "allow_foreign": True}
            return node(prefix=[*host.prefix, *with_hosts(tmp_path / "hosts")], config=config)

        async with (
            serving("pkarr-relay", "--bind", "127.0.0.1:8080", prefix=host.prefix),
            serving("relay", "--bind", "0.0.0.0:80", prefix=host.prefix),
            serving("relay", "--bind", "0.0.0.0:81", prefix=host.prefix),
            member("theirs.test:81") as stranger,
            member(own_relay) as ours,
        ):
            for one in (stranger, ours):
                await one.wait("discovery.published", sink="pkarr", ok=True)
            with nullcontext() if is_allowed else pytest.raises(RpcError, match="private network"):
                await ours.call("peer.connect", peer=stranger.endpoint_id)
