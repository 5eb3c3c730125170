"""The personal keys of a hidden person: what leaves them out, and what still sees them."""

from asyncio import sleep
from base64 import b64encode

import msgspec

from e2e.groups import bring, create, say
from e2e.hosts import join
from e2e.kept_files import add, cached, fetch, kept, naming
from kits.enrolment_kit import app, findings, gets, open_keeper
from kits.freed_files import SMALL, keeps_only, picture
from kukuri_sidecar.rooms.room_files.constants import INDEX_FILE
from sim.family import count, founder, guest, send, switch
from sim.town.host import node
from sim.town.town import in_town


async def member(town, ada):
    one = await guest(town, ada)
    one.who = (await one.call("group.members"))["person"]
    return one


async def put(device, *keys):
    await device.call("state.set", entries=[{"key": key, "value_b64": "eA=="} for key in keys])
    await sleep(1)


async def hide(ada, person):
    await ada.call("group.remove", endpoint_id=person, hide_messages=True)


async def keys_of(device, **params):
    found, after = [], None
    while True:
        page = await device.call("state.list", after=after, **params)
        found += [one["key"] for one in page["entries"]]
        if (after := page["next"]) is None:
            return found


async def shows(device, keys, *, but=()):
    for params in ({}, {"limit": 1}, {"limit": 2}):
        assert await keys_of(device, **params) == sorted(keys)
        assert await keys_of(device, reverse=True, **params) == sorted(keys, reverse=True)
    for key in (*keys, *but):
        assert ((await device.call("state.get", key=key))["value_b64"] is None) == (key in but)
        assert (key in await keys_of(device, prefix=key)) == (key not in but)


def changes(device, after=0):
    events = map(msgspec.to_builtins, device.laptop.events[after:])
    return [one for one in events if one["type"] == "state.changed"]


@in_town
async def test_only_the_personal_keys_go_and_they_come_back(town):
    ada = await founder(town)
    ben, sam, tom = [await member(town, ada) for _ in range(3)]
    rest = ["title", f"~{ada.who}/avatar", f"~{ben.who}/avatar"]
    spam, more = ([f"~{one.who}/{name}" for name in ("", "avatar", "\U0010ffff")] for one in (sam, tom))
    for device, keys in ((sam, [rest[0], *spam]), (tom, more), (ada, rest[1:2]), (ben, rest[2:])):
        await put(device, *keys)
    await shows(ben, rest + spam + more)
    await hide(ada, sam.who)
    await shows(ada, rest + more, but=spam)
    await hide(ada, tom.who)
    await sleep(3)
    await shows(ben, rest, but=spam + more)
    await ben.laptop.quit()
    await switch(ben, is_up=False)
    await ben.laptop.start()
    await shows(ben, rest, but=spam + more)
    await ada.call("group.unhide", endpoint_id=sam.who)
    await shows(ada, rest + spam, but=more)
    await switch(ben, is_up=True)
    await sleep(60)
    await shows(ben, rest + spam, but=more)


@in_town
async def test_hidden_keys_are_passed_on_and_cause_no_event(town):
    ada = await founder(town)
    ben, sam = await member(town, ada), await member(town, ada)
    spam = f"~{sam.who}/status"
    await ben.laptop.quit()
    await put(sam, spam, "title")
    await hide(ada, sam.who)
    await sam.laptop.quit()
    await ben.laptop.start()
    await sleep(30)
    await ada.laptop.quit()
    heard = len(ben.laptop.events)
    assert [one["key"] for event in changes(ben) for one in event["entries"]] == ["title"]
    await shows(ben, ["title"], but=[spam])
    await ada.laptop.start()
    await sleep(30)
    await put(ben, "last")
    synced = await ben.call("topic.sync", sent=True)
    assert (synced["state"], synced["complete"], synced["unsent"]) == ("synced", True, False)
    await ada.call("group.unhide", endpoint_id=sam.who)
    await sleep(3)
    await ada.laptop.quit()
    await shows(ben, ["last", "title", spam])
    assert [len(one["entries"]) for one in changes(ben, heard)] == [1, 0]


@in_town
async def test_any_number_of_keys_takes_one_event_which_skips_a_version(town):
    ada = await founder(town)
    sam = await member(town, ada)
    spam = [f"~{sam.who}/{at:04}" for at in range(2_560)]
    for at in range(0, len(spam), 256):
        await put(sam, *spam[at : at + 256])
    assert await keys_of(ada) == spam
    for method, params, keys in (("group.remove", {"hide_messages": True}, []), ("group.unhide", {}, spam)):
        heard, version = len(ada.laptop.events), changes(ada)[-1]["version"]
        await ada.call(method, endpoint_id=sam.who, **params)
        assert await keys_of(ada) == keys
        await sleep(3)
        assert [(one["version"], one["entries"]) for one in changes(ada, heard)] == [(version + 2, [])]


@in_town
async def test_unhiding_by_a_device_reaches_the_person_that_it_was(town):
    ada = await founder(town)
    sam = await member(town, ada)
    device = (await sam.laptop.call("node.info"))["endpoint_id"]
    await send(sam, {"text": "spam"})
    await sleep(1)
    await hide(ada, device)
    await sleep(5)
    await sam.laptop.join(invitation=(await ada.call("topic.invite"))["invitation"])
    await sleep(10)
    returned = await sam.call("group.members")
    assert (returned["standing"], returned["hidden"]) == ("active", [sam.who])
    await ada.call("group.unhide", endpoint_id=returned["person"])
    assert await count(ada) == 0
    await ada.call("group.unhide", endpoint_id=device)
    assert ((await ada.call("group.members"))["hidden"], await count(ada)) == ([], 1)


