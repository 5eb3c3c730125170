"""What a read-only member, and a member where only admins post, can and cannot write."""

from asyncio import ensure_future, sleep

import pytest

from kits.group_kit import contents
from kukuri_sidecar.errors import NotDelivered, NotPermitted
from kukuri_sidecar.rooms.shared_state.host_calls import HostCall
from kukuri_sidecar.wire.rulings import AdminsOnly, ReadOnly
from sim.family import count, founder, guest, listed, send, switch
from sim.town.town import in_town


def membership(device):
    return device.laptop.sidecar.node.groups.open[bytes.fromhex(device.topic_id)]


def person(device):
    return membership(device).group.own.person.key.hex()


async def restrict(admin, member, ruling, *, is_on=True):
    whom = {"endpoint_id": member.laptop.id} if ruling == "read_only" else {}
    await admin.call(f"group.set_{ruling}", **whom, **{ruling: is_on})
    await sleep(2)


async def refusal(call):
    try:
        await call
    except NotPermitted as error:
        return error.details["ruling"]
    await sleep(1)
    return None


async def respond(device):
    await sleep(1)
    for event in device.laptop.events:
        if event.__struct_config__.tag in ("topic.request", "topic.direct"):
            await device.laptop.call("topic.respond", request_id=event.request_id)
    device.laptop.events.clear()


def ways(ada, ben, phone, cem, posts):
    """Return each way in which Ben writes, with the rulings that forbid it."""
    both, read_only, own = ("read_only", "admins_only"), ("read_only",), f"~{person(ben)}/name"

    def call(method, **params):
        return lambda: ben.call(method, **params)

    def put(*keys):
        return call("state.set", entries=[{"key": key, "value_b64": "AA=="} for key in keys])

    async def ask(other, method, **params):
        responding = ensure_future(respond(other))
        try:
            await ben.call(method, endpoint_id=other.laptop.id, payload_b64="", **params)
        finally:
            await responding

    async def peer_send():
        with pytest.raises(NotDelivered, match="has not subscribed"):  # This is Cem's own answer.
            await ben.laptop.call("peer.send", endpoint_id=cem.laptop.id, payload_b64="")

    def privately(name, other, forbidding):
        return {
            f"letter to {name}": (lambda: send(ben, {}, person=person(other)), forbidding),
            f"send to {name}": (lambda: ask(other, "topic.send"), forbidding),
            f"request to {name}": (lambda: ask(other, "topic.request", name="ask"), forbidding),
        }

    return {
        "post": (lambda: send(ben, {}), both),
        "post that is not kept": (call("topic.publish", payload_b64="AA==", keep=False), both),
        "post that looks like a reaction": (lambda: send(ben, {"kind": "reaction", "target": "x"}), both),
        "edit": (call("topic.edit", message_id=posts[0], fields={"text": "b"}), both),
        "shared key": (put("title"), both),
        "shared and personal key": (put(own, "title"), both),
        "deletion": (call("state.delete", key="title"), both),
        "revert": (call("group.revert", endpoint_id=cem.laptop.id), both),
        "personal key": (put(own), read_only),
        "reaction": (call("topic.react", message_id=posts[0], emoji="+"), read_only),
        "edit of a letter": (call("topic.edit", message_id=posts[2], fields={"text": "b"}), read_only),
        **privately("a member", cem, read_only),
        **privately("an admin", ada, ()),
        **privately("himself", phone, ()),
        "reaction taken back": (call("topic.react", message_id=posts[0], emoji="old", on=False), ()),
        "retraction": (call("topic.retract", message_id=posts[1]), ()),
        "link": (call("topic.invite", role="device"), ()),
        "presence": (call("topic.join", presence={}), ()),
        "peer.send": (peer_send, ()),
    }


@pytest.mark.parametrize("ruling", ["read_only", "admins_only"])
@in_town
async def test_a_ruling_forbids_just_its_ways_to_write(town, ruling):
    ada = await founder(town)
    ben, cem = await guest(town, ada), await guest(town, ada)
    posts = [await send(ben, {"text": "a"}, **to) for to in ({}, {}, {"person": person(cem)})]
    await ben.call("topic.react", message_id=posts[0], emoji="old")
    await restrict(ada, ben, ruling)
    phone = await guest(town, ben, "device")
    for one in (ada, cem, phone):
        await one.call("topic.handle", names=["ask"], messages=True)
    table = ways(ada, ben, phone, cem, posts)
    found = {name: await refusal(write()) for name, (write, _) in table.items()}
    assert found == {name: ruling if ruling in rulings else None for name, (_, rulings) in table.items()}
    assert [await refusal(send(one, {})) for one in (phone, ada)] == [ruling, None]
    assert await count(phone, unread=True) > 0
    await ben.call("topic.mark_read")
    await sleep(30)
    assert await count(phone, unread=True) == 0
    await restrict(ada, ben, ruling, is_on=False)
    assert [await refusal(send(one, {})) for one in (ben, phone)] == [None, None]


@in_town
async def test_what_was_signed_before_the_ruling_was_heard_arrives(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    await switch(ben, is_up=False)
    await restrict(ada, ben, "read_only")
    post = await send(ben, {})
    await switch(ben, is_up=True)
    assert [one["message_id"] for one in await listed(ada)] == [post]
    assert await refusal(send(ben, {})) == "read_only"


@pytest.mark.parametrize("ruling", ["read_only", "admins_only"])
@in_town
async def test_writes_that_wait_unsigned_fail_when_a_ruling_overtakes_them(town, monkeypatch, ruling):
    ada = await founder(town)
    ben, cem = await guest(town, ada), await guest(town, ada)
    await cem.call("topic.handle", messages=True)
    node, topic_id, own = ben.laptop.sidecar.node, bytes.fromhex(ben.topic_id), f"~{person(ben)}/name"
    subject, item = (
        (bytes.fromhex(person(ben)), ReadOnly) if ruling == "read_only" else (topic_id, AdminsOnly)
    )
    with monkeypatch.context() as slow_disk:
        slow_disk.setattr(membership(ben).access, "awaits_disk", lambda: True)
        post = ensure_future(refusal(send(ben, {})))
        await sleep(1)
        with ben.laptop._running():
            state = node.shared_states.open[topic_id]
            writes = [state.enqueue(HostCall({key.encode(): b"x"})) for key in (own, "title", own + "2")]
        direct = ensure_future(refusal(ben.call("topic.send", endpoint_id=cem.laptop.id, payload_b64="")))
        await sleep(0.001)
        with ada.laptop._running():
            membership(ada).group.rule(subject, item(True))
        membership(ben).group.log.add(contents(membership(ada).group)[-1])
    await respond(cem)

    async def result(write):
        write.result()

    personal = ruling if ruling == "read_only" else None
    assert [await refusal(result(one)) for one in writes] == [personal, ruling, personal]
    assert (await post, await direct, await count(ben)) == (ruling, personal, 0)
    assert len((await ben.call("state.list"))["entries"]) == (0 if personal else 2)
