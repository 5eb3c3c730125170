"""The DHT comes back with the line, and leaves the bootstrap nodes in peace where UDP is blocked."""

from asyncio import gather, sleep
from collections import Counter
from math import inf

import pytest

from kits.cases import slow
from sim.town.town import in_town

ALONE = {"enable_pkarr": False, "relay": {"urls": []}}
WAYS = {"alone": ALONE, "relay": {"enable_pkarr": False}, "defaults": {}}
PROMISED_S = 30.0


def bootstrap(town, form):
    """Return the configuration of three bootstrap hosts. Their names resolve only while there is a line."""
    nodes = [one.split(":") for one in town.dht.bootstrap[:3]]
    town.names |= {f"{number}.dht.test": ip for number, (ip, _) in enumerate(nodes)}
    names = [f"{number}.dht.test:{port}" for number, (_, port) in enumerate(nodes)]
    return {"dht": {"bootstrap_nodes": names if form == "names" else town.dht.bootstrap[:3]}}


async def seconds_until_ok(town, laptop, component):
    """Wait for the event, as a call of ``health.get`` would itself make the node look."""
    began, seen = town.now, len(laptop.events)
    while not any(getattr(one, "changed", {}).get(component) == "ok" for one in laptop.events[seen:]):
        if town.now > began + 400:
            return inf
        await sleep(0.25)
    return town.now - began


@pytest.mark.parametrize("outage_s", [1_000, *slow(8, 22, 45, 91, 451)])
@pytest.mark.parametrize("form", ["names", "addresses"])
@pytest.mark.parametrize("ways", ["alone", "defaults"])
@in_town
async def test_a_node_that_starts_without_a_line_joins_the_dht_in_time(town, ways, form, outage_s):
    laptop = town.laptop(WAYS[ways] | bootstrap(town, form))
    laptop.router.is_up = False
    await laptop.start()
    await sleep(outage_s)
    laptop.router.is_up = True
    took_s = await seconds_until_ok(town, laptop, "dht")
    print(f"\n{ways}, {form}, {outage_s} s without a line: back in the DHT after {took_s:.1f} s")
    assert took_s < PROMISED_S


@pytest.mark.parametrize("service", ["relay", "pkarr"])
@in_town
async def test_another_service_that_returns_brings_the_dht_along(town, monkeypatch, service):
    monkeypatch.setattr("kukuri_sidecar.node.reachability.udp_monitor.DHT_RETRY_S", 3_600, raising=False)
    for bound in ("RETRY_LEAST_S", "RETRY_MOST_S"):
        monkeypatch.setattr(f"kukuri_sidecar.proto.dht.upkeep.{bound}", 3_600)
    only = {"relay": WAYS["relay"], "pkarr": {"relay": {"urls": []}}}[service]
    laptop = town.laptop(only | bootstrap(town, "names"))
    laptop.router.is_up = False
    await laptop.start()
    await sleep(60)
    laptop.router.is_up = True
    first_s, dht_s = await gather(*(seconds_until_ok(town, laptop, one) for one in (service, "dht")))
    print(f"\n{service} is back after {first_s:.1f} s, the DHT after {dht_s:.1f} s")
    assert dht_s < first_s + 5 < PROMISED_S + 5


@pytest.mark.parametrize("outage_s", [1_200, *slow(2_500)])
@in_town
async def test_the_dht_returns_after_an_outage_that_outlasts_all_contacts(town, outage_s):
    laptop = await town.laptop(ALONE | bootstrap(town, "addresses")).start()
    await sleep(30)
    laptop.router.is_up = False
    await sleep(outage_s)
    laptop.router.is_up = True
    assert await seconds_until_ok(town, laptop, "dht") < PROMISED_S


@in_town
async def test_saved_nodes_outlast_a_start_without_a_line(town):
    laptop = await town.laptop(ALONE | bootstrap(town, "names")).start()
    await sleep(30)
    await laptop.quit()
    town.names.clear()
    laptop.router.is_up = False
    await laptop.start()
    await sleep(100)
    laptop.router.is_up = True
    assert await seconds_until_ok(town, laptop, "dht") < PROMISED_S


@in_town
async def test_members_meet_by_name_soon_after_the_line_is_there(town):
    ada, ben = (town.laptop(ALONE | bootstrap(town, "names"), router="open") for _ in range(2))
    ben.router.is_up = False
    for laptop in ada, ben:
        topic = await (await laptop.start()).join(topic="garden")
    await sleep(400)
    ben.router.is_up = True
    assert await town.talk([(topic, [ada, ben])]) < PROMISED_S


@pytest.mark.parametrize("window_s", [600, *slow(3_600)])
@pytest.mark.parametrize("form", ["names", *slow("addresses")])
@pytest.mark.parametrize(("ways", "most"), [("alone", 320), ("defaults", 440)])
@in_town
async def test_blocked_udp_costs_the_bootstrap_nodes_little(town, monkeypatch, ways, most, form, window_s):
    laptop = town.laptop(WAYS[ways] | bootstrap(town, form), router="no UDP")
    packets = Counter()
    monkeypatch.setattr(laptop.router, "send", lambda _socket, _data, to: packets.update([to]))
    await laptop.start()
    await sleep(300)
    packets.clear()
    laptop.resolved.clear()
    await sleep(window_s)
    hourly = [round(count * 3_600 / window_s) for count in packets.values()]
    names = round(len(laptop.resolved) * 3_600 / window_s)
    print(f"\n{ways}, {form}: an hour has {hourly} packets to the bootstrap nodes, and {names} look-ups")
    assert 0 < max(hourly) < most
