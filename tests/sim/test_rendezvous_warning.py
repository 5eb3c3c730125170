"""A setting that ends meeting at the pkarr relays by the way says so."""

import pytest

from sim.town.town import in_town

NO_DHT = {"enable_dht": False}


def fields(warnings):
    return [one.partition(":")[0] for one in warnings if "`rendezvous.pkarr`" in one]


@pytest.mark.parametrize(
    ("config", "wanted"),
    [
        (NO_DHT, ["enable_dht"]),
        ({"publish": {"dht": "none"}}, ["publish.dht"]),
        ({"publish": {"dns_pkarr": "none"}}, ["publish.dns_pkarr"]),
        ({"rendezvous": {"schemes": ["tracker"]}}, ["rendezvous.schemes"]),
        (NO_DHT | {"rendezvous": {"pkarr": True}}, []),
        (NO_DHT | {"rendezvous": {"pkarr": False}}, []),
        (NO_DHT | {"rendezvous": {"schemes": []}}, []),
        (NO_DHT | {"enable_pkarr": False}, []),
        (NO_DHT | {"pkarr": {"relays": []}}, []),
        ({"offline": True}, []),
    ],
    ids=str,
)
@in_town
async def test_the_start_and_a_change_name_the_cause(town, config, wanted):
    ada, ben = await town.laptop(config).start(), await town.laptop().start()
    assert fields(ada.sidecar.node.opened.warnings) == wanted
    assert fields((await ben.call("config.set", patch=config))["warnings"]) == wanted
    assert (await ben.call("config.set", patch={"max_peers": 9}))["warnings"] == []


@in_town
async def test_a_dht_of_ones_own_beside_the_public_pkarr_relay(town):
    ada = await town.laptop().start()
    patch = {"pkarr": {"relays": ["https://dns.iroh.link/pkarr"]}}
    told = await ada.call("config.set", patch=patch, dry_run=True)  # It asks no server.
    assert fields(told["warnings"]) == ["dht.bootstrap_nodes"]
