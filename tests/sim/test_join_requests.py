"""Requests to join that need an admin's approval, among whole nodes."""

import errno
from asyncio import sleep
from itertools import pairwise

import pytest

from kits import account_kit as accounts
from kits.account_kit import group, members, restart
from kits.door_kit import FIXED_PORT, add_keeper, apply, connected, decide, door, has, lists, start
from kukuri_sidecar.assembly.servers import kept_rooms
from kukuri_sidecar.assembly.servers.keeper import invited
from kukuri_sidecar.errors import InvalidConfig, InvalidParams, JoinDeclined, Removed, UnknownMember
from kukuri_sidecar.events import GroupChangedEvent, GroupJoinRequestEvent, PeerStateEvent
from kukuri_sidecar.node.storage import profile
from kukuri_sidecar.node.topics.invitation import decode_invitation
from kukuri_sidecar.proto.group import holding
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.rooms.groups import request_file
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from sim.town import applicants
from sim.town.host import NO_SERVERS
from sim.town.keeper import serve
from sim.town.town import in_town, run


async def club(town, *guests):
    ada, eve = await start(town), await start(town)
    topic = await group(ada, "club", *guests)
    return ada, eve, topic, await door(ada, topic)


def saved(laptop):
    return list(laptop._profile.glob("*.requests"))


def membership(laptop, topic):
    return laptop.sidecar.node.groups.open[TopicId.from_hex(topic)]


def of_kind(laptop, kind):
    return [one for one in laptop.events if isinstance(one, kind)]


def address(laptop):
    return f"{laptop.id}@{laptop.ip}:4433"


async def first_finding(laptop, topic):
    return (await laptop.call("topic.diagnose", topic_id=topic, timeout_ms=0))["findings"][0]["code"]


@in_town
async def test_an_applicant_hangs_up_asks_ever_more_rarely_and_is_dialled_by_its_approver(town):
    ada, eve, topic, link = await club(town)
    calls = []

    def note(event):
        if isinstance(event, PeerStateEvent) and event.state in ("connected", "disconnected"):
            calls.append(town.now)

    ada.on_event = note
    await apply(eve, link, greeting="hello")
    await lists(ada, topic, {eve: "hello"})
    await sleep(1_000)
    begins, ends = calls[::2], calls[1::2]
    assert all(2 <= end - begin < 3 for begin, end in zip(begins, ends, strict=True))
    pauses = [later - earlier for earlier, later in pairwise(begins)]
    assert (pauses, len(pauses) in (5, 6)) == (sorted(pauses), True)
    assert len(of_kind(ada, GroupJoinRequestEvent)) == len(of_kind(eve, GroupChangedEvent)) == 1
    own = await eve.call("group.members", topic_id=topic)
    assert (own["standing"], own["awaits_approval"], own["request"]) == ("waiting", True, "held")
    assert (own["people"], await first_finding(eve, topic)) == ([], "awaiting_approval")
    assert not membership(ada, topic).topic.join.has_candidate(bytes.fromhex(eve.id))
    for _ in range(2):
        await decide(ada, "approve", topic, eve)
    await has(eve, topic, "standing", "active", patience_s=1)
    assert await town.talk([(topic, [ada, eve])]) < 2
    assert (await members(eve, topic, "request"), saved(ada)) == (None, [])


@pytest.mark.parametrize("cause", ["start", "online", "join"])
@in_town
async def test_an_applicant_asks_at_once_after(town, cause):
    ada, eve, topic, link = await club(town)
    await apply(eve, link)
    await sleep(300)
    if cause == "online":
        await eve.call("config.set", patch={"offline": True})
    await decide(ada, "decline", topic, eve)
    await sleep(1)
    assert await members(eve, topic, "standing") == "waiting"
    if cause == "start":
        await restart(eve)
    elif cause == "online":
        await eve.call("config.set", patch={"offline": False})
    else:
        await eve.call("topic.join", topic_id=topic)
    await has(eve, topic, "standing", "declined", patience_s=2)


