"""Linking, removing, leaving and restoring, for a person with several devices."""

from asyncio import sleep

from kits.group_kit import NOW_MS, admitted, contents, founded, invited, level, talk
from kukuri_sidecar.node.topics.envelopes import Series
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.rooms.groups import warnings
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.private_message import EARLIER_PERSON, Heir, encode_handover
from sim.family import count, founder, guest, send, start
from sim.town.town import in_town


async def link(device, **terms):
    return (await device.call("topic.invite", role="device", **terms))["invitation"]


async def joined(town, invitation):
    device = await start(town)
    device.topic_id = await device.laptop.join(invitation=invitation)
    while (await device.call("group.members"))["standing"] == "waiting":  # noqa: ASYNC110
        await sleep(0.01)
    return device


async def standing_by(town, invitation):
    return (await (await joined(town, invitation)).call("group.members"))["standing"]


async def person(device):
    return (await device.call("group.members"))["person"]


async def remove(remover, device):
    return (await remover.call("group.remove", endpoint_id=device.laptop.id, device_only=True))["note"]


def test_a_removal_withdraws_links_at_once():
    ada = founded()
    laptop, thief = admitted(ada, "device"), invited(ada, "device")
    ada.end(ada.find(laptop.device.endpoint_id))
    talk(ada, thief)
    assert thief.standing == "withdrawn"


@in_town
async def test_a_removal_names_the_devices_of_the_same_link(town):
    ada = await founder(town)
    shared = await link(ada, uses=3)
    laptop, other = await joined(town, shared), await joined(town, shared)
    await other.laptop.quit()
    await sleep(5)
    note = await remove(ada, laptop)
    assert all(one in note for one in (other.laptop.id, "except the removed one", warnings.RECOVERY_KEY))
    assert await standing_by(town, shared) == "withdrawn"


@in_town
async def test_moving_keeps_private_conversations(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    for number in range(30):
        await send(ben, {"n": number}, person=ada.who)
    invitation = await link(ada, private_messages=True)
    assert (await ben.laptop.call("topic.join", invitation=invitation))["note"] == warnings.OTHER_PERSON
    await sleep(2)
    await ben.laptop.quit()
    new = await joined(town, invitation)
    assert (await ada.call("group.members"))["pending_handovers"] == [new.laptop.id]
    assert (await ada.call("topic.leave", discard=True))["note"] == warnings.TAKES_KEY
    await sleep(5)
    assert await count(new, with_person=True) == 30
    assert (await new.laptop.call("topic.join", invitation=invitation))["note"] is None


@in_town
async def test_a_handover_to_a_removed_device_does_not_hold_up_the_next(town):
    ada = await founder(town)
    await send(ada, {"text": "a note"}, person=ada.who)
    lost = await joined(town, await link(ada, private_messages=True))
    await lost.laptop.kill()
    await sleep(60)
    assert (await ada.call("group.members"))["pending_handovers"] == [lost.laptop.id]
    await remove(ada, lost)
    await sleep(5)
    new = await joined(town, await link(ada, private_messages=True))
    await sleep(10)
    assert await count(new, with_person=True) == 1


@in_town
async def test_a_link_hands_over_the_conversations_from_before_a_new_invitation(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    await send(ada, {"n": 1}, person=await person(ben))
    await send(ben, {"n": 2}, person=ada.who)
    await sleep(2)
    await ada.call("group.remove", endpoint_id=ben.laptop.id)
    await sleep(2)
    await ben.laptop.call("topic.join", **await ada.laptop.invite(ada.topic_id))
    await ben.call("group.wait")
    new = await joined(town, await link(ben, private_messages=True))
    await sleep(5)
    assert await count(new, with_person=ada.who) == 2
    await new.laptop.kill()
    await new.laptop.start()
    assert await count(new, with_person=ada.who) == 2
    assert await count(new, with_person=True, unread=True) == 1

    await remove(ada, new)
    cleo = await guest(town, ada)
    await new.laptop.call("topic.join", invitation=await link(cleo))
    assert (await new.call("group.wait"))["person"] == await person(cleo)
    assert await count(new, with_person=True) == 0


@in_town
async def test_a_handover_cannot_pass_a_member_off_as_an_earlier_person(town):
    ada = await founder(town)
    ben, laptop = await guest(town, ada), await joined(town, await link(ada))
    await send(ben, {"n": 1})
    lie = encode_handover({bytes.fromhex(await person(ben)) + EARLIER_PERSON: bytes.fromhex(ada.who)})
    options = {"neighbors_only": False, "queue": True, "queue_ttl_s": None, "confirm": False}
    with ada.laptop._running():
        topics, heir = ada.laptop.sidecar.node.topics, Heir.fromhex(laptop.laptop.id)
        topics.publish(bytes.fromhex(ada.topic_id), lie, to_person=heir, **options)
    await sleep(5)
    await ben.call("topic.leave")
    await sleep(2)
    assert await count(laptop, unread=True) == 1


@in_town
async def test_a_friends_message_is_not_handed_over_as_an_earlier_person(town):
    ada = await founder(town)
    ben, topic_id = await guest(town, ada), bytes.fromhex(ada.topic_id)
    await send(ben, {"n": 1}, person=ada.who)
    envelopes = ben.laptop.sidecar.node.topics._publisher.envelopes
    envelopes._renewed[topic_id] = int.from_bytes(EARLIER_PERSON[:4]) ^ Series.PRIVATE
    envelopes._next_seq[topic_id, Series.PRIVATE] = int.from_bytes(EARLIER_PERSON[4:])
    await send(ben, {"n": 2}, person=ada.who)
    await sleep(5)
    assert await count(ada, with_person=True) == 2
    node = (await joined(town, await link(ada, private_messages=True))).laptop.sidecar.node
    await sleep(5)
    store, heir = node.history.open[topic_id].store, node.groups.open[topic_id]
    layers = (heir.access.layer_of(parse_envelope(row.content)) for row in store.arrived(0, store.last, 100))
    numbers = [one for layer in layers if layer for one in layer.handed_over(heir.group.device)]
    assert [one.endswith(EARLIER_PERSON) for one in numbers] == [False]


@in_town
async def test_leaving_names_an_unfinished_handover(town):
    ada = await founder(town)
    new = await joined(town, await link(ada, private_messages=True))
    await new.laptop.kill()
    began_s = town.unix_s
    assert new.laptop.id in (await ada.call("topic.leave", discard=True))["note"]
    assert town.unix_s - began_s < 21


def test_leaving_spares_a_device_that_is_not_heard_of():
    ada = founded()
    ben = admitted(ada)
    new = invited(ben, "device")
    level(ada, ben)
    talk(ada, new)
    ben.leave()
    level(ada, ben, new)
    assert (ben.standing, new.standing) == ("removed", "active")


def test_a_restored_owner_meets_a_keeper_that_came_after_the_backup():
    ada = founded()
    old, new = (Group(ada.keys, key, ada.rng, lambda: NOW_MS) for key in (ada.device, SecretKey(bytes(32))))
    level(ada, old, new)
    keeper, holder = admitted(ada, "keeper"), invited(ada)
    new.keyring.former, request = [ada.device], new.requests()[0]
    old.admit(old.judge(request)[0], request)
    level(old, new)
    taken = []
    holder.log.add = lambda content, **_: taken.append(content)
    talk(new, holder)
    assert not taken
    talk(new, keeper)
    assert set(contents(new)) == set(contents(keeper))
