"""The devices of one account open the same invitation that needs approval, and stay one person."""

from asyncio import sleep, wait_for
from base64 import b64decode, b64encode

import pytest

from kits.account_kit import (
    get,
    group,
    link,
    members,
    restart,
    sees,
    shows,
    start_direct,
    until,
)
from kits.door_kit import apply, connected, decide, door, has, lists
from kukuri_sidecar.events import GroupChangedEvent
from sim.town.town import in_town


async def cast(town):
    """Ada's group has an invitation, and the phone and the laptop share an account."""
    ada, phone, laptop = [await start_direct(town) for _ in range(3)]
    await phone.call("account.create", name="Phone")
    await link(phone, laptop)
    topic = await group(ada, "club")
    return ada, phone, laptop, topic, await door(ada, topic)


async def in_turn(invitation, *laptops):
    for one in laptops:
        await apply(one, invitation)
        await sleep(5)


async def findings(laptop, topic):
    found = await laptop.call("topic.diagnose", topic_id=topic, timeout_ms=1_000)
    return {one["code"]: one for one in found["findings"]}


def codes(result):
    return [one["code"] for one in result["notes"]]


async def room(laptop):
    return (await get(laptop, "rooms"))[0]


async def whisper(sender, topic, receiver, text):
    person = await members(receiver, topic, "person")
    await sender.call(
        "group.send_private", topic_id=topic, person=person, payload_b64=b64encode(text).decode()
    )


async def reads(laptop, topic, *texts):
    async def read():
        page = await laptop.call("topic.history", topic_id=topic, with_person=True)
        return sorted(b64decode(one["payload_b64"]) for one in page["messages"])

    await until(read, sorted(texts))


@in_town
async def test_the_second_device_sends_no_request_and_follows_as_the_same_person(town):
    ada, phone, laptop, topic, invitation = await cast(town)
    await in_turn(invitation, phone)
    joined = await laptop.call("topic.join", invitation=invitation)
    await sleep(20)
    await lists(ada, topic, {phone: ""})
    assert (joined["standing"], codes(joined)) == ("waiting", ["other_device_asks"])
    assert joined["notes"][0]["values"] == {"endpoint_id": phone.id, "name": "Phone"}
    assert "'Phone'" in joined["note"]

    await phone.quit()
    await restart(laptop)
    for again in (
        {"topic_id": topic},
        {"invitation": invitation, "greeting": "hello"},
        {"invitation": await door(ada, topic)},
    ):
        assert (await laptop.call("topic.join", **again))["notes"] == joined["notes"]
        await sleep(20)
        await lists(ada, topic, {phone: ""})
    assert ada.id not in connected(laptop)
    own, listed = await laptop.call("group.members", topic_id=topic), await room(laptop)
    assert (own["standing"], own["awaits_approval"], own["request"]) == ("waiting", True, "unsent")
    assert (listed["status"], listed["notes"]) == ("waiting", joined["notes"])
    found = await findings(laptop, topic)
    assert {code: one["peers"] for code, one in found.items()} == {"other_device_asks": [phone.id]}

    await phone.start()
    await decide(ada, "approve", topic, phone)
    await sees(ada, topic, [ada], [phone, laptop])
    await has(laptop, topic, "standing", "active")
    await whisper(ada, topic, phone, b"to both")
    await reads(laptop, topic, b"to both")
    await lists(ada, topic, {})
    assert not await members(laptop, topic, "has_person_key")


@pytest.mark.parametrize(
    "cause", ["ask_anyway", "decline", "cancel", "removal", "own removal", "leaving the account"]
)
@in_town
async def test_the_second_device_asks_once_it_has_nobody_to_wait_for(town, cause):
    ada, phone, laptop = [await start_direct(town) for _ in range(3)]
    recovery = (await phone.call("account.create"))["recovery"]
    await link(phone, laptop)
    invitation = await door(ada, topic := await group(ada, "club"))
    await in_turn(invitation, phone)
    await apply(laptop, invitation, greeting="second")
    await sleep(5)
    await lists(ada, topic, {phone: ""})
    if cause == "ask_anyway":
        assert codes(await laptop.call("topic.join", topic_id=topic, ask_anyway=True)) == []
        await restart(laptop)
    elif cause == "decline":
        await decide(ada, "decline", topic, phone)
    elif cause == "cancel":
        await phone.call("topic.leave", topic_id=topic)
    elif cause == "removal":
        await phone.quit()
        await laptop.call("account.unlock", recovery=recovery)
        await laptop.call("account.remove", endpoint_id=phone.id)
    elif cause == "own removal":
        await phone.call("account.remove", endpoint_id=laptop.id)
    else:
        await laptop.call("account.leave")
    await lists(ada, topic, {laptop: "second"} | ({} if cause == "decline" else {phone: ""}), patience_s=90)
    await has(laptop, topic, "request", "held")
    assert codes(await laptop.call("topic.join", invitation=invitation)) == []


@in_town
async def test_two_devices_that_each_remember_a_request_of_the_other_do_not_wait_for_ever(town):
    ada, phone, laptop, topic, invitation = await cast(town)
    for one in (phone, laptop):
        await apply(one, invitation, ask_anyway=True)
    await sleep(5)
    for one in (phone, laptop):
        await one.call("node.set_offline", offline=True)
    for one in (phone, laptop):
        await one.call("topic.leave", topic_id=topic)
        joined = await one.call("topic.join", invitation=invitation, greeting="again")
        assert codes(joined) == ["other_device_asks"]
    await sleep(5)
    for one in (phone, laptop):
        await one.call("node.set_offline", offline=False)
    first, second = sorted((phone, laptop), key=lambda one: one.id)
    await sleep(60)
    await lists(ada, topic, {first: "again", second: ""})


