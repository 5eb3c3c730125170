"""What the calls of moderation take, refuse and answer, and the notes that come with them."""

import logging
from asyncio import gather, sleep

import pytest

from kits.account_kit import events, family, group, members, start, until
from kukuri_sidecar.errors import (
    InvalidParams,
    InvitationWithdrawn,
    JoinDeclined,
    LimitReached,
    ModeMismatch,
    NotPermitted,
    UnknownMember,
)
from kukuri_sidecar.proto.group.group import Group
from sim.town.host import NO_SERVERS
from sim.town.long_logs import Club
from sim.town.town import in_town

NOBODY = "ab" * 32


def started(town, count):
    return gather(*(start(town, NO_SERVERS, router="none") for _ in range(count)))


def records(laptop, topic):
    return len(laptop.sidecar.node.groups.open[bytes.fromhex(topic)].group.log.entries)


def codes(result):
    notes = result.get("notes", [])
    assert (result.get("note") or "") == "; ".join(one["message"] for one in notes)
    return {one["code"]: one["values"] for one in notes}


async def refuses(laptop, error, method, topic, **params):
    before = records(laptop, topic)
    with pytest.raises(error) as caught:
        await laptop.call(method, topic_id=topic, **params)
    assert records(laptop, topic) == before
    return caught.value.details


async def twice(laptop, method, topic, **params):
    """Return the notes of a call that writes the first time only."""
    before = records(laptop, topic)
    result = await laptop.call(method, topic_id=topic, **params)
    after = records(laptop, topic)
    await laptop.call(method, topic_id=topic, **params)
    assert before < after == records(laptop, topic)
    return codes(result)


async def asks(admin, topic, wanted):
    async def read():
        return {one["endpoint_id"]: one["greeting"] for one in await members(admin, topic, "join_requests")}

    await until(read, wanted)


@in_town
async def test_rulings_need_an_admin_and_are_written_once(town):
    ada, ben, cem = await started(town, 3)
    topic = await group(ada, "club", ben, cem)
    await sleep(5)
    for method, params in (
        ("group.set_read_only", {"endpoint_id": cem.id, "read_only": True}),
        ("group.set_admins_only", {"admins_only": False}),
        ("group.unhide", {"endpoint_id": cem.id}),
        ("group.approve", {"endpoint_id": cem.id}),
        ("group.decline", {"endpoint_ids": []}),
        ("group.remove", {"endpoint_id": ben.id, "hide_messages": True}),
        ("topic.invite", {"approval": True}),
    ):
        assert (await refuses(ben, NotPermitted, method, topic, **params))["needs"] == "admin"
    await ada.call("group.set_role", topic_id=topic, endpoint_id=cem.id, role="admin")
    for admin, needs in ((ada, "nobody"), (cem, "owner")):
        params = {"endpoint_id": admin.id, "read_only": True}
        assert await refuses(ada, NotPermitted, "group.set_read_only", topic, **params) == {"needs": needs}
    assert await twice(ada, "group.set_admins_only", topic, admins_only=True) == {"not_enforced": {}}
    await until(lambda: members(ben, topic, "admins_only"), True)
    assert (await refuses(ben, NotPermitted, "topic.publish", topic, payload_b64="aGk="))[
        "ruling"
    ] == "admins_only"
    assert await twice(ada, "group.set_read_only", topic, endpoint_id=ben.id, read_only=True) == {
        "not_enforced": {}
    }
    await sleep(5)
    assert [one["devices"] for one in await members(ben, topic, "people") if one["read_only"]] == [[ben.id]]
    assert (await refuses(ben, NotPermitted, "topic.publish", topic, payload_b64="aGk="))[
        "ruling"
    ] == "read_only"
    assert await twice(ada, "group.set_read_only", topic, endpoint_id=ben.id, read_only=False) == {}
    assert await twice(ada, "group.set_admins_only", topic, admins_only=False) == {}