@in_town
async def test_admin_and_applicant_never_meet_and_a_keeper_is_killed_between_them(town):
    ada, eve, topic, _ = await club(town, ben := await start(town))
    keeper, line = await add_keeper(town, ada, topic)
    made = await ada.call("topic.invite", topic_id=topic, approval=True)
    link = made["invitation"]
    assert "needs_updated_keeper" not in [one["code"] for one in made["notes"]]
    assert [one.endpoint_id.hex() for one in decode_invitation(link).hints] == [ada.id, keeper.id]
    await ada.quit()
    await ben.quit()
    await apply(eve, link, greeting="a secret greeting")
    await has(eve, topic, "request", "held")
    await keeper.kill()
    await eve.quit()
    assert b"secret" not in saved(keeper)[0].read_bytes()
    await serve(keeper, line)
    await ada.start()
    await lists(ada, topic, {eve: "a secret greeting"})
    await keeper.kill()
    await restart(ada)
    await lists(ada, topic, {eve: "a secret greeting"}, patience_s=1)
    await decide(ada, "approve", topic, eve)
    await serve(keeper, line)
    await sleep(10)
    await ada.quit()
    assert saved(keeper) == []
    await eve.start()
    await has(eve, topic, "standing", "active")


@in_town
async def test_a_member_passes_a_request_on_and_saves_it_but_does_not_see_it(town):
    ada, eve, topic, link = await club(town, ben := await start(town))
    await sleep(1)
    await ada.quit()
    await apply(eve, link, greeting="hello", bootstrap=[address(ben)])
    await has(eve, topic, "request", "held")
    await eve.quit()
    assert (await members(ben, topic, "join_requests"), len(saved(ben))) == ([], 1)
    assert not of_kind(ben, GroupJoinRequestEvent)
    await ada.start()
    await lists(ada, topic, {eve: "hello"})
    for role, count in (("admin", 1), ("member", 0)):
        await ada.call("group.set_role", topic_id=topic, endpoint_id=ben.id, role=role)
        await lists(ben, topic, {eve: "hello"} if count else {})
        assert (len(saved(ben)), len(of_kind(ben, GroupJoinRequestEvent))) == (1, 1)
    await decide(ada, "approve", topic, eve)
    await sleep(1)
    await ada.quit()
    await eve.start()
    await has(eve, topic, "standing", "active")


@in_town
async def test_an_enrolled_keeper_holds_requests_until_the_group_is_deleted(town):
    served = await serve(town.laptop(NO_SERVERS | FIXED_PORT, router="none"), enrol=True)
    ada, eve = await start(town, {"keepers": [served.address]}), await start(town)
    topic = await group(ada, "club")
    await has(ada, topic, "keepers", [served.endpoint_id], patience_s=20)
    link = await door(ada, topic)
    await sleep(2)
    await ada.quit()
    await apply(eve, link)
    await has(eve, topic, "request", "held")
    await eve.quit()
    await served.laptop.kill()
    await serve(served.laptop, enrol=True)
    await ada.start()
    await lists(ada, topic, {eve: ""}, patience_s=10)
    await served.laptop.quit()
    assert saved(served.laptop)
    kept_rooms.delete(served.laptop._profile, TopicId.from_hex(topic))
    await ada.call("topic.leave", topic_id=topic, discard=True)
    assert saved(served.laptop) == saved(ada) == []


@in_town
async def test_a_keeper_refuses_to_apply(town):
    *_, link = await club(town)
    with pytest.raises(InvalidConfig, match="ask for membership"):
        invited("line 1", link)


@in_town
async def test_sealed_profiles_hide_the_greeting_and_a_restored_admin_is_asked_again(town):
    ada, eve, topic, link = await club(town)
    for one in (ada, eve):
        one.options = {"storage_key": bytes(range(32))}
        await restart(one)
    await apply(eve, link, greeting="a secret greeting")
    await has(eve, topic, "request", "held")
    files = [file for one in (ada, eve) for file in one._profile.iterdir() if file.is_file()]
    assert [file.name for file in files if b"a secret" in file.read_bytes()] == []
    await restart(ada)
    await lists(ada, topic, {eve: "a secret greeting"}, patience_s=1)
    ada.wipe()
    await ada.call(
        "profile.backup", path=str(path := town.new_folder() / "backup"), password="a long password"
    )
    await ada.kill()
    restore(path, ada._profile, "a long password", lambda *_: None)
    assert saved(ada) == []
    await ada.start()
    await lists(ada, topic, {eve: "a secret greeting"}, patience_s=90)


@in_town
async def test_joining_again_replaces_the_greeting(town):
    ada, eve, topic, link = await club(town)
    for params, greeting in (
        ({"invitation": link, "greeting": "one"}, "one"),
        ({"topic_id": topic}, "one"),
        ({"invitation": link}, ""),
        ({"topic_id": topic, "greeting": "ü" * 128}, "ü" * 128),
    ):
        await eve.call("topic.join", **params)
        await sleep(1)
        await lists(ada, topic, {eve: greeting})
    await restart(eve)
    await has(eve, topic, "request", "held")
    assert [one.join_requests[0].greeting for one in of_kind(ada, GroupJoinRequestEvent)] == [
        "one",
        "",
        "ü" * 128,
    ]