@in_town
async def test_of_two_waiting_devices_only_one_asks_after_a_cancel(town):
    ada, phone, laptop, topic, invitation = await cast(town)
    await link(phone, tablet := await start_direct(town))
    await in_turn(invitation, phone, laptop, tablet)
    await phone.call("topic.leave", topic_id=topic)
    await sleep(30)
    first = min(laptop, tablet, key=lambda one: one.id)
    await lists(ada, topic, {phone: "", first: ""})
    await decide(ada, "approve", topic, first)
    await sees(ada, topic, [ada], [phone, laptop, tablet])


@in_town
async def test_a_device_that_had_left_the_group_follows_when_it_opens_the_invitation(town):
    ada, phone, laptop, topic, invitation = await cast(town)
    await phone.call("topic.join", **await ada.invite(topic))
    await shows(laptop, club="in")
    for one in (laptop, phone):
        await one.call("topic.leave", topic_id=topic)
        await sleep(5)
    await in_turn(invitation, phone, laptop)
    await lists(ada, topic, {phone: ""})
    await decide(ada, "approve", topic, phone)
    await sees(ada, topic, [ada], [phone, laptop])


@in_town
async def test_a_request_from_before_the_account_holds_up_nobody(town):
    ada, phone, laptop = [await start_direct(town) for _ in range(3)]
    invitation = await door(ada, topic := await group(ada, "club"))
    await apply(phone, invitation)
    await laptop.call("account.create")
    await link(laptop, phone)
    await sleep(5)
    await apply(laptop, invitation)
    await lists(ada, topic, {phone: "", laptop: ""})


@in_town
async def test_a_device_that_joins_by_the_secret_does_not_wait_for_an_earlier_one(town):
    ada, phone, laptop = [await start_direct(town) for _ in range(3)]
    recovery = (await phone.call("account.create"))["recovery"]
    invitation = await door(ada, topic := await group(ada, "club"))
    await in_turn(invitation, phone)
    await phone.call("account.lock")
    await laptop.call("account.join", secret=recovery, bootstrap=[phone.id])
    await until(lambda: get(laptop, "standing"), "active")
    await apply(laptop, invitation)
    await lists(ada, topic, {phone: "", laptop: ""})


async def split(ada, phone, laptop, topic):
    await lists(ada, topic, {phone: "", laptop: ""})
    for one in (phone, laptop):
        await one.call("node.set_offline", offline=True)
        await decide(ada, "approve", topic, one)
    for one in (phone, laptop):
        await one.call("node.set_offline", offline=False)
    for one in (phone, laptop):
        await has(one, topic, "standing", "active", patience_s=90)
    await sees(ada, topic, [ada], [phone], [laptop])
    await sleep(5)


@in_town
async def test_a_split_is_explained_and_the_advice_undoes_it(town):
    ada, phone, laptop, topic, invitation = await cast(town)
    await apply(phone, invitation)
    await sleep(5)
    await apply(laptop, invitation, ask_anyway=True)
    await split(ada, phone, laptop, topic)
    await whisper(ada, topic, phone, b"to the phone")
    await whisper(ada, topic, laptop, b"to the laptop")
    await reads(laptop, topic, b"to the laptop")
    await link(phone, tablet := await start_direct(town))
    await sleep(10)
    for one in (phone, laptop, tablet):
        assert codes(listed := await room(one)) == ["persons_differ"]
        assert "erases" in listed["note"]
    for one, other in ((phone, laptop), (laptop, phone)):
        found = (await findings(one, topic))["persons_differ"]
        assert (found["peers"], "erases" in found["remedy"]) == ([other.id], True)
    fetched = await wait_for(laptop.call("account.fetch", endpoint_id=phone.id), 5)
    preview = await wait_for(phone.call("account.finish_move", endpoint_id=laptop.id, dry_run=True), 5)
    for result in (fetched, preview):
        assert (result["incomplete"], codes(result)[0]) == ([topic], "persons_differ")

    await laptop.call("topic.leave", topic_id=topic)
    await laptop.call("account.add", topic_id=topic)
    await sees(ada, topic, [ada], [phone, laptop, tablet])
    await shows(laptop, club="in")
    await whisper(ada, topic, phone, b"to all")
    await reads(phone, topic, b"to the phone", b"to all")
    await reads(laptop, topic, b"to the phone", b"to all", b"to the laptop")  # Ada still had the last.
    for one in (phone, laptop):
        assert "persons_differ" not in await findings(one, topic)


@in_town
async def test_the_host_hears_that_a_device_stops_waiting_although_no_member_answers(town):
    ada, phone, laptop, topic, invitation = await cast(town)
    await in_turn(invitation, phone, laptop)
    assert [await members(one, topic, "other_device_asks") for one in (phone, laptop)] == [False, True]
    await ada.quit()
    events = []
    laptop.on_event = events.append
    await phone.call("topic.leave", topic_id=topic)
    await has(laptop, topic, "other_device_asks", False)
    assert topic in [one.topic_id for one in events if isinstance(one, GroupChangedEvent)]
