"""Mistakes that people make with rooms. Each returns what the product says first: a code or a message."""

import os
from contextlib import suppress

from e2e import groups
from e2e.hosts import are_neighbors, black_hole, meet, new_topic, until
from kits.room_secrets import OTHER_PASSWORD, PASSWORD
from kukuri_sidecar.wire.keys import SecretKey
from peers.sidecar import RpcError, node

ROOM = {"mode": "signed", "history": {}, "state": {}, "presence": {}}
NOWHERE = {"rendezvous": {"schemes": []}}
PASSING = {"searching", "syncing", "neighbors_silent"}  # what a busy machine causes for a moment
MISTAKES = {}


def mistake(said):
    return lambda make: MISTAKES.setdefault(make.__name__, (make, said))[0]


async def diagnosis(host, topic):
    async def settled():
        told = await host.call("topic.diagnose", topic_id=topic)
        return PASSING.isdisjoint(one["code"] for one in told["findings"]) and told

    return await until(settled, "lasting diagnosis", 90)


async def first(host, topic):
    return next((one["code"] for one in (await diagnosis(host, topic))["findings"]), None)


async def join(host, **params):
    return (await host.call("topic.join", **params))["topic_id"]


def warnings(host, topic):
    return [one for one in host.events if one["type"] == "topic.mismatch" and one["topic_id"] == topic]


def stranger():
    return SecretKey(os.urandom(32)).endpoint_id.hex()


async def differ(ada, ben, setting, bens, topic=None, adas=ROOM):
    """Ben lacks data. Both must get one warning that names the setting, and the same first finding."""
    topic = topic or new_topic()
    await ada.join(topic, **adas)
    await ben.join(topic, ada.address, **(adas | bens))
    for host, other in ((ada, ben), (ben, ada)):
        told = await host.wait("topic.mismatch", topic_id=topic)
        assert (told["setting"], told["own"], told["endpoint_id"]) == (
            setting,
            host is ben,
            other.endpoint_id,
        )
        assert f"`{setting}`" in told["message"]
        assert await first(host, topic) == told["code"]
        assert warnings(host, topic) == [told]
    return told["code"]


@mistake(None)
async def healthy_room(ada, ben):
    topic = new_topic()
    await meet(topic, ben, ada, **ROOM)
    await ben.join(topic, history={"max_messages": 5})  # Limits that leave nothing out may differ.
    await ada.publish(topic, b"hello")
    await ben.wait_messages(topic, 1)
    assert [one["id"] for one in (await diagnosis(ada, topic))["neighbors"]] == [ben.endpoint_id]
    health = await ada.call("health.get")
    assert (health["online"], health["overall"] == "down") == ("local_only", False)
    return await first(ada, topic) or await first(ben, topic) or warnings(ada, topic) or None


@mistake(None)
async def healthy_group(ada, ben):
    topic = await groups.create(ada)
    await join(ben, invitation=await groups.invite(ada, topic))
    await are_neighbors(topic, ada, ben)
    return await first(ada, topic) or await first(ben, topic) or warnings(ada, topic) or None


@mistake("alone")
async def typo_in_the_password(ada, ben):
    hers = await ada.call("topic.join", topic="groceries", password=PASSWORD)
    his = await ben.call("topic.join", topic="groceries", password=OTHER_PASSWORD)
    assert hers["fingerprint"] != his["fingerprint"]
    told = await diagnosis(ben, his["topic_id"])
    assert "fingerprint" in told["findings"][0]["remedy"]
    assert [(one["way"], one["found"]) for one in told["searches"]] == [("announce", 0)]
    assert his["fingerprint"] not in str([told, ben.log, await ben.call("log.get", level="debug")])
    return told["findings"][0]["code"]


@mistake("peer_not_in_room")
async def typo_in_the_name_with_an_address(ada, ben):
    await join(ada, topic="Garden")
    return await first(ben, await join(ben, topic="garden", bootstrap=[ada.address]))


@mistake("peer_not_in_room")
async def bootstrap_peer_has_not_joined(ada, ben):
    async with node(config={"bootstrap_peers": [ada.address]}) as cleo:
        told = await diagnosis(cleo, await join(cleo, topic="orchard"))
    assert "introduces nobody" in told["findings"][0]["message"]
    assert "password" not in str(told["findings"])
    return told["findings"][0]["code"]