@in_town
async def test_a_decline_stands_until_a_personal_invitation(town):
    ada, eve, topic, link = await club(town)
    with pytest.raises(UnknownMember):
        await decide(ada, "approve", topic, eve)
    await apply(eve, link)
    await lists(ada, topic, {eve: ""})
    ada.events.clear()
    await decide(ada, "decline", topic, eve)
    assert of_kind(ada, GroupChangedEvent)
    with pytest.raises(JoinDeclined):
        await eve.call("group.wait", topic_id=topic)
    assert (await first_finding(eve, topic), await members(eve, topic, "request")) == ("join_declined", None)
    await eve.call("topic.leave", topic_id=topic)
    await apply(eve, link)
    await has(eve, topic, "standing", "declined")
    with pytest.raises(UnknownMember, match="personal invitation"):
        await decide(ada, "approve", topic, eve)
    with pytest.raises(InvalidParams, match=r"all of it from the result of `group\.members`"):
        await ada.call("group.approve", topic_id=topic, endpoint_id=eve.id[:10])
    await eve.call("topic.join", **await ada.invite(topic))
    await has(eve, topic, "standing", "active")
    assert await town.talk([(topic, [ada, eve])]) < 2


@pytest.mark.parametrize("standing", ["declined", "withdrawn"])
@in_town
async def test_an_applicant_remembers_its_refusal_until_it_has_another_invitation(town, standing):
    ada, eve, topic, link = await club(town)
    await apply(eve, link)
    await lists(ada, topic, {eve: ""})
    if standing == "declined":
        await decide(ada, "decline", topic, eve)
    else:
        (request,) = await members(ada, topic, "join_requests")
        await ada.call("group.withdraw", topic_id=topic, invitation_id=request["invitation_id"])
    await has(eve, topic, "standing", standing, patience_s=40)
    invitation = await ada.invite(topic)
    await ada.quit()
    for stop in (eve.quit, eve.kill):
        await stop()
        await eve.start()
        own = await eve.call("group.members", topic_id=topic)
        assert (own["standing"], own["awaits_approval"]) == (standing, False)
        await sleep(20)
    await eve.call("topic.join", **invitation)
    await restart(eve)
    assert await members(eve, topic, "standing") == "waiting"
    await ada.start()
    await has(eve, topic, "standing", "active", patience_s=40)


@pytest.mark.parametrize("truth", ["waiting", "active"])
@in_town
async def test_a_remembered_false_refusal_gives_way(town, monkeypatch, truth):
    ada, eve, topic, link = await club(town)
    await apply(eve, link)
    await has(eve, topic, "request", "held")
    with monkeypatch.context() as patch:
        patch.setattr(holding.Holder, "answer", lambda *_: "declined")
        await has(eve, topic, "standing", "declined", patience_s=40)
        await eve.quit()
    if truth == "active":
        await decide(ada, "approve", topic, eve)
    await eve.start()
    await has(eve, topic, "standing", truth)
    await ada.quit()
    await eve.quit()
    await eve.start()
    assert await members(eve, topic, "standing") == truth


@in_town
async def test_who_is_approved_and_removed_unheard_is_removed_and_then_declined(town):
    ada, eve, topic, link = await club(town)
    await apply(eve, link)
    await lists(ada, topic, {eve: ""})
    await eve.quit()
    await decide(ada, "approve", topic, eve)
    await decide(ada, "remove", topic, eve)
    await eve.start()
    with pytest.raises(Removed):
        await eve.call("group.wait", topic_id=topic)
    assert "declined" not in [one.standing for one in of_kind(eve, GroupChangedEvent)]
    await apply(eve, link)
    with pytest.raises(JoinDeclined, match="was removed: only a personal"):
        await eve.call("group.wait", topic_id=topic)


@in_town
async def test_leaving_cancels_no_request_and_asking_again_needs_a_second_approval(town):
    ada, eve, topic, link = await club(town)
    await apply(eve, link, greeting="first")
    await has(eve, topic, "request", "held")
    await eve.call("topic.leave", topic_id=topic)
    await sleep(30)
    await decide(ada, "approve", topic, eve)
    await sleep(30)
    await apply(eve, link, greeting="second")
    await lists(ada, topic, {eve: "second"})
    await decide(ada, "approve", topic, eve)
    await has(eve, topic, "standing", "active")
    assert await members(eve, topic, "has_person_key")