async def set_file(host, topic, key):
    file = await add(host, topic, picture())
    await host.call("state.set", topic_id=topic, key=key, value_b64=b64encode(naming(file)).decode())
    return file


@in_town
async def test_no_file_is_deleted_and_a_mirror_fetches_what_it_has_skipped(town):
    folder = town.new_folder()
    async with (
        node(town, config=SMALL) as ada,
        node(town) as sam,
        node(town, data_dir=town.new_folder()) as early,
        node(town, data_dir=town.new_folder()) as keeper,
        node(town, data_dir=town.new_folder()) as new_keeper,
    ):
        topic = await create(ada)
        await join(ada, topic_id=topic, free_files=True)
        await bring(ada, topic, sam)
        await bring(ada, topic, early, mirror={})
        await bring(ada, topic, keeper, role="keeper", mirror={})
        person = (await sam.call("group.members", topic_id=topic))["person"]
        avatar, logo = await set_file(sam, topic, f"~{person}/avatar"), await set_file(sam, topic, "logo")
        await cached(early, avatar, logo)
        assert await kept(ada, topic, avatar) == "kept"
        for file in (avatar, logo):
            await fetch(ada, topic, file)
        await ada.call("group.remove", topic_id=topic, endpoint_id=person, hide_messages=True)
        async with node(town, data_dir=folder) as late:
            await bring(ada, topic, late, mirror={}, remember=True)
            await sleep(60)
            await cached(late, logo)
        await cached(early, avatar, logo)
        await keeps_only(ada, avatar, logo)
        assert await kept(ada, topic, avatar) == "kept"
        async with node(town, data_dir=folder) as late:
            await bring(ada, topic, new_keeper, role="keeper", mirror={})
            await sleep(60)
            await cached(late, logo)
            await ada.call("group.unhide", topic_id=topic, endpoint_id=person)
            await cached(late, avatar, logo)
            await sleep(30)
            for one in (keeper, new_keeper):
                assert (
                    len(await one.laptop.sidecar.node.room_files.active.sealed.names(bytes.fromhex(topic)))
                    == 2
                )


@in_town
async def test_a_hidden_key_keeps_its_file_from_being_freed(town):
    disk = town.new_folder()
    async with node(town, config=SMALL, data_dir=disk) as ada, node(town) as sam:
        await bring(ada, topic := await create(ada), sam)
        person = (await sam.call("group.members", topic_id=topic))["person"]
        avatar, logo = await set_file(sam, topic, f"~{person}/avatar"), await set_file(sam, topic, "logo")
        await ada.call("state.set", topic_id=topic, key="copy", value_b64=b64encode(naming(avatar)).decode())
        await sleep(1)
        for file in (avatar, logo):
            await fetch(ada, topic, file)
        await ada.call("group.remove", topic_id=topic, endpoint_id=person, hide_messages=True)
    (disk / INDEX_FILE).unlink()  # So the key is read while it is hidden.
    async with node(town, config=SMALL, data_dir=disk) as ada:
        await join(ada, topic_id=topic, free_files=True)
        await sleep(30)
        for key in ("logo", "copy"):
            await ada.call("state.delete", topic_id=topic, key=key)
        await sleep(120)
        await keeps_only(ada, avatar)


@in_town
async def test_a_keeper_still_passes_on_a_hidden_key_and_its_file(town):
    folder = town.new_folder()
    async with node(town, data_dir=town.new_folder()) as keeper:
        async with node(town) as ada, node(town) as sam:
            await bring(ada, topic := await create(ada), sam)
            await bring(ada, topic, keeper, role="keeper", mirror={})
            async with node(town, data_dir=folder) as ben:
                await bring(ada, topic, ben, remember=True)
                await ada.call("group.set_role", topic_id=topic, endpoint_id=ben.endpoint_id, role="admin")
                await sleep(10)
            person = (await sam.call("group.members", topic_id=topic))["person"]
            avatar = await set_file(sam, topic, key := f"~{person}/avatar")
            assert await kept(sam, topic, avatar) == "kept"
            await ada.call("group.remove", topic_id=topic, endpoint_id=person, hide_messages=True)
            await sleep(60)
        async with node(town, data_dir=folder) as ben:
            await sleep(60)
            assert (await ben.call("state.list", topic_id=topic))["entries"] == []
            assert len(await fetch(ben, topic, avatar)) == 1_000
            await ben.call("group.unhide", topic_id=topic, endpoint_id=person)
            assert (await ben.call("state.get", topic_id=topic, key=key))["person"] == person


@in_town
async def test_retractions_fill_a_keepers_log_and_a_hiding_does_not(town):
    """docs/guides/moderation.md has these figures."""
    ada = await app(town, served := await open_keeper(town, quota=2 << 20))
    await bring(ada, topic := await gets(ada, await create(ada), served), sam := await app(town, served))
    spam = [(await say(sam, topic, b"spam"))["message_id"] for _ in range(45)]
    await sleep(5)
    await ada.call("group.remove", topic_id=topic, endpoint_id=sam.endpoint_id, hide_messages=True)
    for retracted, found in ((spam[:40], []), (spam[40:45], ["keeper_full"])):
        for name in retracted:
            await ada.call("topic.retract", topic_id=topic, message_id=name)
        await sleep(5)
        assert await findings(ada, topic) == found
