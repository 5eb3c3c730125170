"""Groups as hosts see them: roles, devices, options and a damaged log."""

import pytest

from e2e.groups import bring, create, enter, lists, pause, put, reads, say, shows, texts
from e2e.hosts import holds, refused
from sim.town.host import node
from sim.town.town import in_town


@in_town
async def test_admins_invite_and_remove_members_and_only_the_owner_changes_roles(town):
    async with node(town) as ada, node(town) as ben, node(town) as cem:
        topic = await create(ada)
        await bring(ada, topic, ben)
        assert await refused(ben, "not_permitted", "topic.invite", topic_id=topic) == {"needs": "admin"}
        await ada.call("group.set_role", topic_id=topic, endpoint_id=ben.endpoint_id, role="admin")
        await lists(ben, topic, {ada: "owner", ben: "admin"})
        await bring(ben, topic, cem)
        message = await say(cem, topic, b"rude")
        kept = await say(ada, topic, b"kind")
        for host in (ada, ben, cem):
            await reads(host, topic, b"rude", b"kind")
        await refused(cem, "not_permitted", "topic.retract", topic_id=topic, message_id=kept["message_id"])
        for _ in range(2):
            await ben.call("topic.retract", topic_id=topic, message_id=message["message_id"])
        for host in (ada, cem):
            await host.wait("topic.retracted", message_id=message["message_id"], author=cem.endpoint_id)
            assert await texts(host, topic) == [b"kind"]
        for host, whom, needs in ((cem, ben, "owner"), (ben, ada, "nobody")):
            details = await refused(
                host, "not_permitted", "group.remove", topic_id=topic, endpoint_id=whom.endpoint_id
            )
            assert details == {"needs": needs}
        await refused(
            ben, "not_permitted", "group.set_role", topic_id=topic, endpoint_id=cem.endpoint_id, role="admin"
        )
        await refused(ben, "unknown_member", "group.remove", topic_id=topic, endpoint_id=topic)
        await ada.call("group.set_role", topic_id=topic, endpoint_id=ben.endpoint_id, role="member")
        await lists(cem, topic, {ada: "owner", ben: "member", cem: "member"})
        await say(cem, topic, b"bye")
        await cem.call("topic.leave", topic_id=topic)
        await lists(ada, topic, {ada: "owner", ben: "member"})
        assert len((await ada.call("group.members", topic_id=topic))["people"]) == 2
        await reads(ada, topic, b"kind", b"bye")


@in_town
async def test_a_linked_device_is_the_same_person_and_a_lost_one_can_be_ended(town):
    async with node(town) as ada, node(town) as phone, node(town) as laptop, node(town) as spare:
        topic = await create(ada)
        person = (await bring(ada, topic, phone))["person"]
        linked = await bring(phone, topic, laptop, "device")
        assert (linked["person"], linked["has_person_key"]) == (person, False)
        own = f"~{person}/name"
        await put(phone, topic, **{own: b"Ben"})
        await shows(laptop, topic, **{own: b"Ben"})
        await put(laptop, topic, **{own: b"Benjamin"})
        await shows(ada, topic, **{own: b"Benjamin"})
        await refused(ada, "not_owner", "state.delete", topic_id=topic, key=own)
        typo = await say(phone, topic, b"typo")
        await say(phone, topic, b"stays")
        await reads(laptop, topic, b"typo", b"stays")
        await laptop.call("topic.retract", topic_id=topic, message_id=typo["message_id"])
        await reads(ada, topic, b"stays")
        lost = {"topic_id": topic, "endpoint_id": phone.endpoint_id, "device_only": True}
        assert await refused(laptop, "not_permitted", "group.remove", **lost) == {"needs": "person_key"}
        recovery = (await phone.call("group.export", topic_id=topic))["recovery"]
        await refused(ada, "not_permitted", "topic.join", invitation=recovery)
        assert (await enter(laptop, recovery))["has_person_key"]
        assert "person's key" in (await laptop.call("group.remove", **lost))["note"]
        await phone.wait("group.changed", standing="removed")
        assert (await enter(spare, recovery, ada.address))["person"] == person
        await lists(ada, topic, {ada: "owner", laptop: "member", spare: "member"})
        await reads(spare, topic, b"stays")
        await shows(spare, topic, **{own: b"Benjamin"})


@in_town
async def test_a_join_warns_of_history_limits_that_a_group_ignores(town):
    disk = town.new_folder()
    async with node(town, data_dir=disk) as ada:
        topic = await create(ada)
        for limits in ({"hours": 1}, {"max_messages": 5}, {"forever": False}):
            joined = await ada.call("topic.join", topic_id=topic, history=limits)
            assert "for ever" in (joined["note"] or ""), limits
            plain = await ada.call("topic.join", topic="other", mode="signed", history=limits)
            assert plain["note"] is None
        for limits in (None, {}, {"forever": True}, {"max_bytes": 1 << 20}, joined["history"]):
            assert (await ada.call("topic.join", topic_id=topic, history=limits))["note"] is None


@in_town
async def test_a_group_lasts_whatever_the_options_say_and_leaving_erases_it(town):
    disk = town.new_folder()
    config = {"persist_peers": False}
    async with node(town, data_dir=disk, config=config) as ada:
        topic = await create(ada)
        joined = await ada.call("topic.join", topic_id=topic, remember=False, history={"hours": 1})
        assert (joined["remembered"], joined["history"]["forever"]) == (True, True)
        await say(ada, topic, b"alone")
        await pause(ada, topic)
    async with node(town, data_dir=disk, config=config) as ada:
        assert await texts(ada, topic) == [b"alone"]
        await ada.call("topic.join", topic_id=topic, access="private")
        await ada.call("topic.leave", topic_id=topic, discard=True)
    assert not [path for path in disk.iterdir() if topic in path.name]
    assert not holds(disk, topic.encode())


@pytest.mark.parametrize("damage", ["torn", "flipped", "deleted"])
@in_town
async def test_a_damaged_log_heals_from_a_member(town, damage):
    disk = town.new_folder()
    async with node(town) as ada:
        topic = await create(ada)
        async with node(town, data_dir=disk) as ben:
            await bring(ada, topic, ben)
            await say(ben, topic, b"before")
        log = disk / f"group-{topic}.log"
        data = log.read_bytes()
        log.write_bytes(data[:-20] if damage == "torn" else data[:60] + bytes([data[60] ^ 1]) + data[61:])
        if damage == "deleted":
            log.unlink()
        async with node(town, data_dir=disk) as ben:
            await ben.call("group.wait", topic_id=topic)
            await say(ben, topic, b"after")
            await reads(ada, topic, b"before", b"after")
            assert await texts(ben, topic) == [b"after", b"before"]
        assert log.with_suffix(".log.corrupt").exists() == (damage != "deleted")
