"""Waits for a connected peer follow its round trip."""

from asyncio import sleep
from base64 import b64encode

import pytest

from kukuri_sidecar.node.topics.streams import TopicStreams
from kukuri_sidecar.proto.gossip.events import PromisesBroken
from kukuri_sidecar.wire.delivery import Confirm
from kukuri_sidecar.wire.ids import EndpointId
from sim.town.bad_lines import Friends
from sim.town.internet import Line
from sim.town.stories import WAYS
from sim.town.town import in_town


def laptops(town, count):
    return [town.laptop(WAYS["no DHT"], router="open") for _ in range(count)]


def events(laptop, kind):
    return [one for one in laptop.events if type(one).__name__ == kind]


@in_town
async def test_a_slow_keeper_tells_of_a_removal_before_the_removed_device_gets_anything(town):
    ada, ben, eve = laptops(town, 3)
    topic_id = (await Friends(town).gather(is_group=True)).topic_id
    keeper = await laptops(town, 1)[0].start()
    invitation = (await ada.call("topic.invite", topic_id=topic_id, role="keeper"))["invitation"]
    await keeper.call("topic.join", invitation=invitation)
    await sleep(5)
    await eve.quit()
    await ben.quit()
    await ada.call("group.remove", topic_id=topic_id, endpoint_id=eve.id)
    await sleep(2)
    await ada.quit()
    await eve.start()
    await eve.call("peer.set", endpoint_id=keeper.id, blocked=True)
    await sleep(5)
    keeper.router.set_line(Line(round_trip_s=1.6))
    ben.events.clear()
    await ben.start()
    await ben.say(topic_id, b"secret", if_isolated="queue")
    await sleep(30)
    assert any(
        one.endpoint_id == eve.id and one.state == "connected" for one in events(ben, "PeerStateEvent")
    )
    assert b"secret" not in [one.payload_b64 for one in events(eve, "TopicMessageEvent")]
    assert {one.endpoint_id for one in events(ben, "NeighborUpEvent")} == {keeper.id}


async def far_apart(town):
    """Two friends whose round trip has grown to over 5 s, as with a full buffer."""
    ada, ben = laptops(town, 2)
    friends = await Friends(town).gather()
    for round_trip_s in (1, 2.5, 5.2):
        ben.router.set_line(Line(round_trip_s=round_trip_s))
        await friends.chat(4)
    return ada, ben, friends


@pytest.mark.long
@in_town
async def test_a_far_neighbor_is_neither_penalised_nor_pestered(town, monkeypatch):
    ada, ben, friends = await far_apart(town)
    told, tell = [], TopicStreams.tell
    monkeypatch.setattr(TopicStreams, "tell", lambda *args: (told.append(type(args[-1])), tell(*args)))
    await ada.say(friends.topic_id, b"got it?", confirm=True)
    await sleep(15)
    assert 0 < told.count(Confirm) < 8
    ada.sidecar.node.topics.swarm._perform(PromisesBroken(EndpointId.from_hex(ben.id), 1), town.now)
    await friends.judge()


@in_town
async def test_a_far_friend_lets_us_into_a_room_and_we_catch_up_and_hand_over(town):
    ada, ben, _ = await far_apart(town)
    topic_id = await ada.join(**town.new_room(), history={})
    await ada.say(topic_id, b"earlier", if_isolated="queue")
    await ben.join(**await ada.invite(topic_id))
    await sleep(60)
    (message,) = (await ben.call("topic.history", topic_id=topic_id))["messages"]
    assert message["payload_b64"] == b64encode(b"earlier").decode()
    await ben.say(topic_id, b"bye")
    assert not (await ben.call("topic.leave", topic_id=topic_id)).get("note")


@pytest.mark.long
@in_town
async def test_a_far_provider_is_waited_for(town):
    ada, _, friends = await far_apart(town)
    await friends.share(ada, 20_000)


@pytest.mark.long
@in_town
async def test_one_small_message_a_second_goes_on_when_the_round_trip_grows(town):
    ada, ben = laptops(town, 2)
    friends = await Friends(town).gather()
    ben.router.set_line(Line(round_trip_s=2.5))
    for number in range(40):
        await ada.say(friends.topic_id, bytes([number]))
        await sleep(1)
    await sleep(1)
    assert events(ben, "TopicMessageEvent")[-1].payload_b64 == bytes([39])
