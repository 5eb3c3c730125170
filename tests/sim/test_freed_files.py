"""What a room with `free_files` deletes, and all that it must not delete."""

import os

import pytest

from e2e.groups import bring, create, meet, pause, put, remove_unheard, shows, texts
from e2e.hosts import join, refused, until
from e2e.kept_files import add, fetch, naming, share
from kits.freed_files import ROOM, SMALL, STORE_BYTES, given_up, goes, held, keeps_only, picture, retract, say
from kukuri_sidecar.wire.room_files import MAX_NAMES
from sim.devices import b64
from sim.town.host import node
from sim.town.town import in_town


@in_town
async def test_a_retracted_picture_leaves_every_member_who_has_asked_for_that(town):
    disk = town.new_folder()
    async with node(town, data_dir=disk) as ada, node(town) as ben, node(town, config=SMALL) as cy:
        topic = await create(ada)
        await join(ada, topic_id=topic, free_files=True)
        await bring(ada, topic, ben, free_files=True)
        await bring(ada, topic, cy, free_files=False)
        file = await share(ada, topic, picture())
        for host in (ben, cy):
            await host.wait("topic.message", message_id=file["message_id"])
            await fetch(host, topic, file)
        await retract(ada, topic, file)
        await goes(ada, file)
        await goes(ben, file)
        await cy.wait("topic.retracted")
        await keeps_only(cy, file)
        await fetch(ben, topic, file)  # A download that ends after the retraction.
        await goes(ben, file)
    assert not list(disk.glob(f"blobs/{file['hash']}*"))


@in_town
async def test_a_file_stays_while_it_is_named_and_if_it_never_was(town):
    async with node(town, config=SMALL) as ada:
        topic, content = await join(ada, **ROOM), picture()
        never = await add(ada, topic, picture())
        twice, in_state, once = [await share(ada, topic, picture()) for _ in range(3)]
        again = await share(ada, topic, content)
        await add(ada, topic, content)
        second = await say(ada, topic, twice)
        await put(ada, topic, avatar=naming(in_state))
        replaced = await given_up(ada, topic)
        await retract(ada, topic, twice, in_state, again, once)
        await goes(ada, once)
        await refused(ada, "limit_reached", "blob.add", data_b64=b64(bytes(STORE_BYTES + 1)))
        assert replaced["hash"] in await held(ada)
        await keeps_only(ada, never, twice, in_state, again)
        await retract(ada, topic, second, await say(ada, topic, again))
        await put(ada, topic, avatar=b"none")
        await keeps_only(ada, never)


@in_town
async def test_a_file_stays_for_another_room(town):
    async with node(town, config=SMALL) as ada:
        topic, other = await join(ada, **ROOM), await join(ada, **ROOM | {"topic": "other"})
        plain = await join(ada, topic="plain")
        fetched, loose, passed_on = files = [await share(ada, topic, picture()) for _ in range(3)]
        content = await fetch(ada, plain, fetched)
        await fetch(ada, None, loose)
        await say(ada, other, passed_on)
        await retract(ada, topic, *files)
        for file in (fetched, loose):
            await goes(ada, file, topic)
        await keeps_only(ada, *files)
        assert await held(ada, topic) == {passed_on["hash"]}
        assert await fetch(ada, plain, fetched) == content


@in_town
async def test_paths_of_the_user_stay_and_so_does_a_folder_that_another_file_is_served_from(town):
    disk = town.new_folder()
    contents = {disk / name / "photo": picture() for name in ("linked", "copied", "lent")}
    async with node(town, config=SMALL) as ada:
        topic, files = await join(ada, **ROOM), []
        for path, content in contents.items():
            path.parent.mkdir()
            path.write_bytes(content)
            for one in (path, path.parent):
                added = await ada.call("blob.add", topic_id=topic, path=str(one), copy=len(files) > 1)
                files.append(await say(ada, topic, added))
        await ada.call("blob.get", topic_id=topic, ticket=files[2]["ticket"], path=str(disk / "saved"))
        lent = await ada.call("blob.get", topic_id=topic, ticket=files[-1]["ticket"])
        borrower = await ada.call("blob.add", path=os.path.join(lent["path"], "photo"), collection=True)
        await retract(ada, topic, *files)
        await keeps_only(ada, lent, borrower)
    assert {path: path.read_bytes() for path in contents} == contents
    assert (disk / "saved").read_bytes() == contents[disk / "copied" / "photo"]


