"""Where moderation meets accounts, keepers, streams and leaving."""

from asyncio import sleep
from base64 import b64decode, b64encode

import pytest

from kits import account_kit as accounts
from kits.account_kit import group, members, sees
from kits.door_kit import FIXED_PORT, apply, decide, door, has, lists, start
from sim.town.host import NO_SERVERS
from sim.town.keeper import serve
from sim.town.streams import Stream
from sim.town.town import in_town


async def go(laptop, *, offline):
    await laptop.call("config.set", patch={"offline": offline})


async def approved_twice(town):
    """Ben has approved Eve too, but is offline."""
    ada, ben, eve = [await start(town) for _ in range(3)]
    topic = await group(ada, "club", ben)
    await ada.call("group.set_role", topic_id=topic, endpoint_id=ben.id, role="admin")
    await apply(eve, link := await door(ada, topic))
    await lists(ben, topic, {eve: ""})
    await go(ben, offline=True)
    for admin in (ada, ben):
        await decide(admin, "approve", topic, eve)
    await eve.call("group.wait", topic_id=topic)
    return ada, ben, eve, topic, link


@in_town
async def test_a_device_that_has_removed_itself_ends_an_approval_of_which_it_hears_later(town):
    ada, ben, eve, topic, _ = await approved_twice(town)
    await decide(eve, "remove", topic, eve)
    await sees(ada, topic, [ada], [ben])
    eve.events.clear()
    await go(ben, offline=False)
    await sleep(60)
    for admin in (ada, ben):
        await sees(admin, topic, [ada], [ben])
    assert (await members(eve, topic, "standing"), await members(ada, topic, "away")) == ("removed", [])
    assert "active" not in [one["standing"] for one in accounts.events(eve, "group.changed")]


@pytest.mark.parametrize("is_heard", [True, False])
@in_town
async def test_a_device_that_has_erased_the_group_ends_both_approvals_when_it_asks_again(town, is_heard):
    ada, ben, eve, topic, link = await approved_twice(town)
    person = await members(eve, topic, "person")
    await go(eve, offline=not is_heard)
    await eve.call("topic.leave", topic_id=topic)
    for one in (ben, eve):
        await go(one, offline=False)
    await sleep(10)
    await sees(ada, topic, [ada], [ben], [eve])
    await apply(eve, link, greeting="again")
    await lists(ada, topic, {eve: "again"}, patience_s=40)
    await sees(ada, topic, [ada], [ben])
    await decide(ada, "approve", topic, eve)
    assert (await eve.call("group.wait", topic_id=topic))["person"] not in (None, person)


@in_town
async def test_a_read_only_person_uses_the_account_and_moves_to_a_new_device(town):
    ada, laptop, ben, topic, _ = await accounts.family(town)
    letter = {"topic_id": topic, "person": await members(ada, topic, "person"), "payload_b64": "AA=="}
    await ben.call("group.send_private", **letter)
    await ben.call("group.set_read_only", topic_id=topic, endpoint_id=ada.id, read_only=True)
    await ben.call("group.set_admins_only", topic_id=topic, admins_only=True)
    await sleep(2)
    await accounts.put(laptop, "theme", b"dark")
    await accounts.link(ada, new := await accounts.start(town))
    assert (await new.call("account.fetch", endpoint_id=ada.id))["fetched"] == [topic]
    assert await accounts.settings(new) == {"theme": b"dark"}
    assert (await new.call("topic.count", topic_id=topic, with_person=True))["count"] == 1
    await ada.call("account.remove", endpoint_id=laptop.id)
    await sees(ben, topic, [ben], [ada, new])


@in_town
async def test_no_ruling_restricts_a_stream(town):
    ada, ben, cem = [await start(town) for _ in range(3)]
    topic = await group(ada, "club", ben, cem)
    await town.talk([(topic, [ada, ben, cem])])
    earlier = await Stream(ben, cem).open(topic)
    await ada.call("group.set_read_only", topic_id=topic, endpoint_id=ben.id, read_only=True)
    await ada.call("group.set_admins_only", topic_id=topic, admins_only=True)
    await has(ben, topic, "admins_only", True)
    for stream in (earlier, await Stream(cem, ben).open(topic)):
        assert await stream.flows_after_s() < 1


@in_town
async def test_declining_a_list_writes_one_record(town):
    ada, *crowd = [await start(town) for _ in range(4)]
    topic = await group(ada, "club")
    for one in crowd:
        await apply(one, await door(ada, topic))
    await lists(ada, topic, dict.fromkeys(crowd, ""))
    entries = ada.sidecar.node.groups.open[bytes.fromhex(topic)].group.log.entries
    before = len(entries)
    for _ in range(2):
        await ada.call("group.decline", topic_id=topic, endpoint_ids=[one.id for one in crowd])
        assert len(entries) == before + 1
    for one in crowd:
        await has(one, topic, "standing", "declined", patience_s=40)


async def share(laptop, topic, data):
    file = await laptop.call("blob.add", topic_id=topic, data_b64=b64encode(data).decode())
    await laptop.say(topic, file["ticket"].encode())
    await sleep(2)
    return {"topic_id": topic, "ticket": file["ticket"]}


@in_town
async def test_a_fetch_brings_hidden_messages_and_their_files(town):
    ada, sam = await start(town), await start(town)
    topic = await group(ada, "club", sam)
    opened, _ = await share(sam, topic, b"opened"), await share(sam, topic, b"never opened")
    await ada.call("blob.get", **opened)
    await ada.call("group.remove", topic_id=topic, endpoint_id=sam.id, hide_messages=True)
    await sam.quit()
    await ada.call("account.create")
    await accounts.link(ada, new := await start(town))
    assert (await new.call("account.fetch", endpoint_id=ada.id))["fetched"] == [topic]
    await ada.quit()
    for wanted in (0, 2):
        assert (await new.call("topic.count", topic_id=topic))["count"] == wanted
        await new.call("group.unhide", topic_id=topic, endpoint_id=sam.id)
    assert b64decode((await new.call("blob.get", **opened))["data_b64"]) == b"opened"


@in_town
async def test_a_keeper_keeps_the_file_of_a_hidden_message(town):
    ada, sam = await start(town), await start(town)
    topic = await group(ada, "club", sam)
    line = (await ada.call("topic.invite", topic_id=topic, role="keeper"))["invitation"]
    keeper = town.laptop(NO_SERVERS | FIXED_PORT, router="none")
    await serve(keeper, line, files_bytes=1 << 20)
    await has(sam, topic, "keepers", [keeper.id])
    file = await share(sam, topic, b"pills")
    assert (await sam.call("blob.kept", **file))["state"] == "kept"
    await ada.call("group.remove", topic_id=topic, endpoint_id=sam.id, hide_messages=True)
    await sam.quit()
    await sleep(60)
    town.skip_days(40)
    await keeper.kill()
    await serve(keeper, line, files_bytes=1 << 20)
    await sleep(120)
    await ada.call("group.unhide", topic_id=topic, endpoint_id=sam.id)
    assert b64decode((await ada.call("blob.get", **file))["data_b64"]) == b"pills"
