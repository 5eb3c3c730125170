"""Friends get in and are heard beyond the pool's size, and the host is told when somebody has no place."""

from asyncio import sleep

import pytest

from e2e.groups import bring, create, invite, pause
from e2e.hosts import join, until
from kukuri_sidecar.errors import Refused
from kukuri_sidecar.node.config import lower_layers
from kukuri_sidecar.node.peers import sharing
from sim.town.host import Host, machine
from sim.town.keeper import serve
from sim.town.town import in_town


async def person(town, **config):
    host = Host(machine(town, town.new_folder(), config))
    await host.laptop.start()
    host.info = await host.call("node.info")
    return host


async def keeper_of(town, host, *topics, **config):
    lines = [await invite(host, topic, role="keeper") for topic in topics]
    config["net"] = {"bind_v4": "0.0.0.0:4433"}
    served = await serve(machine(town, town.new_folder(), config), *lines)

    async def is_in():
        return all(served.endpoint_id in host.laptop.neighbors(topic) for topic in topics)

    await until(is_in, "the keeper")
    return served


async def findings(host, topic, **options):
    told = await host.laptop.call("topic.diagnose", topic_id=topic, **options)
    return {one["code"]: one["peers"] for one in told["findings"]}


def count(host, kind):
    return sum(event["type"] == kind for event in host.events)


def shrink(monkeypatch):
    """Return a configuration that stands for the default, with one place to share and one for callers."""
    is_chosen = lower_layers.is_chosen
    monkeypatch.setattr(
        lower_layers, "is_chosen", lambda config, field: field != "max_peers" and is_chosen(config, field)
    )
    monkeypatch.setattr(sharing, "FREE_DIVISOR", 2)
    return {"max_peers": 2}


@pytest.mark.parametrize("friends", [4, pytest.param(60, marks=pytest.mark.slow)])
@in_town
async def test_each_friend_gets_in_and_talks_and_nothing_rotates(town, monkeypatch, friends):
    config, free = (shrink(monkeypatch), 1) if friends < 50 else ({}, 4)
    ada, parties = await person(town, **config), []
    for number in range(friends):
        friend = await person(town)
        inviter, guest = (ada, friend) if number % 2 else (friend, ada)
        await bring(inviter, topic := await create(inviter), guest)
        parties.append((topic, [ada.laptop, friend.laptop]))
    assert await town.talk(parties) < 5
    await sleep(5 * friends)
    peers = (await ada.call("health.get"))["peers"]
    assert (peers["connected"], peers["max"]) == (friends, friends + free)
    assert count(ada, "topic.neighbor_down") == count(ada, "peer.limit") == 0
    await ada.laptop.quit()
    await ada.laptop.start()
    assert await town.talk(parties) < 10
    if not config:
        await ada.call("config.set", patch={"max_peers": 50})
        await sleep(5)
        assert (await ada.call("health.get"))["peers"]["connected"] == 50
        await ada.wait("peer.limit", max_peers=50, topics=10)


@pytest.mark.parametrize("go_between", ["keeper", "device"])
@in_town
async def test_a_full_keeper_or_own_device_keeps_no_friend_out(town, monkeypatch, go_between):
    ada, phone = await person(town), await person(town, max_peers=1)
    topics, parties = [await create(ada) for _ in range(3)], []
    if go_between == "keeper":
        await keeper_of(town, ada, *topics, max_peers=1)
    else:
        for topic in topics:
            await bring(ada, topic, phone, role="device")
    await ada.call("config.set", patch=shrink(monkeypatch))
    for topic in topics:
        await bring(ada, topic, friend := await person(town))
        parties.append((topic, [ada.laptop, friend.laptop]))
    assert await town.talk(parties) < 5
    assert [len(ada.laptop.neighbors(topic)) for topic in topics] == [2, 2, 2]


@in_town
async def test_both_sides_are_told_when_a_rooms_only_member_is_turned_away(town):
    ada, ben = await person(town), await person(town)
    served = await keeper_of(town, ada, topic := await create(ada), max_peers=1)
    await bring(ada, topic, ben)
    assert await findings(ben, topic) == {"keeper_full": [served.endpoint_id]}
    await pause(ben, topic)
    await ada.call("config.set", patch={"max_peers": 1})
    assert await findings(ada, topic) == {}
    await ben.call("topic.join", topic_id=topic)
    for _ in range(7):
        await sleep(10)
        health = await ada.call("health.get")
    assert (health["components"]["peers"]["state"], count(ada, "peer.limit")) == ("degraded", 1)
    assert await findings(ada, topic) == {"max_peers_reached": []}
    told = await findings(ben, topic)
    assert (told["keeper_full"], told["peer_refused"]) == ([served.endpoint_id], [ada.endpoint_id])
    await ada.call("config.set", patch={"max_peers": None})
    assert await town.talk([(topic, [ada.laptop, ben.laptop])]) < 120
    assert await findings(ada, topic) == {}


@in_town
async def test_a_keeper_is_full_if_it_has_only_its_places_for_callers(town, monkeypatch):
    monkeypatch.setattr(sharing, "FREE_DIVISOR", 2)
    ada, ben = await person(town), await person(town)
    served = await keeper_of(town, ada, topic := await create(ada), max_peers=2)
    await bring(ada, topic, ben)
    await sleep(30)
    assert await findings(ben, topic) == {"keeper_full": [served.endpoint_id]}


@in_town
async def test_a_keeper_is_unreachable_only_while_it_does_not_answer(town):
    ada, ben = await person(town), await person(town)
    await bring(ada, topic := await create(ada), ben)
    served = await keeper_of(town, ada, topic)
    await served.laptop.kill()
    await sleep(30)
    assert await findings(ada, topic) == {"keeper_unreachable": [served.endpoint_id]}
    await serve(served.laptop)  # Without the invitation it answers, but becomes no neighbour.
    await sleep(15)
    assert (await findings(ada, topic), ada.laptop.neighbors(topic)) == ({}, {ben.endpoint_id})


@in_town
async def test_a_private_rooms_keeper_is_judged_by_the_last_dial_unless_we_block_it(town):
    ada = await person(town)
    served = await keeper_of(town, ada, topic := await join(ada, **town.new_room()))
    await served.laptop.kill()
    await sleep(60)
    assert (await findings(ada, topic, timeout_ms=0))["keeper_unreachable"] == [served.endpoint_id]
    await ada.call("peer.set", endpoint_id=served.endpoint_id, blocked=True)
    assert "keeper_unreachable" not in await findings(ada, topic)


@in_town
async def test_only_a_proven_caller_gets_in_when_the_hosts_peers_have_all_places(town, monkeypatch):
    ada, ben, stranger = await person(town, **shrink(monkeypatch)), await person(town), await person(town)
    monkeypatch.setattr(sharing, "FREE_PLACES", 0)
    await bring(ada, topic := await create(ada), ben)
    await ben.laptop.quit()
    await ada.call("topic.join", topic_id=topic, bootstrap=[stranger.endpoint_id])
    for _ in range(2):
        await ada.call("peer.connect", peer=(await person(town)).address)
    with pytest.raises(Refused):
        await stranger.laptop.call("peer.connect", peer=ada.address)
    await ben.laptop.start()
    assert await town.talk([(topic, [ada.laptop, ben.laptop])]) < 10
