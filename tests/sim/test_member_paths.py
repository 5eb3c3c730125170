"""Whether each member of a topic is connected, and by which path, on whole nodes."""

from asyncio import sleep
from math import inf

from kukuri_sidecar.events import TopicMemberEvent, TopicMemberPathEvent
from sim.town.town import in_town


async def paths(laptop, topic):
    """Return the members' paths, on which the call, its events and ``peer.list`` must agree."""
    members = (await laptop.call("topic.members", topic_id=topic))["members"]
    listed = {one["endpoint_id"]: (one["connected"], one["path"]) for one in members}
    peers = {
        one["endpoint_id"]: (one["state"] == "connected", one["path"])
        for one in (await laptop.call("peer.list"))["peers"]
    }
    assert listed == {member: peers.get(member, (False, None)) for member in listed} == told(laptop)
    return {member: path for member, (_, path) in listed.items()}


def told(laptop):
    members = {}
    for event in laptop.events:
        if isinstance(event, TopicMemberEvent | TopicMemberPathEvent):
            members[event.endpoint_id] = event.connected, event.path
            if getattr(event, "change", None) in ("left", "timed_out"):
                del members[event.endpoint_id]
    return members


async def gather(town, laptops):
    room = town.new_room()
    for one in laptops:
        await one.start()
        topic = await one.join(**room, presence={})
        await sleep(3)
    assert await town.talk([(topic, laptops)]) < inf
    await sleep(20)
    return topic


@in_town
async def test_a_member_moves_from_the_relay_to_a_direct_path_without_another_member_event(town):
    ada, ben = town.laptop(), town.laptop()
    town.internet.cut_off.add(ben.router)
    topic = await gather(town, [ada, ben])
    assert await paths(ada, topic) == {ben.id: "relay"}
    town.internet.cut_off.clear()
    await sleep(180)
    assert await paths(ada, topic) == {ben.id: "direct"}
    assert [one.change for one in ada.events if isinstance(one, TopicMemberEvent)] == ["joined"]


@in_town
async def test_of_twelve_members_some_are_reached_through_others(town):
    laptops = [town.laptop(router="open") for _ in range(12)]
    topic = await gather(town, laptops)
    await sleep(60)
    seen = [await paths(one, topic) for one in laptops]
    assert {len(one) for one in seen} == {11}
    assert {path for one in seen for path in one.values()} == {"direct", None}
    ada = next(one for one, found in zip(laptops, seen, strict=True) if None in found.values())
    far = next(one for one in laptops if seen[laptops.index(ada)].get(one.id, "own") is None)
    await ada.call("peer.connect", peer=(await far.call("node.ticket"))["ticket"])
    await sleep(5)
    assert (await paths(ada, topic))[far.id] == "direct"
    await ada.call("peer.set", endpoint_id=far.id, blocked=True)
    await sleep(5)
    assert (await paths(ada, topic))[far.id] is None


@in_town
async def test_a_pause_leaves_no_member_connected(town):
    ada, ben = town.laptop(router="open"), town.laptop(router="open")
    topic = await gather(town, [ada, ben])
    assert await paths(ada, topic) == {ben.id: "direct"}
    await ada.call("topic.leave", topic_id=topic, forget=False)
    assert told(ada) == {ben.id: (False, None)}


@in_town
async def test_no_member_is_connected_while_the_node_is_offline(town):
    ada, ben = town.laptop(router="open"), town.laptop(router="open")
    topic = await gather(town, [ada, ben])
    await ada.call("node.set_offline", offline=True)
    await sleep(1)
    assert not any((await paths(ada, topic)).values())


@in_town
async def test_a_removed_device_shows_no_member_as_connected(town):
    ada, ben = [await town.laptop(router="open").start() for _ in range(2)]
    topic = (await ada.call("group.create", name="family"))["topic_id"]
    await ada.join(topic_id=topic, presence={})
    await ben.join(**await ada.invite(topic), presence={})
    await sleep(20)
    assert await paths(ben, topic) == {ada.id: "direct"}
    await ada.call("group.remove", topic_id=topic, endpoint_id=ben.id)
    await sleep(5)
    assert await paths(ada, topic) == {}
    assert (True, "direct") not in told(ben).values()