@mistake("password_left_out")
async def password_left_out(ada, ben):
    await join(ben, topic="diary", password=PASSWORD)
    return await first(ben, await join(ben, topic="diary", access="public"))


@mistake("state_off")
async def state_left_out(ada, ben):
    return await differ(ada, ben, "state", {"state": None})


@mistake("history_off")
async def history_left_out(ada, ben):
    return await differ(ada, ben, "history", {"history": None})


@mistake("history_shorter")
async def shorter_history(ada, ben):
    topic = await join(ada, topic_id=new_topic(), **ROOM)
    await ada.publish_batch(topic, [b"%d" % number for number in range(20)], if_isolated="queue")
    return await differ(ada, ben, "history.max_messages", {"history": {"max_messages": 5}}, topic)


@mistake("state_smaller")
async def smaller_state(ada, ben):
    room = ROOM | {"max_message_bytes": 262_144}
    topic = await join(ada, topic_id=new_topic(), **room)
    for key in "abcdefgh":
        await groups.put(ada, topic, **{key: bytes(200_000)})
    return await differ(ada, ben, "state.max_bytes", {"state": {"max_bytes": 1 << 20}}, topic, room)


@mistake("message_size_differs")
async def smaller_messages(ada, ben):
    return await differ(ada, ben, "max_message_bytes", {"max_message_bytes": 1_024})


@mistake("mode_differs")
async def one_does_not_sign(ada, ben):
    return await differ(ada, ben, "mode", {"mode": "signed"}, adas={"mode": "raw"})


@mistake("rate_differs")
async def lower_rate(ada, ben):
    return await differ(ada, ben, "author_per_s", {"author_per_s": 1})


@mistake("no_way_to_meet")
async def search_switched_off(ada, ben):
    topic = await join(ben, topic_id=new_topic(), **ROOM, **NOWHERE)
    await ben.publish(topic, b"anybody?", if_isolated="queue")
    cause, effect, *_ = (await diagnosis(ben, topic))["findings"]
    assert effect["code"] == "unsent"
    return cause["code"]


@mistake("members_unreachable")
async def member_is_away(ada, ben):
    with black_hole() as address:
        return await first(ben, await join(ben, topic="away", bootstrap=[f"{stranger()}@{address}"]))


@mistake("peer_wrong_identity")
async def outdated_address(ada, ben):
    outdated = ada.address.replace(ada.endpoint_id, stranger())
    return await first(ben, await join(ben, topic="moved", bootstrap=[outdated]))


@mistake("peer_blocked")
async def member_is_blocked(ada, ben):
    with black_hole() as address:
        topic = await join(ben, topic="blocked", bootstrap=[f"{(peer := stranger())}@{address}"])
        await ben.call("peer.set", endpoint_id=peer, blocked=True)
        return await first(ben, topic)


@mistake("paused")
async def room_is_paused(ada, ben):
    await groups.pause(ben, topic := await join(ben, topic="paused"))
    return await first(ben, topic)


@mistake("awaiting_admission")
async def inviter_is_away(ada, ben):
    invitation = await groups.invite(ada, topic := await groups.create(ada))
    await groups.pause(ada, topic)
    return await first(ben, await join(ben, invitation=invitation))


@mistake("invitation_withdrawn")
async def invitation_is_withdrawn(ada, ben):
    made = await ada.call("topic.invite", topic_id=(topic := await groups.create(ada)))
    await ada.call("group.withdraw", topic_id=topic, invitation_id=made["invitation_id"])
    await join(ben, invitation=made["invitation"])
    with suppress(RpcError):
        await ben.call("group.wait", topic_id=topic, timeout_ms=25_000)
    return await first(ben, topic)


@mistake("removed")
async def member_was_removed(ada, ben):
    topic = await groups.create(ada)
    await join(ben, invitation=await groups.invite(ada, topic))
    await are_neighbors(topic, ada, ben)
    await ada.call("group.remove", topic_id=topic, endpoint_id=ben.endpoint_id)
    await ben.wait("group.changed", topic_id=topic, standing="removed")
    return await first(ben, topic)


@mistake("this is an invitation, but its start is missing or altered")
async def invitation_lost_its_first_character(ada, ben):
    said = []
    for topic in (await join(ada, topic="open"), await groups.create(ada)):
        try:
            said.append(await join(ben, topic=(await groups.invite(ada, topic))[1:]))
        except RpcError as error:
            said.append(error.details["reason"].partition(":")[0])
    assert said[0] == said[1]
    return said[0]
