"""Ada finishes a move. The old computer erases a group only while the new one holds all of it."""

from asyncio import Event, create_task, gather, sleep

import pytest

from kits.account_kit import get, group, link, restart, shows, until
from kits.move_kit import add, b64, befriend, diary, fetch, private, read, say
from kukuri_sidecar.errors import MemberAbsent, ModeMismatch, MoveIncomplete, NotPermitted, UnknownMember
from kukuri_sidecar.rooms.account.account import Account
from sim.town.town import in_town


async def finish(old, new, **params):
    return await old.call("account.finish_move", endpoint_id=new.id, **params)


async def held(laptop):
    return sorted(one["topic_id"] for one in (await laptop.call("topic.list"))["topics"])


async def count(laptop, topic):
    return (await laptop.call("topic.count", topic_id=topic))["count"]


async def fetched_diary(town):
    old, new, topic, secret = await diary(town)
    ben, ada = await befriend(town, old, topic)
    await link(old, new)
    await fetch(new, old, topic)
    return old, new, topic, secret, ben, ada


@in_town
async def test_what_others_wrote_after_the_fetch_moves_before_it_is_erased(town):
    old, new, topic, _, ben, ada = await fetched_diary(town)
    await new.quit()
    ticket = await add(ben, topic, b"a picture")
    await say(ben, topic, ticket)
    await say(ben, topic, "for Ada", person=ada)
    await ben.call("state.set", topic_id=topic, key="day", value_b64=b64(b"Tuesday"))
    await sleep(2)
    await read(old, topic, ticket)
    await ben.quit()
    with pytest.raises(MemberAbsent):
        await finish(old, new, without=[topic])
    assert (await count(old, topic), await get(old, "standing")) == (2, "active")

    await new.start()
    preview = await finish(old, new, dry_run=True)
    assert (preview["moved"], preview["incomplete"], await held(old)) == ([topic], [], [topic])
    assert (await finish(old, new, remove_blobs=True))["moved"] == [topic]
    assert (await held(old), await get(old, "standing")) == ([], None)
    assert (await old.call("blob.list"))["blobs"] == []
    await old.kill()
    await restart(new)
    assert (await count(new, topic), await private(new, topic)) == (2, ["for Ada"])
    assert (await new.call("state.get", topic_id=topic, key="day"))["value_b64"] == b64(b"Tuesday")
    assert await read(new, topic, ticket) == b"a picture"


@in_town
async def test_a_move_stops_at_each_room_that_the_user_has_not_given_up(town):
    old, new, topic, _ = await diary(town)
    choir = await group(old, "choir")
    await say(old, choir, "Tuesday")
    square = (await old.call("topic.join", topic="square", mode="signed", history={}))["topic_id"]
    await link(old, new)
    await shows(new, diary="in", choir="in")
    with pytest.raises(UnknownMember):
        await finish(old, old)
    # Only its own host begins a device's downloads.
    assert (await finish(old, new, dry_run=True))["moved"] == []

    await new.call("account.fetch", endpoint_id=old.id)
    await new.call("topic.leave", topic_id=choir)
    preview = await finish(old, new, dry_run=True)
    assert (preview["moved"], preview["incomplete"]) == ([topic], sorted([choir, square]))
    why = {one["code"]: one["values"]["topic_ids"] for one in preview["notes"]}
    assert (why["move_incomplete"], why["move_unshared"]) == ([choir], [square])
    with pytest.raises(MoveIncomplete, match="'choir'") as refusal:
        await finish(old, new, without=[square])
    assert refusal.value.details == {"topic_ids": [choir]}
    assert (await held(old), await get(old, "standing")) == (sorted([topic, choir, square]), "active")

    await finish(old, new, without=preview["incomplete"])
    assert (await held(old), await get(old, "standing")) == (sorted([choir, square]), None)
    assert await count(old, choir) == 1


@pytest.mark.parametrize("pauses", [True, pytest.param(False, marks=pytest.mark.long)])
@in_town
async def test_what_comes_behind_a_confirmation_is_confirmed_too(town, monkeypatch, pauses):
    old, new, topic, _, ben, _ = await fetched_diary(town)
    confirm, tickets = Account.confirm, []

    async def confirm_and_post(*args):
        whole = await confirm(*args)
        if not (pauses and tickets):
            author = ben if pauses else old
            tickets.append(await add(author, topic, b"late %d" % len(tickets)))
            await say(author, topic, tickets[-1])
            await sleep(1)
            await read(old, topic, tickets[-1])
        return whole

    monkeypatch.setattr(Account, "confirm", confirm_and_post)
    if pauses:
        await finish(old, new)
        await gather(old.kill(), ben.kill())
        assert await read(new, topic, tickets[0]) == b"late 0"
    else:
        with pytest.raises(MoveIncomplete, match=r"kept changing.*'diary'"):
            await finish(old, new)
        await say(old, topic, "still here")
        assert (await held(old), await get(old, "standing")) == ([topic], "active")


async def chatter(ben, topic, stop):
    """Write a message and a value three times a second, and return how many."""
    written = 0
    while not stop.is_set():
        await say(ben, topic, "chatter")
        await ben.call("state.set", topic_id=topic, key=f"key {written}", value_b64=b64(b"chatter"))
        written += 1
        await sleep(0.3)
    return written


async def totals(laptop, topic):
    return await count(laptop, topic), len((await laptop.call("state.list", topic_id=topic))["entries"])


