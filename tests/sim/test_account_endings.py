"""Whole nodes of an account whose devices are retired, restored, removed and invited again."""

import json
from asyncio import gather, sleep
from base64 import b64decode, b64encode

import pytest

from kits.account_kit import (
    DIRECT,
    events,
    family,
    get,
    group,
    link,
    members,
    restart,
    sees,
    settings,
    shows,
    standings,
    start_direct,
    start_with_own_key,
    until,
)
from kukuri_sidecar.errors import NotPermitted, Removed, UnknownTopic
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.rooms.backup.writing import back_up
from sim.town.town import in_town


async def whisper(sender, receiver, topic, text):
    person = await members(receiver, topic, "person")
    await sender.call(
        "group.send_private", topic_id=topic, person=person, payload_b64=b64encode(text).decode()
    )
    await sleep(1)


async def reads(laptop, topic, *texts):
    async def read():
        page = await laptop.call("topic.history", topic_id=topic, with_person=True)
        return sorted(b64decode(one["payload_b64"]) for one in page["messages"])

    await until(read, sorted(texts))


async def note(laptop):
    return (await get(laptop, "rooms"))[0]["note"]


async def copy_of(town, laptop, folder, *, is_new):
    await laptop.quit()
    copy = town.laptop(DIRECT, router="none")
    back_up(
        laptop._profile,
        folder / "backup",
        None,
        lambda *_: None,
        files=False,
        overwrite=False,
        unencrypted=True,
    )
    restore(folder / "backup", copy._profile, None, lambda *_: None, new_device=is_new)
    await start_with_own_key(copy)
    return copy


async def alone(town):
    """Ada has a group of one, and a laptop without its key."""
    ada, laptop = await start_direct(town), town.laptop(DIRECT, router="none")
    await start_with_own_key(laptop)
    notes = await group(ada, "notes")
    recovery = (await ada.call("account.create"))["recovery"]
    await link(ada, laptop)
    await shows(laptop, notes="in")
    await sleep(3)
    return ada, laptop, notes, recovery


@in_town
async def test_a_moment_of_unlocking_opens_what_was_written_to_the_old_laptop(town):
    ada, laptop, ben = await gather(start_direct(town), start_direct(town), start_direct(town))
    club = await group(ben, "club", ada)
    recovery = (await ada.call("account.create"))["recovery"]
    await ben.quit()
    await link(ada, laptop)
    await shows(laptop, club="in")
    await ada.call("topic.leave", topic_id=club)
    await sees(laptop, club, [ben], [laptop])
    person = await members(laptop, club, "person")
    await gather(ada.quit(), laptop.quit())
    await ben.start()
    await ben.call("group.send_private", topic_id=club, person=person, payload_b64="aGk=")
    await laptop.start()
    await sees(ben, club, [ben], [laptop])
    await sleep(10)
    await reads(laptop, club)
    await laptop.call("account.unlock", recovery=recovery)
    await laptop.call("account.lock")
    await restart(laptop)
    await reads(laptop, club, b"hi")


@pytest.mark.parametrize("hands_over", [True, False])
@in_town
async def test_a_released_device_hands_over_to_one_that_came_by_the_secret(town, hands_over):
    ada, new, ben, keeper = await gather(*(start_direct(town) for _ in range(4)))
    club = await group(ben, "club", ada)
    recovery = (await ada.call("account.create", private_messages=hands_over))["recovery"]
    await keeper.call("topic.join", invitation=(await ada.call("account.link", role="keeper"))["link"])
    await link(ada, lost := await start_direct(town))
    await sees(ben, club, [ben], [ada, lost])
    await lost.kill()
    await ada.call("account.remove", endpoint_id=lost.id)
    await whisper(ben, ada, club, b"hi")
    await ada.quit()
    await new.call("account.join", secret=recovery, bootstrap=[keeper.id])
    await shows(new, club="in")
    await ada.start()
    await until(lambda: get(ada, "standing"), "held")
    await sleep(10)
    await reads(new, club)
    await new.call("account.add", endpoint_id=ada.id)
    await sleep(10)
    await reads(new, club, *[b"hi"] * hands_over)


