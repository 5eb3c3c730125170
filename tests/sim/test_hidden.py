"""Which relays a hidden node calls, and what it says of all that is still public."""

from asyncio import sleep

import pytest

from kukuri_sidecar.errors import NoAddresses
from kukuri_sidecar.node.config.exposure import (
    NOT_AT_PKARR,
    NOT_BY_NAME,
    ONLY_UDP,
    SEEN_BY_DNS,
    SEEN_BY_PKARR,
)
from kukuri_sidecar.node.discovery.discovery_service import STAYS_AT_PKARR, STAYS_IN_DHT
from kukuri_sidecar.node.rendezvous.rendezvous import STAYS_LISTED
from kukuri_sidecar.wire.addr import EndpointAddr
from kukuri_sidecar.wire.ticket import encode_ticket
from sim.town.servers import PKARR_URL, RELAY_URL
from sim.town.town import in_town

FOREIGN, OTHER_PKARR = "http://11.0.0.2/", "http://11.0.0.4/pkarr"
ONLY = {"relay": {"mode": "only"}}
WITH_ADDRESSES = {"publish": {"dht": "all", "dns_pkarr": "all"}}


async def abroad(town):
    """Return the id and the ticket of a node on another relay."""
    ben = await town.laptop({"relay": {"urls": [FOREIGN]}}).start()
    await sleep(10)
    ticket = (await ben.call("node.ticket", include="relay"))["ticket"]
    return ben.sidecar.node.endpoint_id.hex(), ticket


def calls(laptop):
    return set(laptop.sidecar.node._transport.relays.urls) - {RELAY_URL}


async def patch(laptop, changes, **options):
    return (await laptop.call("config.set", patch=changes, **options))["warnings"]


@pytest.mark.parametrize("field", ["keepers", "former_keepers", "bootstrap_peers"])
@pytest.mark.parametrize("form", ["ticket", "signed record"])
@in_town
async def test_a_configured_peer_vouches_for_its_relay_until_it_is_taken_off_the_list(town, field, form):
    name, ticket = await abroad(town)
    ada = await town.laptop(ONLY).start()
    with pytest.raises(NoAddresses, match=r"relay\.allow_foreign"):
        await ada.call("peer.connect", peer=ticket if form == "ticket" else name)
    assert calls(ada) == set()
    await patch(ada, {field: [ticket if form == "ticket" else name], "enable_pkarr": form != "ticket"})
    assert (await ada.call("peer.connect", peer=name))["path"] == "relay"
    assert calls(ada) == {FOREIGN}
    await patch(ada, {field: []})
    await sleep(120)
    assert calls(ada) == set()


@in_town
async def test_a_stranger_cannot_vouch_in_the_name_of_a_configured_peer(town):
    name, _ = await abroad(town)
    ada = await town.laptop(ONLY | {"bootstrap_peers": [name]}).start()
    forged = encode_ticket(EndpointAddr(bytes.fromhex(name), (), ("http://11.0.0.66/",)))
    await ada.call("topic.join", topic="garden", bootstrap=[forged])
    await sleep(10)
    assert calls(ada) == {FOREIGN}


@pytest.mark.parametrize(
    "way", [{"relay": {"mode": "fallback"}}, {"relay": {"allow_foreign": True}}, "a proxy"], ids=str
)
@in_town
async def test_a_foreign_relay_is_left_at_the_switch(town, way):
    _, ticket = await abroad(town)
    ada = await town.laptop(ONLY).start()
    await patch(ada, {"net": {"proxy_url": "http://11.0.0.9:3128"}} if way == "a proxy" else way)
    await ada.call("peer.connect", peer=ticket)
    assert calls(ada) == {FOREIGN}
    await patch(ada, {"relay": {"mode": "only", "allow_foreign": False}, "net": {"proxy_url": None}})
    assert calls(ada) == set()
    await sleep(120)
    assert (calls(ada), ada.sidecar.node.peers.connected) == (set(), 0)


@pytest.mark.parametrize(
    ("config", "wanted"),
    [
        (ONLY, [SEEN_BY_PKARR, NOT_BY_NAME]),
        (ONLY | {"rendezvous": {"pkarr": True}}, [SEEN_BY_PKARR]),
        (ONLY | {"rendezvous": {"pkarr": True}, "enable_pkarr": False}, [SEEN_BY_PKARR]),
        (ONLY | {"rendezvous": {"pkarr": True}, "net": {"proxy_url": "http://11.0.0.9:3128"}}, []),
        (ONLY | {"rendezvous": {"schemes": []}, "enable_pkarr": False}, []),
        (
            ONLY | {"enable_dht": False, "enable_dns": True, "dns": {"servers": ["127.0.0.1:9"]}},
            [SEEN_BY_PKARR, SEEN_BY_DNS],
        ),
        ({"net": {"bind_v4": "10.8.0.2:0"}}, [ONLY_UDP.format(field="net.bind_v4")]),
        ({"net": {"bind_v6": "[fd00::2]:0"}}, [ONLY_UDP.format(field="net.bind_v6")]),
        ({"net": {"bind_v4": "0.0.0.0:4433", "bind_v6": "[::]:0"}}, []),
        ({"net": {"bind_v4": "127.0.0.2:0", "bind_v6": "[::1]:0"}}, []),
    ],
    ids=lambda value: str(value)[:90] if isinstance(value, dict) else len(value),
)
@in_town
async def test_the_start_and_a_change_warn_of_what_a_setting_does_not_hide(town, config, wanted):
    ada, ben = await town.laptop(config).start(), await town.laptop().start()
    assert list(ada.sidecar.node.opened.warnings) == wanted
    assert await patch(ben, config, dry_run=True) == wanted
    assert await patch(ada, {"max_peers": 9}) == []


