"""Records and dials follow changes of the network and the settings, also in the middle of an operation."""

from asyncio import sleep
from math import inf

import anyio
import pytest

from kukuri_sidecar.errors import NoAddresses
from kukuri_sidecar.node.discovery.publisher import MAX_REPEATS
from kukuri_sidecar.wire.endpoint_info import EndpointData
from sim.town.changes import DIAL_S, RECORD_S, SILENT_S, dials_follow, records_follow
from sim.town.host import NO_SERVERS
from sim.town.streams import seconds_until
from sim.town.town import in_town, run
from sim.town.watched_servers import DHT, PKARRS, RELAYS, WatchedServers

ROUNDS = 8
SEEDS = [*range(6), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(6, 40))]
DIRECT = {"publish": {"dht": "direct", "dns_pkarr": "direct"}}
ONLY_PKARR = DIRECT | {"enable_dht": False}


@pytest.mark.parametrize("story_seed", SEEDS)
def test_records_show_the_present_soon_after_the_last_change(story_seed):
    run(records_follow, story_seed, ROUNDS)


@pytest.mark.parametrize("story_seed", SEEDS)
def test_a_bootstrap_peer_is_connected_soon_after_its_entry_is_right(story_seed):
    run(dials_follow, story_seed, ROUNDS)


# --- what those stories have found --------------------------------------------------------------------------


async def change(laptop, **patch):
    await laptop.call("config.set", patch=patch)


@pytest.mark.parametrize(("sink", "switch"), [("dht", "enable_dht"), ("pkarr", "enable_pkarr")])
@in_town
async def test_a_call_to_publish_ends_when_its_sink_is_switched_off(town, sink, switch):
    ada = await town.laptop(DIRECT).start()
    await sleep(10)

    async def switch_off():
        await sleep(0.01)
        await change(ada, **{switch: False})

    town.tasks.start_soon(switch_off)
    with anyio.fail_after(SILENT_S):
        answer = await ada.call("discovery.publish")
    assert not {one["sink"]: one["ok"] for one in answer["sinks"]}[sink]


@pytest.mark.parametrize(
    ("server", "patches"),
    [
        (PKARRS[0], [{"publish": {"dns_pkarr": "none"}, "pkarr": {"timeout_ms": 9_000}}]),
        (PKARRS[0], [{"pkarr": {"timeout_ms": 9_000}}, {"enable_pkarr": False}]),
        (DHT, [{"enable_dht": False}, {"publish": {"dht": "none"}}, {"enable_dht": True}]),
    ],
)
@in_town
async def test_a_source_withdraws_what_it_published_before_its_restart(town, server, patches):
    with WatchedServers(town) as servers:
        ada = await town.laptop(DIRECT).start()
        await sleep(RECORD_S)
        assert servers.record(server, ada).addresses
        for patch in patches:
            await change(ada, **patch)
        await sleep(RECORD_S)
        assert servers.record(server, ada) == EndpointData()


@in_town
async def test_a_pkarr_relay_that_has_refused_a_change_gets_it_soon(town):
    with WatchedServers(town) as servers:
        ada = await town.laptop(ONLY_PKARR | {"pkarr": {"relays": list(PKARRS)}}).start()
        await sleep(10)
        servers.pkarrs[PKARRS[1]].limit({"PUT": (0.25, 1)})
        for number in (1, 2):
            await change(ada, net={"advertise": [f"13.0.0.{number}:4000"]})
            await sleep(1.5)
        assert servers.pkarrs[PKARRS[1]].refusals
        await sleep(RECORD_S)
        assert [servers.record(url, ada).addresses[0].host for url in PKARRS] == ["13.0.0.2"] * 2


@in_town
async def test_a_pkarr_relay_that_always_refuses_costs_only_a_few_more_writes(town):
    with WatchedServers(town) as servers:
        servers.pkarrs[PKARRS[1]].limit({"PUT": (0.001, 1)})
        config = ONLY_PKARR | {"pkarr": {"relays": list(PKARRS)}, "relay": {"urls": []}}
        ada = await town.laptop(config).start()
        await sleep(10)
        ada.events.clear()
        await change(ada, net={"advertise": ["13.0.0.1:4000"]})
        await sleep(200)
        assert sum(getattr(event, "sink", None) == "pkarr" for event in ada.events) == 1 + MAX_REPEATS


@pytest.mark.parametrize("kept", [[], [PKARRS[1]]])
@in_town
async def test_a_running_look_up_follows_the_list_of_pkarr_relays(town, kept):
    with WatchedServers(town) as servers:
        ada = await town.laptop(ONLY_PKARR).start()
        ben = await town.laptop(ONLY_PKARR | {"pkarr": {"relays": [PKARRS[1]]}}, router="none").start()
        await sleep(10)
        servers.pkarrs[PKARRS[0]].limit({"GET": (0.25, 1)})
        with pytest.raises(NoAddresses):  # The next look-up is refused, and waits to be repeated.
            await ada.call("discovery.resolve", endpoint_id=ben.id)
        await change(ada, bootstrap_peers=[ben.id], relay={"mode": "disabled"})
        await sleep(0.5)
        await change(ada, pkarr={"relays": kept})
        await sleep(SILENT_S)
        servers.sent.clear()
        await sleep(DIAL_S)
        assert not [one for one in servers.sent if one.server == PKARRS[0]]
        assert bool(list(ben.sidecar.node.endpoint.connections)) == bool(kept)


@pytest.mark.parametrize("include", ["direct", "relay"])
@in_town
async def test_a_bootstrap_peer_is_dialled_at_its_new_place_while_the_old_connection_lingers(town, include):
    with WatchedServers(town):
        ada = await town.laptop(NO_SERVERS).start()
        ben = town.laptop(NO_SERVERS, router="none")
        for url in (*RELAYS, RELAYS[0], RELAYS[1]):
            ben.config["relay"] = {"urls": [url]}
            ben.move()
            await ben.start()
            await sleep(2)
            await change(ada, bootstrap_peers=[(await ben.call("node.ticket", include=include))["ticket"]])
            assert (
                await seconds_until(town, lambda: list(ben.sidecar.node.endpoint.connections), DIAL_S) < inf
            )
            await ben.kill()


@pytest.mark.parametrize(("mode", "include"), [("disabled", "relay"), ("only", "direct")])
@in_town
async def test_a_running_dial_takes_the_paths_that_a_new_relay_mode_allows(town, mode, include):
    with WatchedServers(town) as servers:
        ben = await town.laptop(NO_SERVERS | {"relay": {"urls": [RELAYS[1]]}}, router="none").start()
        ada = await town.laptop(ONLY_PKARR | {"relay": {"mode": mode}}).start()
        await sleep(5)
        servers.pkarrs[PKARRS[0]].limit({"GET": (0.25, 1)})
        with pytest.raises(NoAddresses):  # The dial lasts, as its look-up is refused.
            await ada.call("discovery.resolve", endpoint_id=ben.id)
        await change(ada, bootstrap_peers=[(await ben.call("node.ticket", include=include))["ticket"]])
        await sleep(0.5)
        await change(ada, relay={"mode": "fallback"})
        await sleep(DIAL_S)
        assert list(ben.sidecar.node.endpoint.connections)