@in_town
async def test_the_secret_opens_a_key_after_the_last_device_has_left_while_locked(town, tmp_path):
    ada, laptop, notes, recovery = await alone(town)
    await ada.call("topic.leave", topic_id=notes)
    await ada.call("account.leave")
    assert "keep the recovery secret" in (await laptop.call("account.leave"))["note"]
    copy = await copy_of(town, laptop, tmp_path, is_new=False)
    await copy.call("account.create")
    assert not (await copy.call("account.lock"))["rooms"][0]["recoverable"]
    await copy.call("account.leave")
    assert "account.leave" in (await copy.call("account.join", secret=recovery))["note"]
    assert (await copy.call("account.leave"))["note"] is None
    await restart(copy)
    assert await members(copy, notes, "has_person_key")


@in_town
async def test_the_last_device_names_the_keys_that_go_with_it(town):
    ada = await start_direct(town)
    await ada.call("account.create")
    await ada.call("topic.leave", topic_id=await group(ada, "notes"))
    assert "erased: 'notes'" in (await ada.call("account.leave", discard=True))["note"]


@in_town
async def test_a_removal_in_a_paused_group_has_a_note_until_a_member_has_heard(town):
    ada, laptop, _, club, _ = await family(town, is_direct=True)
    await ada.call("topic.leave", topic_id=club, forget=False)
    await ada.call("account.remove", endpoint_id=laptop.id)
    await restart(ada)
    await sleep(5)
    assert "resume" in await note(ada)
    ada.events.clear()
    await ada.call("topic.join", topic_id=club)
    await until(lambda: note(ada), None)
    await sleep(1)
    assert events(ada, "account.changed")


@pytest.mark.parametrize("way", ["account", "link", "link before the key", "another's link"])
@in_town
async def test_the_second_device_follows_a_new_invitation_with_its_private_messages(town, way):
    ada, laptop, ben, club, recovery = await family(town, is_direct=True)
    await sees(ben, club, [ben], [ada, laptop])
    await whisper(ada, ada, club, b"old")
    await reads(laptop, club, b"old")
    await ben.call("group.remove", topic_id=club, endpoint_id=ada.id)
    await gather(shows(ada, club="offered"), shows(laptop, club="offered"))
    with pytest.raises(Removed):
        await ada.call("account.add", topic_id=club)
    if way == "link before the key":
        await ada.call("account.leave")
    await ada.call("topic.join", **await ben.invite(club))
    await ada.call("group.wait", topic_id=club)
    await sleep(5)
    if way == "account":
        with pytest.raises(NotPermitted):
            await laptop.call("account.add", topic_id=club)
        await laptop.call("account.unlock", recovery=recovery)
        await sleep(60)
        assert "account.add" in await note(laptop)
        await laptop.call("account.add", topic_id=club)
    else:
        made = await (ben if way == "another's link" else ada).call(
            "topic.invite", topic_id=club, role="device"
        )
        await laptop.call("topic.join", invitation=made["invitation"])
    await laptop.call("group.wait", topic_id=club)
    await sleep(3)
    await whisper(ben, laptop, club, b"new")
    if way == "link before the key":
        await reads(laptop, club, b"new")
        await laptop.call("account.unlock", recovery=recovery)
        await link(laptop, ada)
    texts = [b"new"] if way == "another's link" else [b"old", b"new"]
    await reads(laptop, club, *texts)
    await laptop.call("account.leave")
    await restart(laptop)
    await reads(laptop, club, *texts)


@pytest.mark.parametrize("was_removed", [False, True])
@in_town
async def test_a_group_of_one_returns_from_the_backup_of_a_second_device(town, tmp_path, was_removed):
    ada, laptop, notes, recovery = await alone(town)
    copy = await copy_of(town, laptop, tmp_path, is_new=True)
    if was_removed:
        await ada.call("account.remove", endpoint_id=laptop.id)
    await ada.quit()
    await copy.call("account.unlock", recovery=recovery)
    await copy.call("account.lock")
    await shows(copy, notes="in")
    await copy.call("account.unlock", recovery=recovery)
    if was_removed:
        await ada.start()
        await gather(sees(ada, notes, [ada, copy]), sees(copy, notes, [ada, copy]))
    else:
        for one in (ada, laptop):
            await copy.call("account.remove", endpoint_id=one.id)
        await sees(copy, notes, [copy])
    await until(lambda: note(copy), None)


@in_town
async def test_only_groups_that_a_device_could_have_entered_are_pending(town):
    ada, laptop, new = await gather(start_direct(town), start_direct(town), start_direct(town))
    recovery = (await ada.call("account.create"))["recovery"]
    await ada.call("topic.leave", topic_id=await group(ada, "before"))
    await link(ada, laptop)
    await laptop.kill()
    await ada.call("topic.leave", topic_id=(after := await group(ada, "after")))
    await link(ada, new)
    await shows(new, before="offered", after="offered")
    await new.call("account.unlock", recovery=recovery)
    for one in (new, ada):
        assert (await one.call("account.remove", endpoint_id=laptop.id))["pending"] == [after]


