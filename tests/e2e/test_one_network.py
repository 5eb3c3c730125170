"""Discovery within one local network, on real processes."""

import pytest

from e2e.hosts import are_neighbors, new_topic, until
from e2e.mistakes import first
from lab.internet import NETWORK, dht_nodes
from lab.net import lab, needs_lab
from peers.serve import serving
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.net, pytest.mark.long, needs_lab]


def only_dht(bootstrap):
    return {
        "net": {"bind_v4": "0.0.0.0:0", "bind_v6": None, "port_mapping": False},
        "dht": {"bootstrap_nodes": bootstrap},
        "enable_pkarr": False,
        "enable_dns": False,
    }


async def test_one_dht_server_on_a_lan_is_healthy():
    with lab(network="192.168") as net:
        server, *hosts = net.host(), net.host(), net.host()
        async with (
            serving("dht", "--bind", f"{server.address}:6881", prefix=server.prefix) as dht,
            node(prefix=hosts[0].prefix, config=only_dht(dht.line["addresses"])) as ada,
            node(prefix=hosts[1].prefix, config=only_dht(dht.line["addresses"])) as ben,
        ):
            await ada.join(topic := new_topic())
            await ben.join(topic)
            await are_neighbors(topic, ada, ben)

            async def settled():
                health = await ben.call("health.get")
                return health["components"]["dht"]["state"] != "starting" and health

            health = await until(settled, "a verdict on the DHT", 60)
            assert (health["components"]["dht"]["state"], health["overall"]) == ("ok", "ok")


async def test_members_on_one_network_are_found_by_local():
    config = only_dht([]) | {"enable_dht": False, "enable_local": True}
    with lab(network="192.168") as net:
        async with (
            node(prefix=net.host().prefix, config=config) as ada,
            node(prefix=net.host().prefix, config=config) as ben,
        ):
            await ada.join(topic := new_topic())
            await ben.join(topic)
            await are_neighbors(topic, ada, ben)
            await ben.wait("discovery.peer_found", endpoint_id=ada.endpoint_id, found_by="local")
            rows = [(await one.call("peer.list"))["peers"][0] for one in (ada, ben)]
            assert {way for row in rows for way in row["found_by"]} - {"inbound"} == {"local"}


async def test_two_behind_one_router_meet_by_local_discovery():
    with lab(network=NETWORK) as net, dht_nodes(net, 10, 10) as bootstrap:
        home = net.host(nat="home")
        # The lab's routers have a hairpin, so these datagrams must vanish before they get there.
        home.ip("tuntap add wall mode tun", "link set wall up", f"route add {home.public}/32 dev wall")
        async with (
            node(prefix=home.prefix, config=only_dht(bootstrap)) as ada,
            node(prefix=home.prefix, config=only_dht(bootstrap)) as ben,
        ):
            await ada.join(topic := new_topic())
            await ben.join(topic)

            async def names_the_router():
                return await first(ben, topic) == "shared_address"

            await until(names_the_router, "the finding", 90)
            for one in (ada, ben):
                await one.call("config.set", patch={"enable_local": True})
            await are_neighbors(topic, ada, ben)
