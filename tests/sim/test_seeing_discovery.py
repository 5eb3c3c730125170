"""What metrics, health and the diagnosis say about searches, on whole nodes."""

from asyncio import sleep
from math import inf

import pytest

from kits.discovery_kit import ONLY_DHT, ONLY_PKARR, TRACKER, short_ticket
from kukuri_sidecar.assembly.insight.health import GRACE_S
from kukuri_sidecar.node.dht.dht import MANY_SILENT
from kukuri_sidecar.wire import bencode
from kukuri_sidecar.wire.addr import SocketAddr
from sim.town.host import NO_SERVERS
from sim.town.servers import RELAY_URL
from sim.town.town import in_town


async def findings(laptop, topic):
    return (await laptop.call("topic.diagnose", topic_id=topic))["findings"]


async def codes(laptop, topic):
    return [one["code"] for one in await findings(laptop, topic)]


def one_dht_node(town, silent=0):
    """Shrink the DHT to one node, which names ``silent`` others, and return the configuration for it."""
    ask = town.dht.ask
    named = b"".join(bytes([n]) * 20 + bytes([20 + n, 1, 1, 1, 0, 99]) for n in range(1, 1 + silent))

    def ask_the_only_node(data, source, to):
        cause, answer = ask(data, source, to)
        answer = bencode.decode(answer)
        answer[b"r"][b"nodes"] = named
        return cause, bencode.encode(answer)

    town.dht.ask = ask_the_only_node
    return ONLY_DHT | {"dht": {"bootstrap_nodes": town.dht.bootstrap[:1]}}


# --- the time of a search by name ---------------------------------------------------------------------------


@pytest.mark.parametrize(("config", "source"), [(ONLY_DHT, "dht"), (TRACKER, "dht"), (ONLY_PKARR, "pkarr")])
@in_town
async def test_a_search_by_name_is_timed_without_the_wait_for_a_second_member(town, config, source):
    ada, ben = [await town.laptop(config, router="open").start() for _ in range(2)]
    times = {ada: [], ben: []}
    for laptop, noted in times.items():  # The metrics alone would not tell these from look-ups by id.
        rendezvous = laptop.sidecar.node.rendezvous
        rendezvous.on_found = lambda *one, noted=noted, note=rendezvous.on_found: (
            noted.append(one),
            note(*one),
        )
    topic = await ada.join(topic="garden")
    await sleep(40)
    assert (await ada.call("metrics.get"))["discovery_latency"] is None
    await ben.join(topic="garden")
    assert await town.talk([(topic, [ada, ben])]) < inf
    await sleep(45)
    assert [name for name, _ in times[ben]] == [source]
    assert all(0 < seconds < 10 for _, seconds in times[ada] + times[ben])
    metrics = await ben.call("metrics.get")
    assert metrics["discovery_latency"] == metrics["discovery_latency_ms"][source]["last"] > 0


@in_town
async def test_an_address_that_does_not_answer_is_no_successful_search(town):
    ada, ben = [await town.laptop(ONLY_DHT).start() for _ in range(2)]
    await ada.join(topic="garden")
    await sleep(10)
    await ada.kill()
    topic = await ben.join(topic="garden")
    await sleep(20)
    assert await codes(ben, topic) == ["alone", "members_unreachable"]
    assert (await ben.call("metrics.get"))["discovery_latency"] is None


# --- a bootstrap peer outside the topic ---------------------------------------------------------------------


@pytest.mark.parametrize("is_configured", [True, False])
@in_town
async def test_a_bootstrap_peer_outside_the_topic_introduces_nobody(town, is_configured):
    hub = await town.laptop(NO_SERVERS, router="none").start()
    named = [await short_ticket(hub)]
    config = NO_SERVERS | {"bootstrap_peers": named if is_configured else []}
    pair = [await town.laptop(config, router="none").start() for _ in range(2)]
    for one in pair:
        topic = await one.join(topic="garden", bootstrap=None if is_configured else named)
    assert await town.talk([(topic, pair)], 20) == inf
    first, *others = await findings(pair[0], topic)
    assert (first["code"], first["peers"]) == ("peer_not_in_room", [hub.id])
    assert "introduces nobody" in first["message"]
    if is_configured:
        assert "password" not in str([first, others])
    await hub.join(topic="garden")
    assert await town.talk([(topic, pair)]) < inf


@in_town
async def test_such_a_peer_hides_neither_a_wrong_password_nor_an_absent_member(town):
    hub, away = [await town.laptop(NO_SERVERS, router="none").start() for _ in range(2)]
    ada = await town.laptop(ONLY_DHT | {"bootstrap_peers": [await short_ticket(hub)]}).start()
    member = await short_ticket(away)
    await away.quit()
    lonely, left = await ada.join(topic="garden"), await ada.join(topic="shed", bootstrap=[member])
    await sleep(20)
    assert await codes(ada, lonely) == ["alone", "peer_not_in_room"]
    first, *_ = await findings(ada, left)
    assert (first["code"], first["peers"]) == ("members_unreachable", [away.id])