@in_town
async def test_withdrawing_clears_the_list_and_lets_the_group_rest(town):
    ada, eve, topic, link = await club(town)
    await apply(eve, link)
    await lists(ada, topic, {eve: ""})
    assert membership(ada, topic).topic.quiet_from_ms == float("inf")
    (request,) = await members(ada, topic, "join_requests")
    await ada.call("group.withdraw", topic_id=topic, invitation_id=request["invitation_id"])
    await lists(ada, topic, {})
    await has(eve, topic, "standing", "withdrawn", patience_s=40)
    assert membership(ada, topic).topic.quiet_from_ms < float("inf")
    await apply(eve, await door(ada, topic))
    await lists(ada, topic, {eve: ""})


@in_town
async def test_a_full_list_is_busy_and_keeps_no_guest_waiting_at_a_keeper_with_four_places(town, monkeypatch):
    monkeypatch.setattr(holding, "MAX_APPLICATIONS", 4)
    ada, guest, topic, _ = await club(town)
    keeper, _ = await add_keeper(town, ada, topic)
    link, invitation = await door(ada, topic), await ada.invite(topic)
    await keeper.call("config.set", patch={"max_peers": 4})
    await ada.quit()
    crowd = [await start(town) for _ in range(5)]
    for one in crowd:
        await apply(one, link)
        await sleep(1)
    await sleep(2)
    assert [await members(one, topic, "request") for one in crowd] == ["held"] * 4 + ["busy"]
    assert (await first_finding(crowd[-1], topic), connected(keeper)) == ("requests_full", set())
    await guest.call("topic.join", **invitation)
    await sleep(1)
    assert list(membership(keeper, topic)._exchange.knocks) == [bytes.fromhex(guest.id)]
    await ada.start()
    await has(guest, topic, "standing", "active")
    await has(ada, topic, "join_requests_full", True)
    await decide(ada, "decline", topic, crowd[0])
    await has(crowd[-1], topic, "request", "held", patience_s=40)


@in_town
async def test_a_full_disk_answers_busy_until_the_request_is_saved(town, monkeypatch):
    def fail(*_, **__):
        raise OSError(errno.ENOSPC, "No space left on device")

    ada, eve, topic, link = await club(town)
    await ada.quit()
    await apply(eve, link)
    assert await first_finding(eve, topic) == "request_unsent"
    await sleep(11)
    await ada.start()
    with monkeypatch.context() as patch:
        patch.setattr(profile, "write_private", fail)
        await has(eve, topic, "request", "busy", patience_s=40)
        await lists(ada, topic, {eve: ""})
        assert saved(ada) == []
    await has(eve, topic, "request", "held", patience_s=70)
    assert saved(ada)
    assert not ada.sidecar.node.profile.troubles


@in_town
async def test_a_damaged_file_is_replaced_when_the_applicant_asks_again(town):
    ada, eve, topic, link = await club(town)
    await apply(eve, link, greeting="hello")
    await has(eve, topic, "request", "held")
    await sleep(3)
    await ada.quit()
    (file,) = saved(ada)
    data = file.read_bytes()
    assert data.startswith(request_file.HEADER)
    file.write_bytes(data[:-70] + bytes([data[-70] ^ 1]) + data[-69:])
    await ada.start()
    assert await members(ada, topic, "join_requests") == []
    await lists(ada, topic, {eve: "hello"}, patience_s=40)


@in_town
async def test_an_applicant_finds_members_by_every_scheme_and_is_listed_by_none(town):
    config = {"rendezvous": {"schemes": ["announce", "tracker"], "pkarr": True}}
    ada, ben, eve = [await accounts.start(town, config) for _ in range(3)]
    topic = await group(ada, "club", ben)
    link = await door(ada, topic)
    await sleep(1)
    await ada.quit()
    await ben.quit()
    await apply(eve, link)
    await sleep(30)
    counters = eve.sidecar.node.rendezvous.counters
    assert (counters.lookups > 0, counters.announces) == (True, 0)
    assert eve.sidecar.node.rendezvous._nearby.tags() == ()
    await ben.start()
    await has(eve, topic, "request", "held", patience_s=60)
    await sleep(35)

    async def activity():
        return eve.sidecar.node.rendezvous.disclosed(), connected(eve)

    await accounts.until(activity, ({}, set()), patience_s=15)  # A round may be under way.
    assert counters.announces == 0
    await ada.start()
    await lists(ada, topic, {eve: ""}, patience_s=20)
    await decide(ada, "approve", topic, eve)
    await sleep(20)
    assert eve.sidecar.node.rendezvous.counters.announces