@pytest.mark.parametrize("has_left", [False, True])
@in_town
async def test_a_removal_hides_or_fails_as_a_whole(town, has_left):
    ada, ben = await started(town, 2)
    topic = await group(ada, "club", ben)
    person, hide = await members(ben, topic, "person"), {"endpoint_id": ben.id, "hide_messages": True}
    if has_left:
        await ben.call("topic.leave", topic_id=topic)
    await sleep(5)
    await refuses(ada, InvalidParams, "group.remove", topic, **hide, device_only=True)
    await refuses(ada, NotPermitted, "group.remove", topic, endpoint_id=ada.id, hide_messages=True)
    before = records(ada, topic)
    dry = codes(await ada.call("group.remove", topic_id=topic, **hide, dry_run=True))
    assert (records(ada, topic), await members(ada, topic, "hidden")) == (before, [])
    assert await twice(ada, "group.remove", topic, **hide) == dry
    assert "not_hidden" not in dry
    assert await members(ada, topic, "hidden") == [person]
    await refuses(ada, NotPermitted, "group.set_read_only", topic, endpoint_id=person, read_only=False)
    assert await twice(ada, "group.unhide", topic, endpoint_id=person) == {}
    assert (await members(ada, topic, "hidden"), len(await members(ada, topic, "people"))) == ([], 1)


@in_town
async def test_a_removal_says_that_the_hiding_did_not_fit(town, monkeypatch):
    def is_full(*_):
        raise LimitReached("the share is full", limit="group_log", max=1)

    ada, ben = await started(town, 2)
    topic = await group(ada, "club", ben)
    person = await members(ben, topic, "person")
    monkeypatch.setattr(Group, "rule", is_full)  # A real share takes 19,000 rulings to fill.
    notes = codes(await ada.call("group.remove", topic_id=topic, endpoint_id=ben.id, hide_messages=True))
    assert notes["not_hidden"] == {"person": person}
    await until(lambda: members(ben, topic, "standing"), "removed")


@in_town
async def test_a_public_link_asks_for_a_keeper_only_until_the_group_has_one(town):
    club = await Club(town).found()
    before = codes(await club.owner.call("topic.invite", topic_id=club.topic_id, approval=True))
    await club.bring(role="keeper")
    after = codes(await club.owner.call("topic.invite", topic_id=club.topic_id, approval=True))
    assert before == after | {"needs_updated_keeper": {"keepers": []}} != after


@in_town
async def test_requests_are_approved_declined_and_dropped(town):
    ada, ben, eve, fay, gus = await started(town, 5)
    topic = await group(ada, "club")
    for terms in ({"uses": 1}, {"expires_in_ms": 1}, {"role": "keeper"}, {"role": "device"}):
        await refuses(ada, InvalidParams, "topic.invite", topic, approval=True, **terms)
    plain = (await ada.call("topic.join", topic="square"))["topic_id"]
    with pytest.raises(ModeMismatch):
        await ada.call("topic.invite", topic_id=plain, approval=True)
    notes = await twice(ada, "topic.invite", topic, approval=True)
    assert list(notes) == ["joining_can_be_disturbed", "needs_updated_keeper"]
    made = await ada.call("topic.invite", topic_id=topic, approval=True)
    for one in (ben, eve, fay, gus):
        await one.call("topic.join", invitation=made["invitation"])
    await asks(ada, topic, {one.id: "" for one in (ben, eve, fay, gus)})
    assert await members(ben, topic, "awaits_approval")

    await refuses(ada, UnknownMember, "group.approve", topic, endpoint_id=NOBODY)
    await twice(ada, "group.approve", topic, endpoint_id=ben.id)
    for other in (NOBODY, ben.id):
        await refuses(ada, UnknownMember, "group.decline", topic, endpoint_ids=[eve.id, other])
    for wrong in ({}, {"endpoint_id": eve.id, "endpoint_ids": [eve.id]}, {"endpoint_ids": [eve.id] * 257}):
        await refuses(ada, InvalidParams, "group.decline", topic, **wrong)
    await twice(ada, "group.decline", topic, endpoint_ids=[eve.id, fay.id] * 128)
    await ada.call("group.decline", topic_id=topic, endpoint_ids=[eve.id] * 255)
    await asks(ada, topic, {gus.id: ""})
    assert (await ben.call("group.wait", topic_id=topic))["standing"] == "active"
    with pytest.raises(JoinDeclined):
        await fay.call("group.wait", topic_id=topic, timeout_ms=600_000)

    await refuses(ben, NotPermitted, "group.withdraw", topic, invitation_id=made["invitation_id"])
    await twice(ada, "group.withdraw", topic, invitation_id=made["invitation_id"])
    with pytest.raises(InvitationWithdrawn):
        await gus.call("group.wait", topic_id=topic, timeout_ms=600_000)
    fresh = await ada.call("topic.invite", topic_id=topic, approval=True)
    await sleep(5)
    listed = (await ada.call("group.invitations", topic_id=topic))["invitations"]
    assert {one["invitation_id"]: (one["state"], one["used_by"]) for one in listed} == {
        made["invitation_id"]: ("withdrawn", [ben.id]),
        fresh["invitation_id"]: ("open", []),
    }
    assert all(one["approval"] and one["heard"] for one in listed)