@pytest.mark.parametrize("loss", ["entry", "entry and log"])
@in_town
async def test_a_missing_group_returns_unless_its_log_is_gone_too(town, loss):
    _, laptop, notes, _ = await alone(town)
    await laptop.quit()
    file = laptop._profile / "groups.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"topics": []}))
    if loss == "entry and log":
        (laptop._profile / f"group-{notes}.log").unlink()
    await laptop.start()
    await sleep(10)
    await shows(laptop, notes="in" if loss == "entry" else "offered")


@in_town
async def test_a_group_that_waits_for_a_place_can_be_declined(town):
    ada, laptop = await gather(start_direct(town), start_direct(town, limits={"topics": 1}))
    notes, diary = await group(ada, "notes"), await group(laptop, "diary")
    await ada.call("account.create")
    await link(ada, laptop)
    await shows(laptop, diary="local", notes="waiting")
    for params in ({"topic_id": notes, "forget": False}, {"topic_id": "ab" * 32}):
        with pytest.raises(UnknownTopic):
            await laptop.call("topic.leave", **params)
    await laptop.call("topic.leave", topic_id=notes)
    await restart(laptop)
    await laptop.call("topic.leave", topic_id=diary)
    await sleep(20)
    await shows(laptop, notes="offered")
    await laptop.call("account.add", topic_id=notes)
    await shows(laptop, notes="in")


@in_town
async def test_declining_a_group_removes_the_files_of_an_earlier_stay(town):
    ada, laptop = await gather(start_direct(town), start_direct(town, limits={"topics": 1}))
    notes = await group(ada, "notes")
    await ada.call("account.create")
    await link(ada, laptop)
    await shows(laptop, notes="in")
    await laptop.call("blob.add", topic_id=notes, data_b64="aGk=")
    await laptop.call("topic.leave", topic_id=notes, discard=True)
    await group(laptop, "diary")
    await laptop.call("account.add", topic_id=notes)
    assert len((await laptop.call("blob.list"))["blobs"]) == 1
    await laptop.call("topic.leave", topic_id=notes, remove_blobs=True)
    assert (await laptop.call("blob.list"))["blobs"] == []


@in_town
async def test_a_write_of_the_settings_looks_at_no_group(town, monkeypatch):
    ada, laptop, _, _ = await alone(town)
    store, looks = await get(ada, "store"), []
    await sleep(10)
    driver = type(ada.sidecar.node.accounts.current._driver)
    monkeypatch.setattr(driver, "groups", lambda self, real=driver.groups: looks.append(self) or real(self))
    await ada.call("state.set", topic_id=store, key="theme", value_b64="")
    await sleep(3)
    assert not looks
    assert await settings(laptop) == {"theme": b""}


@pytest.mark.parametrize("case", ["just started", "friend away", "paused"])
@in_town
async def test_the_leave_of_one_who_never_wrote_is_heard_or_has_a_note(town, case):
    ada, ben = await gather(start_direct(town), start_direct(town))
    club = await group(ben, "club", ada)
    await sleep(5)
    await ada.quit()
    if case == "friend away":
        await ben.quit()
    await ada.start()
    if case == "paused":
        await ada.call("topic.leave", topic_id=club, forget=False)
    left = await ada.call("topic.leave", topic_id=club)
    await ada.quit()
    if case == "just started":
        await sees(ben, club, [ben])
        assert "note" not in left
    else:
        assert "go on listing" in left["note"]


@pytest.mark.parametrize("case", ["just started", "removed"])
@in_town
async def test_leaving_the_account_gives_no_false_alarm(town, case):
    ada, laptop, notes, _ = await alone(town)
    await laptop.call("topic.leave", topic_id=notes)
    if case == "removed":
        await ada.call("account.remove", endpoint_id=laptop.id)
        await until(lambda: get(laptop, "standing"), "removed")
    else:
        await laptop.quit()
        await laptop.start()
    left = await laptop.call("account.leave")
    await laptop.quit()
    await until(lambda: standings(ada), {ada.id: "active", laptop.id: case if case == "removed" else "left"})
    assert left["note"] is None