@in_town
async def test_only_an_active_device_counts_as_having_answered_a_search(town):
    ada, ben, eve = [await start(town) for _ in range(3)]
    topic = await group(ada, "club", ben)
    made = await ada.call("topic.invite", topic_id=topic)
    await ada.call("group.withdraw", topic_id=topic, invitation_id=made["invitation_id"])
    await apply(eve, made["invitation"])
    await has(eve, topic, "standing", "withdrawn")
    search = ada.sidecar.node.rendezvous.pkarr._searches[TopicId.from_hex(topic)]
    assert connected(ada) == {ben.id, eve.id}
    assert [search.has_shown(EndpointId.from_hex(one.id)) for one in (ben, eve)] == [True, False]
    assert membership(ada, topic)._requests is None


@in_town
async def test_an_account_applies_with_one_device_and_the_others_follow(town):
    ada, phone, laptop = [await start(town) for _ in range(3)]
    await phone.call("account.create")
    await accounts.link(phone, laptop)
    topic, other = await group(ada, "club"), await group(ada, "other")

    async def notes():
        return {one["name"]: one["note"] for one in await accounts.get(phone, "rooms")}

    for one in (topic, other):
        await apply(phone, await door(ada, one))
    await sleep(30)
    await lists(ada, topic, {phone: ""})
    assert "must approve" in (await notes())["club"]
    await decide(ada, "decline", other, phone)
    await decide(ada, "approve", topic, phone)
    await accounts.sees(ada, topic, [ada], [phone, laptop])
    await has(phone, other, "standing", "declined", patience_s=120)
    assert "declined" in (await notes())["other"]
    await lists(ada, other, {})


async def two_applicants_of_one_account(town):
    ada, phone, laptop = [await start(town) for _ in range(3)]
    recovery = (await phone.call("account.create"))["recovery"]
    await accounts.link(phone, laptop)
    topic = await group(ada, "club")
    link = await door(ada, topic)
    for one in (phone, laptop):
        await apply(one, link, ask_anyway=True)
    await lists(ada, topic, {phone: "", laptop: ""}, patience_s=20)
    return ada, phone, laptop, topic, recovery


@pytest.mark.parametrize("second", ["waiting", "declined", "away"])
@in_town
async def test_an_accounts_second_applicant_follows_the_first(town, second):
    ada, phone, laptop, topic, recovery = await two_applicants_of_one_account(town)
    if second == "declined":
        await decide(ada, "decline", topic, laptop)
        await has(laptop, topic, "standing", "declined", patience_s=40)
    elif second == "away":
        await laptop.quit()
    await decide(ada, "approve", topic, phone)
    if second == "away":
        await sleep(10)
        await laptop.start()
    await has(laptop, topic, "standing", "active", patience_s=15)
    await accounts.sees(ada, topic, [ada], [phone, laptop])
    await lists(ada, topic, {})
    await sleep(5)
    assert not await members(laptop, topic, "has_person_key")
    await phone.call("account.unlock", recovery=recovery)
    assert (await phone.call("account.remove", endpoint_id=laptop.id))["exposed"] == []


@in_town
async def test_a_second_applicant_that_was_approved_before_it_could_follow_keeps_its_key(town):
    ada, phone, laptop, topic, _ = await two_applicants_of_one_account(town)
    await laptop.quit()
    await decide(ada, "approve", topic, phone)
    await sleep(10)
    await phone.call("topic.leave", topic_id=topic, forget=False)
    await decide(ada, "approve", topic, laptop)
    await ada.quit()
    await laptop.start()
    await accounts.until(lambda: members(laptop, topic, "awaits_approval"), False, 20)
    await ada.start()
    await has(laptop, topic, "standing", "active", patience_s=60)
    await sleep(10)
    assert await members(laptop, topic, "has_person_key")
    assert "different persons" in (await accounts.get(laptop, "rooms"))[0]["note"]


@in_town
async def test_a_refused_link_of_the_account_does_not_replace_a_new_request(town):
    ada, phone, laptop, topic, _ = await two_applicants_of_one_account(town)
    await laptop.quit()
    await decide(ada, "approve", topic, phone)
    await sleep(10)
    await phone.call("topic.leave", topic_id=topic, forget=False)
    await decide(ada, "remove", topic, phone)
    await laptop.start()
    await has(laptop, topic, "standing", "withdrawn", patience_s=30)
    await sleep(5)
    await apply(laptop, await door(ada, topic), greeting="again")
    await sleep(60)
    await lists(ada, topic, {laptop: "again"})
    assert await members(laptop, topic, "request") == "held"


def test_five_applicants_delay_no_guest():
    assert run(applicants.story, 0, 5, 40).broken() == []