# --- two behind one router ----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("named", "patch"),
    [
        ("`rendezvous.pkarr`", {"rendezvous": {"pkarr": True}}),
        ("`relay.urls`", {"relay": {"urls": [RELAY_URL]}}),
        ("`tracker`", {"rendezvous": {"schemes": ["announce", "tracker"]}}),
    ],
)
@in_town
async def test_two_behind_one_router_meet_by_each_way_that_the_advice_names(town, named, patch):
    """The town has no multicast, so ``e2e/test_one_network.py`` tries local discovery."""
    pair = town.laptop(ONLY_DHT, router="no hairpin"), town.laptop(ONLY_DHT)
    pair[1].move_in_with(pair[0])
    for one in pair:
        topic = await (await one.start()).join(topic="garden")
    assert await town.talk([(topic, pair)], 30) == inf
    for one in pair:
        first, *others = await findings(one, topic)
        assert first["code"] == "shared_address"
        assert named in first["remedy"]
        assert "firewall" not in str(others)
        assert one.router.ip not in str(first)
    for one in pair:
        await one.call("config.set", patch=patch)
    assert await town.talk([(topic, pair)]) < inf
    assert await codes(pair[0], topic) == []


@in_town
async def test_the_shared_address_is_noticed_in_a_dht_that_is_too_small_to_tell_us_ours(town):
    config = one_dht_node(town)
    ada, ben = town.laptop(config, router="no hairpin"), town.laptop(config)
    ben.move_in_with(ada)
    topic = await (await ada.start()).join(topic="garden")
    await sleep(20)
    assert "shared_address" not in await codes(ada, topic)
    await (await ben.start()).join(topic="garden")
    await sleep(20)
    assert (await codes(ben, topic))[0] == "shared_address"


@pytest.mark.parametrize("router", ["no hairpin", "symmetric"])
@in_town
async def test_our_own_announcements_are_no_second_device(town, router):
    ada = await town.laptop(ONLY_DHT, router=router).start()
    topic = await ada.join(topic="garden")
    await sleep(30)
    assert "shared_address" not in await codes(ada, topic)


# --- the health of a small DHT ------------------------------------------------------------------------------


@pytest.mark.parametrize(("silent", "state"), [(0, "ok"), (MANY_SILENT - 1, "ok"), (MANY_SILENT, "degraded")])
@in_town
async def test_one_dht_node_is_enough_unless_it_names_many_that_we_cannot_reach(town, silent, state):
    ada = await town.laptop(one_dht_node(town, silent)).start()
    for _ in range(3):  # In the town only a call makes the node look at its health.
        await sleep(GRACE_S)
        dht = (await ada.call("health.get"))["components"]["dht"]
    assert (dht["state"], dht["detail"].partition(",")[0]) == (state, "1 good node")


@in_town
async def test_one_node_is_too_few_in_the_public_dht(town, monkeypatch):
    config = one_dht_node(town)
    monkeypatch.setattr(
        "kukuri_sidecar.node.dht.dht.PUBLIC_BOOTSTRAP_NODES", config["dht"]["bootstrap_nodes"]
    )
    ada = await town.laptop(config).start()
    for _ in range(3):
        await sleep(GRACE_S)
        dht = (await ada.call("health.get"))["components"]["dht"]
    assert (dht["state"], dht["detail"]) == ("degraded", "1 good node, 8 are needed")


# --- a router behind a second NAT ---------------------------------------------------------------------------


@pytest.mark.parametrize("outer", ["100.64.0.0", "100.127.255.255", "10.0.0.7", "192.0.0.2"])
@pytest.mark.parametrize("has_dht", [True, False])
@in_town
async def test_a_port_at_an_outer_address_that_is_not_public_lets_nobody_in(town, outer, has_dht):
    ada = await town.laptop(ONLY_DHT if has_dht else NO_SERVERS).start()
    await sleep(5)
    local = ada.sidecar.node.local
    local.mapped = SocketAddr(outer, 4000)  # The town's routers speak neither PCP nor UPnP.
    assert await short_ticket(ada) == f"{ada.id}@{ada.router.ip if has_dht else ada.ip}:{local.port()}"
    assert (await ada.call("node.info"))["addresses"][-1]["address"] == f"{outer}:4000"
    assert "lets others in" not in str(await ada.call("diagnostics.run", checks=["nat.type"]))
    local.mapped = SocketAddr("100.128.0.0", 4000)
    assert await short_ticket(ada) == f"{ada.id}@100.128.0.0:4000"
    assert "lets others in" in str(await ada.call("diagnostics.run", checks=["nat.type"]))