@in_town
async def test_a_greeting_is_bounded_replaced_and_never_logged(town, caplog):
    caplog.set_level(logging.DEBUG, "kukuri_sidecar")
    ada, ben = await started(town, 2)
    topic = await group(ada, "club")
    invitation = (await ada.call("topic.invite", topic_id=topic, approval=True))["invitation"]
    with pytest.raises(InvalidParams, match="greeting"):
        await ben.call("topic.join", invitation=invitation, greeting="é" * 128 + "a")
    assert (await ben.call("topic.list"))["topics"] == []
    greetings = ["é" * 127 + "a", "é" * 128, "<b>{0}%s</b>\x1b[2J\nwatches", None]
    for greeting in greetings:
        await ben.call("topic.join", invitation=invitation, greeting=greeting)
        await asks(ada, topic, {ben.id: greeting or ""})
    told = [one["join_requests"][0]["greeting"] for one in events(ada, "group.join_request")]
    assert told == [one or "" for one in greetings]
    assert "watches" not in caplog.text


@in_town
async def test_the_last_admin_is_told_what_nobody_can_lift(town):
    ada, ben, eve = await started(town, 3)
    topic = await group(ada, "club", ben, eve)
    silent, hidden = [await members(one, topic, "person") for one in (ben, eve)]
    await ada.call("group.remove", topic_id=topic, endpoint_id=eve.id, hide_messages=True)
    await ada.call("group.set_read_only", topic_id=topic, endpoint_id=ben.id, read_only=True)
    await ada.call("group.set_admins_only", topic_id=topic, admins_only=True)
    door = await ada.call("topic.invite", topic_id=topic, approval=True)
    personal = await ada.call("topic.invite", topic_id=topic, uses=3)
    await sleep(10)
    assert await ben.call("topic.leave", topic_id=topic, dry_run=True) == {"state": "joined", "reasons": []}
    for dry_run in (True, False):
        assert codes(await ada.call("topic.leave", topic_id=topic, dry_run=dry_run, discard=True)) == {
            "last_admin": {},
            "admins_only_stays": {},
            "read_only_stays": {"persons": [silent]},
            "hidden_stays": {"persons": [hidden]},
            "approval_stays_open": {"invitation_ids": [door["invitation_id"]]},
            "last_owner_device": {},
            "invitations_ended": {"invitation_ids": [personal["invitation_id"]], "uses": 3},
        }


@in_town
async def test_an_accounts_notes_name_their_groups_by_id(town):
    ada, laptop, _, topic, _ = await family(town)
    await laptop.kill()
    fetched = await ada.call("account.fetch", endpoint_id=laptop.id)
    assert codes(fetched) == {"device_unreached": {"topic_ids": [topic]}}
    removed = await ada.call("account.remove", endpoint_id=laptop.id)
    assert codes(removed)["recovery_key_limited"] == {"topic_ids": [topic]}
    assert "in 'club': " in removed["note"]
