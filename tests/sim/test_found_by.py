"""``found_by`` of ``peer.list`` and ``discovery.peer_found``, on whole nodes."""

from asyncio import sleep
from math import inf

import pytest

from kits.discovery_kit import ONLY_DHT, ONLY_PKARR, TRACKER, short_ticket
from kukuri_sidecar.events import PeerFoundEvent
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.ids import EndpointId
from sim.town.host import NO_SERVERS
from sim.town.town import in_town


async def row(laptop, peer):
    (one,) = (await laptop.call("peer.list", endpoint_id=peer.id))["peers"]
    return one


async def found_by(laptop, peer):
    return (await row(laptop, peer))["found_by"]


def finds(laptop, topic):
    events = [one for one in laptop.events if isinstance(one, PeerFoundEvent) and one.topic_id == topic]
    return {(one.source, one.found_by) for one in events}


async def without_servers(town, count):
    return [await town.laptop(NO_SERVERS, router="none").start() for _ in range(count)]


@pytest.mark.parametrize(("config", "way"), [(ONLY_DHT, "dht"), (TRACKER, "dht"), (ONLY_PKARR, "pkarr")])
@in_town
async def test_a_member_found_under_the_topic_names_the_only_source_that_is_on(town, config, way):
    ada, ben = [await town.laptop(config, router="open").start() for _ in range(2)]
    topic = await ada.join(topic="garden")
    await sleep(40)
    await ben.join(topic="garden")
    assert await town.talk([(topic, [ada, ben])]) < inf
    await sleep(30)
    assert finds(ben, topic) == {("rendezvous", way)}
    assert (await found_by(ben, ada))[0] == way
    assert {*await found_by(ben, ada), *await found_by(ada, ben)} <= {way, "inbound"}


@pytest.mark.parametrize(("config", "way"), [(ONLY_DHT, "dht"), (ONLY_PKARR, "pkarr")])
@in_town
async def test_twelve_devices_name_no_source_that_is_off(town, config, way):
    laptops = [await town.laptop(config, router="open").start() for _ in range(12)]
    for one in laptops:
        topic = await one.join(topic="garden")
        await sleep(5)
    assert await town.talk([(topic, laptops)]) < inf
    ways = [[peer["found_by"] for peer in (await one.call("peer.list"))["peers"]] for one in laptops]
    assert {name for peers in ways for names in peers for name in names} == {way, "inbound", "gossip"}
    assert all(names for peers in ways for names in peers)
    assert all(any(way in names for names in peers) for peers in ways[1:])


@pytest.mark.parametrize("kind", ["public", "private", "group"])
@in_town
async def test_an_inviter_is_remembered_after_a_restart(town, kind):
    ada, ben = await without_servers(town, 2)
    if kind == "group":
        topic = (await ada.call("group.create", name="family"))["topic_id"]
    else:
        topic = await ada.join(**(town.new_room() if kind == "private" else {"topic": "garden"}))
    await ben.join(**await ada.invite(topic), remember=True)
    assert await town.talk([(topic, [ada, ben])]) < inf
    assert (await found_by(ben, ada), await found_by(ada, ben)) == (["invitation"], ["inbound"])
    await ben.quit()
    await ben.start()
    assert await town.talk([(topic, [ada, ben])]) < inf
    assert await found_by(ben, ada) == ["remembered"]
    assert "bootstrap" in (await row(ben, ada))["origins"]


@in_town
async def test_named_peers_and_those_that_members_tell_of(town):
    ada, ben, cy, dee = await without_servers(town, 4)
    named = [await short_ticket(ada)]
    topic = await ada.join(topic="garden")
    for one in (ben, cy):
        await one.join(topic="garden", bootstrap=named)
        await sleep(5)
    assert await town.talk([(topic, [ada, ben, cy])]) < inf
    await dee.call("peer.connect", peer=named[0])
    eve = await town.laptop(NO_SERVERS | {"bootstrap_peers": named}, router="none").start()
    await sleep(5)
    assert [await found_by(one, ada) for one in (ben, eve, dee)] == [["bootstrap"], ["bootstrap"], ["ticket"]]
    assert await found_by(ben, cy) == ["gossip"]


@in_town
async def test_a_kept_peer_is_remembered_without_a_topic(town):
    ada, ben = await without_servers(town, 2)
    await ben.call("peer.connect", peer=await short_ticket(ada), persist=True)
    await ben.quit()
    await ben.start()
    assert await found_by(ben, ada) == ["remembered"]


@in_town
async def test_a_peer_found_in_this_run_does_not_become_a_remembered_one(town):
    ada, ben = await without_servers(town, 2)
    peers, ada_id = ben.sidecar.node.peers, EndpointId.from_hex(ada.id)
    peers.learn(PeerHint(ada_id), "rendezvous", found_by="knock")
    peers.learn(PeerHint(ada_id), "bootstrap", found_by="remembered")
    assert await found_by(ben, ada) == ["knock"]
