"""Promises of the README that no other test covers. `mutants/faults.toml` names the test of each promise."""

import hmac
from asyncio import sleep

import pytest

from kits import group_kit
from kukuri_sidecar.errors import NotDelivered
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.rooms.groups.conversations import Conversations
from kukuri_sidecar.rooms.groups.opener import _masked
from kukuri_sidecar.wire.keys import SecretKey
from sim.family import count, founder, guest, send, start
from sim.town.stories import WAYS
from sim.town.town import in_town


def test_a_device_has_room_for_64_rooms_50_peers_and_messages_of_4_kib():
    config = Config()
    assert (config.limits.topics, config.max_peers, config.gossip.max_message_bytes) == (64, 50, 4096)


@in_town
async def test_a_bootstrap_peer_stays_connected_when_it_is_idle(town):
    ada = await town.laptop(WAYS["no DHT"] | {"net": {"bind_v4": "0.0.0.0:4433"}}, router="open").start()
    address = f"{ada.id}@{ada.router.ip}:4433"
    ben = await town.laptop(WAYS["no DHT"] | {"bootstrap_peers": [address]}).start()
    await sleep(2)
    with pytest.raises(NotDelivered):  # Ada does not listen, but the attempt starts the idle timer.
        await ben.call("peer.send", endpoint_id=ada.id, payload_b64="aGk=")
    await sleep(60)
    connected = (await ben.call("peer.list", state="connected"))["peers"]
    assert [one["endpoint_id"] for one in connected] == [ada.id]


@in_town
async def test_a_keeper_carries_messages_between_members_who_are_never_online_together(town):
    ada = await founder(town)
    ben, keeper = await guest(town, ada), await start(town)
    invitation = (await ada.call("topic.invite", role="keeper"))["invitation"]
    await keeper.laptop.call("topic.join", invitation=invitation)
    await sleep(10)
    await ada.laptop.quit()
    await send(ben, {"text": "for all"})
    await send(ben, {"text": "for Ada"}, person=ada.who)
    await sleep(5)
    await ben.laptop.quit()
    await ada.laptop.start()
    await sleep(15)
    assert (await count(ada), await count(ada, with_person=True)) == (1, 1)


def test_a_saved_secret_is_masked_with_the_devices_secret_key(rng):
    seed, number = rng.randbytes(32), rng.randbytes(16)
    mask = hmac.digest(seed, b"kukuri-sidecar/saved-secret/1/" + number, "sha256")
    assert _masked(bytes(32), number, SecretKey(seed)) == mask


@in_town
async def test_members_behind_symmetric_routers_talk_through_the_relay(town):
    no_search = WAYS["no DHT"] | WAYS["no pkarr"] | {"enable_dns": False}
    ada, ben = [await town.laptop(no_search, router="symmetric").start() for _ in range(2)]
    await sleep(2)
    topic_id = await ada.join(**town.new_room())
    await ben.join(**await ada.invite(topic_id))
    await town.talk([(topic_id, [ada, ben])])
    assert [one["path"] for one in (await ben.call("peer.list", state="connected"))["peers"]] == ["relay"]


def test_a_link_that_was_used_twice_hands_over_only_after_a_decision():
    ada = group_kit.founded()
    members = [group_kit.admitted(ada) for _ in range(2)]
    ticket = ada.invite("device", 1, group_kit.NOW_MS)[1]
    conversations = Conversations(None, ada, GroupAccess(ada), None, None, None)
    conversations.notes += [one.id for one in ada.log.grants.values() if one.kind == "link"]
    group_kit.level(ada, *members)
    for member in members:  # Neither knows whom the other admits.
        phone = group_kit.invited(member, "device", ticket)
        request = phone.requests()[-1]
        member.admit(member.judge(request)[0], request)
    group_kit.level(ada, *members)
    assert conversations.next_heir() is None
    ada.end(ada.find(phone.device.endpoint_id))
    assert conversations.next_heir().key != phone.device.endpoint_id


@in_town
async def test_a_mark_clears_the_badge_until_the_next_message(town):
    ada = await founder(town, is_group=False)
    ben = await guest(town, ada)
    for _ in range(2):
        await send(ben, {"text": "hello"})
        await sleep(1)
        assert await count(ada, unread=True) == 1
        await ada.call("topic.mark_read")
        assert await count(ada, unread=True) == 0


@in_town
async def test_read_times_in_a_group_are_those_of_devices(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    await send(ben, {"text": "hello"})
    await sleep(1)
    read = {ben.laptop.id: int(town.unix_s * 1000)}
    await sleep(1)
    await send(ben, {"text": "hello"})
    await sleep(1)
    for index in ([], ["text"]):
        await ada.call("topic.join", index=index)
        assert await count(ada, read=read) == await count(ada, read=read, where={"text": "hello"}) == 1