@in_town
async def test_a_move_finishes_while_somebody_keeps_writing(town, monkeypatch):
    old, new, topic, _, ben, _ = await fetched_diary(town)
    check, held_last = Account.is_as_confirmed, []

    async def check_and_count(*args):
        held_last[:] = zip(await totals(old, topic), await totals(new, topic), strict=True)
        return await check(*args)

    monkeypatch.setattr(Account, "is_as_confirmed", check_and_count)
    writing = create_task(chatter(ben, topic, stop := Event()))
    assert (await finish(old, new))["moved"] == [topic]
    assert all(0 < on_old <= on_new for on_old, on_new in held_last)
    stop.set()
    written = await writing
    await until(lambda: totals(new, topic), (1 + written, written))


@in_town
async def test_a_busy_group_catches_up_after_a_move_that_fails(town, monkeypatch):
    old, new, topic, _, ben, _ = await fetched_diary(town)
    confirm, asked = Account.confirm, []

    async def confirm_once(*args):
        asked.append(args)
        if len(asked) == 1:
            return await confirm(*args)
        await sleep(2)
        stop.set()
        await sleep(10)
        raise MemberAbsent("the new device is gone", reason="unreachable")

    monkeypatch.setattr(Account, "confirm", confirm_once)
    writing = create_task(chatter(ben, topic, stop := Event()))
    with pytest.raises(MemberAbsent):
        await finish(old, new)
    written = await writing
    await sleep(3)
    assert await totals(old, topic) == (1 + written, written)


@in_town
async def test_two_devices_cannot_move_to_each_other(town, monkeypatch):
    old, new, topic, *_ = await fetched_diary(town)
    await fetch(old, new, topic)
    check = Account.is_as_confirmed

    async def check_slowly(*args):
        is_same = await check(*args)
        await sleep(5)  # Neither has left when the other checks.
        return is_same

    monkeypatch.setattr(Account, "is_as_confirmed", check_slowly)
    outcomes = await gather(finish(old, new), finish(new, old), return_exceptions=True)
    assert topic in await held(old) + await held(new)
    assert MemberAbsent in map(type, outcomes)


@pytest.mark.long
@in_town
async def test_a_long_fetch_is_awaited_until_its_device_falls_silent(town, monkeypatch):
    old, new, topic, _ = await diary(town)
    await link(old, new)
    await fetch(new, old, topic)
    monkeypatch.setattr(Account, "fetch", lambda *_: sleep(1000))
    finishing = create_task(finish(old, new))
    await sleep(70)
    assert not finishing.done()
    await new.kill()
    with pytest.raises(MemberAbsent):
        await finishing
    assert await held(old) == [topic]


@in_town
async def test_after_a_move_each_act_of_the_owner_works_or_asks_for_the_secret(town):
    old, new, topic, secret, ben, _ = await fetched_diary(town)
    await finish(old, new)

    async def act(verb, **params):
        return await new.call(f"group.{verb}", topic_id=topic, **params)

    async def after_unlocking(verb, **params):
        for dry_run in (True, False):
            with pytest.raises(NotPermitted, match="the account is locked") as refusal:
                await act(verb, dry_run=dry_run, **params)
            assert refusal.value.details == {"needs": "person_key", "locked": True}
        await new.call("account.unlock", recovery=secret)
        await act(verb, **params)
        await new.call("account.lock")

    for approval in (False, True):
        made = await new.call("topic.invite", topic_id=topic, approval=approval)
        await act("withdraw", invitation_id=made["invitation_id"])
    await act("set_admins_only", admins_only=True)
    await act("set_read_only", endpoint_id=ben.id, read_only=True)
    for role in ("admin", "member", "admin"):
        await after_unlocking("set_role", endpoint_id=ben.id, role=role)
    await after_unlocking("remove", endpoint_id=ben.id)
    with pytest.raises(NotPermitted) as refusal:
        await new.call("account.link")
    assert refusal.value.details == {"needs": "recovery", "locked": True}


@pytest.mark.long
@in_town
async def test_without_an_account_nobody_is_asked_for_a_secret(town):
    _, new, topic, _, ben, _ = await fetched_diary(town)
    await new.call("account.leave")
    with pytest.raises(NotPermitted) as refusal:
        await new.call("group.set_role", topic_id=topic, endpoint_id=ben.id, role="admin")
    assert refusal.value.details == {"needs": "person_key"}


@in_town
async def test_a_left_group_can_be_forgotten_and_still_be_entered(town):
    old, new, topic, _ = await diary(town)
    await link(old, new)
    await shows(new, diary="in")
    with pytest.raises(ModeMismatch):
        await new.call("account.forget", topic_id=topic)
    await new.call("topic.leave", topic_id=topic)
    await shows(new, diary="offered")
    assert (await new.call("account.forget", topic_id=topic))["rooms"] == []
    await restart(new)
    assert await get(new, "rooms") == []
    await shows(old, diary="in")
    await fetch(new, old, topic, "has left or declined")
    await restart(new)
    await shows(new, diary="offered")
    await new.call("account.forget", topic_id=topic)
    await finish(old, new, dry_run=True)
    assert await get(new, "rooms") == []
    await new.call("account.add", topic_id=topic)
    await shows(new, diary="in")
    await new.call("topic.leave", topic_id=topic)
    await shows(new, diary="offered")
