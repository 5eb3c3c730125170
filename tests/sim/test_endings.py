"""Removals, leaves and kills that come in the middle of something else."""

import json
from asyncio import create_task, gather, sleep
from shutil import copytree

import pytest

from kits.account_kit import (
    family,
    get,
    group,
    link,
    members,
    restart,
    sees,
    shows,
    start,
    start_direct,
)
from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.node.rendezvous.resting import AWAKE_S
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.rooms.persistence.saved_topics import SavedTopics
from kukuri_sidecar.rooms.room_files.answers import Answers
from sim.town import quiet
from sim.town.host import machine
from sim.town.keeper import serve
from sim.town.town import in_town

SLOW = {"bandwidth": {"up_bytes_per_s": 20_000}}


async def post_file(town, laptop, topic):
    (path := town.new_folder() / "film").write_bytes(town.rng.randbytes(400_000))
    ticket = (await laptop.call("blob.add", topic_id=topic, path=str(path)))["ticket"]
    await laptop.say(topic, ticket.encode())
    return ticket


async def keeper_of(town, owner, topic):
    invitation = (await owner.call("topic.invite", topic_id=topic, role="keeper"))["invitation"]
    served = await serve(machine(town, town.new_folder()), invitation, files_bytes=1 << 20)
    await sleep(5)
    return served.laptop


async def pair(town):
    ada, ben = [await machine(town, town.new_folder()).start() for _ in range(2)]
    return ada, ben, await group(ada, "club", ben)


@pytest.mark.parametrize(
    ("source", "slow"), [("member", "up"), ("member", "down"), ("paused member", "up"), ("keeper", "down")]
)
@in_town
async def test_a_removal_cuts_an_upload(town, source, slow):
    ada, eve, topic = await pair(town)
    await eve.call("config.set", patch={"limits": {"spare_bytes": 0}})
    sender = await keeper_of(town, ada, topic) if source == "keeper" else ada
    ticket = await post_file(town, ada, topic)
    await sleep(5)
    if source == "keeper":
        await ada.call("blob.clear", topic_id=topic)
    # With a slow receiver, the whole file already waits in the sender's buffer.
    await (sender if slow == "up" else eve).call(
        "config.set", patch={"bandwidth": {f"{slow}_bytes_per_s": 20_000}}
    )
    getting = create_task(eve.call("blob.get", topic_id=topic, ticket=ticket))
    await sleep(8)
    assert not getting.done()
    if source == "paused member":
        await ada.call("topic.leave", topic_id=topic, forget=False)
    await ada.call("group.remove", topic_id=topic, endpoint_id=eve.id)
    with pytest.raises(SidecarError):
        await getting


@in_town
async def test_a_keeper_does_not_ask_a_removed_author(town, monkeypatch):
    ada, eve, topic = await pair(town)
    await keeper_of(town, ada, topic)
    asked, answer = [], Answers.serve

    async def watch(self, stream):
        asked.append(self._site.peers.own_id.hex())
        await answer(self, stream)

    monkeypatch.setattr(Answers, "serve", watch)
    await eve.call("config.set", patch=SLOW)
    await post_file(town, eve, topic)
    await sleep(5)
    assert eve.id in asked
    await eve.call("blob.clear", topic_id=topic)
    await restart(eve)
    await sleep(10)
    await ada.call("group.remove", topic_id=topic, endpoint_id=eve.id)
    await sleep(1)
    asked.clear()
    await sleep(300)
    assert set(asked) == {ada.id}


@in_town
async def test_a_creator_who_is_killed_after_an_admission_finds_the_member(town):
    ada, ben, topic = await pair(town)
    await sleep(0.5)
    await ada.kill()
    ada.move()
    await ada.start()
    await sleep(10)
    assert ada.neighbors(topic) == {ben.id}


@pytest.mark.parametrize("what", ["group", "account"])
@in_town
async def test_the_next_start_finishes_a_leave_that_was_killed(town, what):
    ada, _, _, topic, _ = await family(town, is_direct=True)
    disks, remove = [], Profile.remove

    def copy_around(profile, *names):
        disks.append(copytree(ada._profile, town.new_folder() / "before"))
        remove(profile, *names)
        disks.append(copytree(ada._profile, town.new_folder() / "after"))

    def stores():
        return {one.name.partition(".")[0] for one in ada._profile.rglob("*") if len(one.name) > 32}

    before = stores()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Profile, "remove", copy_around)
        await (ada.call("topic.leave", topic_id=topic) if what == "group" else ada.call("account.leave"))
    assert (after := stores()) < before
    for disk in (disks[0], *disks[-2:]):
        await ada.kill()
        ada._profile = disk
        await ada.start()
        await sleep(2)
        if what == "group":
            assert (await ada.call("topic.list"))["topics"] == []
            await shows(ada, club="offered")
        else:
            assert (await get(ada, "standing"), await members(ada, topic, "standing")) == (None, "active")
        assert stores() == after


@in_town
async def test_a_killed_leave_does_not_erase_a_group_that_an_older_version_has_resumed(town):
    ada, _, topic = await pair(town)
    await ada.quit()
    saved = json.loads((path := ada._profile / "groups.json").read_text())
    saved["topics"][0]["is_left"] = True
    path.write_text(json.dumps(saved))
    assert await members(await ada.start(), topic, "standing") == "active"


@in_town
async def test_a_leave_that_is_cancelled_too_late_is_finished(town, monkeypatch):
    ada, ben, topic = await pair(town)
    write = SavedTopics.write

    async def cancel_once(files):
        monkeypatch.undo()
        await write(files)
        leaving.cancel()
        await sleep(0)

    monkeypatch.setattr(SavedTopics, "write", cancel_once)
    leaving = create_task(ben.call("topic.leave", topic_id=topic))
    await sees(ada, topic, [ada])
    assert leaving.cancelled()
    assert (await ben.call("topic.list"))["topics"] == []


@in_town
async def test_a_removal_in_a_paused_group_warns_until_a_member_has_heard(town):
    ada, ben, eve = await gather(start_direct(town), start_direct(town), start_direct(town))
    topic = await group(ada, "club", ben, eve)
    await ada.call("topic.leave", topic_id=topic, forget=False)
    for _ in range(2):
        assert "paused" in (await ada.call("group.remove", topic_id=topic, endpoint_id=eve.id))["note"]
    await ada.call("topic.join", topic_id=topic)
    await sleep(10)
    await ada.call("topic.leave", topic_id=topic, forget=False)
    assert (await ada.call("group.remove", topic_id=topic, endpoint_id=eve.id))["notes"] == []


@pytest.mark.long
@in_town
async def test_groups_rest_while_a_laptop_is_in_a_drawer_and_it_still_gets_in(town):
    ada, laptop, ben = await gather(*(start(town, {}) for _ in range(3)))
    await ada.call("account.create")
    await link(ada, laptop)
    await laptop.quit()
    await group(ben, "club", ada)
    await sleep(5)
    await gather(ada.quit(), ben.quit())
    town.skip_days(2)
    await gather(ada.start(), ben.start())
    await sleep(AWAKE_S + 30)
    assert await quiet.rests(ben)
    await laptop.start()
    await shows(laptop, club="in")