@in_town
async def test_a_file_stays_while_its_value_can_be_written_back(town):
    async with node(town, config=SMALL) as ada, node(town) as dan, node(town) as eve:
        topic = await create(ada)
        await join(ada, topic_id=topic, free_files=True)
        file = await add(ada, topic, picture())
        await put(ada, topic, logo=naming(file))
        await given_up(ada, topic)
        await bring(ada, topic, dan)
        await bring(ada, topic, eve)
        await meet(eve, topic, dan)
        await remove_unheard(ada, topic, eve)
        await put(eve, topic, logo=None)
        await shows(dan, topic)
        await pause(eve, topic)
        await meet(ada, topic, dan)
        await shows(ada, topic)
        await keeps_only(ada, file)
        await ada.call("group.revert", topic_id=topic, endpoint_id=eve.endpoint_id)
        await keeps_only(ada, file)
        await put(ada, topic, logo=None)
        await keeps_only(ada)


@in_town
async def test_the_file_of_an_expired_message_goes_only_on_request(town):
    async def has_expired():
        return len(await texts(ada, topic)) <= 4

    async with node(town, config=SMALL) as ada, node(town) as ben:
        topic = await join(ada, **ROOM | {"history": {"max_messages": 4}})
        await join(ben, **ROOM, bootstrap=[ada.address])
        await ada.wait("topic.neighbor_up")
        file = await share(ada, topic, picture())
        await keeps_only(ada, file)
        for number in range(8):
            await ada.publish(topic, bytes([number]), if_isolated="queue")
        await retract(ada, topic, await say(ada, topic, file))
        current = await share(ada, topic, picture())
        await until(has_expired, "expiry")
        await keeps_only(ada, file, current)
        await join(ada, topic_id=topic, free_files="expired")
        await keeps_only(ada, current)


@in_town
async def test_a_paused_room_frees_nothing_and_the_option_is_remembered(town):
    disk = town.new_folder()
    async with node(town, config=SMALL, data_dir=disk) as ada:
        topic = await join(ada, **ROOM, remember=True)
        file = await given_up(ada, topic)
        await pause(ada, topic)
        await keeps_only(ada, file)
        await join(ada, topic_id=topic, free_files=False)
        await keeps_only(ada, file)
        await join(ada, topic_id=topic, free_files=True, remember=True)
        await given_up(ada, topic)
    async with node(town, config=SMALL, data_dir=disk) as ada:
        await keeps_only(ada)


@in_town
async def test_what_was_named_while_the_option_was_off_is_read_first(town):
    disk = town.new_folder()
    async with node(town, config=SMALL, data_dir=disk) as ada:
        topic = await join(ada, **ROOM)
        in_state, in_message, spare = [await given_up(ada, topic) for _ in range(3)]
    async with node(town, config=SMALL, data_dir=disk) as ada:
        await join(ada, **ROOM | {"free_files": None}, max_message_bytes=65_536)
        others = [await add(ada, topic, bytes([number])) for number in range(MAX_NAMES)]
        for one in others:
            await ada.call("blob.remove", hash=one["hash"])
        for number in range(300):
            await put(ada, topic, **{f"key{number}": b"text"})
        await put(ada, topic, album=naming([one["ticket"] for one in (*others, in_state)]))
        await say(ada, topic, in_message)
    async with node(town, config=SMALL, data_dir=disk) as ada:
        await join(ada, **ROOM | {"state": None})
        await keeps_only(ada, in_state, in_message, spare)
        await join(ada, **ROOM)
        await keeps_only(ada, in_state, in_message)


@pytest.mark.parametrize("lost", ["room-files.sqlite*", "state-*"])
@in_town
async def test_a_lost_index_or_state_costs_no_file(town, lost):
    disk = town.new_folder()
    async with node(town, config=SMALL, data_dir=disk) as ada:
        topic = await join(ada, **ROOM, remember=True)
        file, other = await share(ada, topic, picture()), await share(ada, topic, picture())
        await put(ada, topic, logo=naming(file))
    for path in disk.glob(lost):
        path.unlink()
    async with node(town, config=SMALL, data_dir=disk) as ada:
        await retract(ada, topic, file, other)
        await keeps_only(ada, file)