async def still_public(laptop):
    """Return the places whose outdated record has an address, and whether a topic's name leads to one."""
    report = await laptop.call("privacy.describe")
    rows = [one for one in report["published"] if one["outdated"]]
    assert all(any(laptop.ip in text or laptop.router.ip in text for text in one["data"]) for one in rows)
    return [one["sink"] for one in rows], "still finds our IP address" in str(report["observable"])


@pytest.mark.parametrize(
    ("change", "warnings", "sinks"),
    [
        (ONLY, [STAYS_IN_DHT, STAYS_LISTED], ["dht"]),
        ({"enable_dht": False}, [STAYS_IN_DHT, STAYS_LISTED], ["dht"]),
        ({"offline": True}, [STAYS_IN_DHT, STAYS_AT_PKARR, STAYS_LISTED], ["dht", "pkarr"]),
        ({"pkarr": {"relays": [OTHER_PKARR]}}, [STAYS_AT_PKARR], ["pkarr"]),
        ({"enable_pkarr": False}, [], []),
    ],
    ids=["only", "no DHT", "offline", "another pkarr relay", "no pkarr"],
)
@in_town
async def test_what_stays_public_is_told_until_it_expires(town, change, warnings, sinks):
    ada = await town.laptop(WITH_ADDRESSES, router="none").start()
    await ada.call("topic.join", topic="garden")
    await sleep(60)
    assert await still_public(ada) == ([], False)
    told = set(await patch(ada, change)) - {
        SEEN_BY_PKARR,
        NOT_BY_NAME,
        NOT_AT_PKARR.format(field="enable_dht"),
    }
    assert told == {one.format(url=PKARR_URL) for one in warnings}
    await sleep(1)
    sent = ada.router.bytes["DHT records"], ada.router.bytes["DHT announces"]
    await sleep(30)
    found, is_listed = await still_public(ada)
    assert (sorted(found), is_listed) == (sinks, STAYS_LISTED in warnings)
    if "dht" in sinks:
        assert (ada.router.bytes["DHT records"], ada.router.bytes["DHT announces"]) == sent
    report = await ada.call("privacy.describe")
    assert f"still finds our id and our relay at {PKARR_URL}" in str(report["observable"])
    assert await patch(ada, {"max_peers": 9}) == []
    town.skip_days(2.01 / 24)
    assert await still_public(ada) == ([one for one in sinks if one == "pkarr"], False)
    town.skip_days(7)
    assert await still_public(ada) == ([], False)


@in_town
async def test_a_record_that_is_withdrawn_first_is_gone_and_a_failed_overwrite_is_told(town):
    ada = await town.laptop(WITH_ADDRESSES, router="none").start()
    await sleep(30)
    await patch(ada, {"publish": {"dht": "none"}})
    await ada.call("discovery.publish")
    town.pkarr.fails_for.add(ada)
    assert await patch(ada, ONLY) == [SEEN_BY_PKARR, NOT_BY_NAME]
    await sleep(30)
    assert await still_public(ada) == (["pkarr"], False)
    town.pkarr.fails_for.clear()
    await sleep(120)
    assert await still_public(ada) == ([], False)


@in_town
async def test_a_topic_that_is_left_stays_listed(town):
    ada = await town.laptop().start()
    topic = (await ada.call("topic.join", topic="garden"))["topic_id"]
    await sleep(60)
    await ada.call("topic.leave", topic_id=topic)
    assert await still_public(ada) == ([], True)
    assert "still finds our id in the DHT, for up to 10 h" in str(await ada.call("privacy.describe"))


@pytest.mark.parametrize("allows_foreign", [False, True])
@in_town
async def test_a_caller_who_has_left_is_not_called_back_at_his_relay(town, allows_foreign):
    ada = await town.laptop({"relay": {"mode": "only", "allow_foreign": allows_foreign}}).start()
    ben = await town.laptop({"relay": {"urls": [FOREIGN]}}).start()
    await sleep(10)
    topic = (await ada.call("topic.join", topic="garden"))["topic_id"]
    await ben.call("topic.join", topic="garden", bootstrap=[(await ada.call("node.ticket"))["ticket"]])
    await sleep(10)
    assert ada.neighbors(topic)
    await ben.kill()
    called = set()
    for _ in range(60):
        await sleep(5)
        called |= calls(ada)
    assert called == ({FOREIGN} if allows_foreign else set())
