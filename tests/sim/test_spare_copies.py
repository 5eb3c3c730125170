"""What a member does with the copies that it holds for others."""

from asyncio import sleep

import pytest

from kits.account_kit import DIRECT, start_with_own_key
from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.rooms.room_files import spares
from kukuri_sidecar.rooms.room_files.constants import INDEX_FILE
from kukuri_sidecar.rooms.room_files.mentions import Mentions
from kukuri_sidecar.rooms.room_files.trash import DUE_S, GRACE_S
from sim.family import founder, start
from sim.leavers import restart
from sim.safe_files import (
    add,
    announce,
    away,
    back,
    is_sent,
    limit,
    member,
    opens,
    put,
    share,
    spare_bytes,
    states,
)
from sim.town.town import in_town


async def with_spare(town):
    ada = await founder(town)
    ben = await member(town, ada)
    file = await share(ada)
    assert await is_sent(ada)
    return ada, ben, file


async def sizes(device):
    usage = await device.call("blob.usage")
    return usage["spare_bytes"], usage["trash_bytes"]


async def pass_days(town, device, days):
    for _ in range(days):
        town.skip_days(1)
        await restart(device)  # It looks at its trash at each start, and then hourly.
        await sleep(GRACE_S + DUE_S)


@in_town
async def test_a_spare_copy_is_hidden_until_it_is_opened_which_downloads_nothing(town):
    ada, ben, file = await with_spare(town)
    await away(ada)
    await restart(ben)
    assert (await ben.laptop.call("blob.list"))["blobs"] == []
    empty = {"files": 0, "stored_bytes": 0, "mirrored_bytes": 0, "spare_bytes": 0, "trash_bytes": 0}
    assert await ben.call("blob.usage") == empty | {"spare_bytes": file["size"]}
    assert (await ben.call("blob.get", ticket=file["ticket"]))["received_bytes"] == 0
    assert [(one["hash"], one["cache"]) for one in (await ben.call("blob.list"))["blobs"]] == [
        (file["hash"], False)
    ]
    assert await spare_bytes(ben) == 0
    assert (await ben.call("topic.leave", dry_run=True))["reasons"] == ["files"]


@pytest.mark.parametrize("is_folder", [False, True])
@in_town
async def test_a_backup_has_a_spare_copy_only_once_it_was_opened(town, is_folder):
    ada = await founder(town)
    ben, folder = await member(town, ada), town.new_folder()
    (folder / "rose").write_bytes(b"a rose")
    file = await announce(ada, await ada.call("blob.add", path=str(folder if is_folder else folder / "rose")))
    assert await is_sent(ada)

    async def backed_up():
        path, profile = town.new_folder() / "backup", town.new_folder()
        result = await ben.laptop.call("profile.backup", path=str(path), unencrypted=True)
        restore(path, profile, None, lambda *_: None)
        is_lacking = "backup_lacks_unfetched" in [one["code"] for one in result["notes"]]
        return any(profile.glob(f"blobs/**/{file['hash']}*")), is_lacking

    assert await backed_up() == (False, True)
    await ben.call("blob.get", ticket=file["ticket"])
    assert await backed_up() == (True, False)


@in_town
async def test_saving_a_spare_copy_with_a_full_store_keeps_it(town):
    ada, ben, file = await with_spare(town)
    await limit(ben, blob_store_bytes=1_000)
    await away(ada)
    await ben.call("blob.get", ticket=file["ticket"], path=str(path := town.new_folder() / "saved"))
    path.unlink()
    assert await sizes(ben) == (file["size"], 0)
    await limit(ben, blob_store_bytes=1 << 20)
    assert await opens(ben, file)


@pytest.mark.parametrize("is_away", [False, True])
@in_town
async def test_its_authors_retraction_deletes_it(town, is_away):
    ada, ben, file = await with_spare(town)
    await away(*[ben] * is_away)
    await ada.call("topic.retract", message_id=file["id"])
    await back(*[ben] * is_away)
    assert not list((ben.laptop._profile / "blobs").glob(f"{file['hash']}*"))
    await announce(ada, file)
    assert await is_sent(ada)
    assert await sizes(ben) == (file["size"], 0)


@in_town
async def test_a_retraction_deletes_none_while_the_rooms_state_is_not_open(town):
    ada, ben = await start(town), await start(town)
    room = {"topic": "square", "history": {"forever": True}, **town.new_room()}
    ada.topic_id = await ada.laptop.join(**room, state={})
    ben.topic_id = await ben.laptop.join(**room, state={}, bootstrap=[ada.laptop.id], remember=False)
    await sleep(5)
    file = await share(ada)
    await put(ada, "logo", file)
    assert await is_sent(ada)
    await away(ben)
    for path in ben.laptop._profile.glob(f"{INDEX_FILE}*"):
        path.unlink()
    await back(ben)
    await ben.laptop.join(**room, state=None, bootstrap=[ada.laptop.id])
    await sleep(10)
    await ada.call("topic.retract", message_id=file["id"])
    await sleep(30)
    assert await sizes(ben) == (file["size"], 0)


@in_town
async def test_a_failing_index_is_asked_again_after_a_pause(town, monkeypatch):
    ada, ben, file = await with_spare(town)
    causes, failures = Mentions.causes, []

    def failing(self, hashes):
        if len(failures) < 3:
            failures.append(town.now)
            raise StorageError("the disk fails", operation="read")
        return causes(self, hashes)

    monkeypatch.setattr(Mentions, "causes", failing)
    await ada.call("topic.retract", message_id=file["id"])
    await sleep(45)
    assert failures[2] - failures[0] > 2
    assert await sizes(ben) == (0, 0)


@pytest.mark.parametrize("cause", ["admin", "replaced"])
@in_town
async def test_any_other_end_puts_it_into_the_trash_until_it_is_named_again(town, cause):
    ada = await founder(town)
    ben = await member(town, ada)
    file = await add(ben)
    file = await (announce(ben, file) if cause == "admin" else put(ben, "avatar", file)) or file
    assert await is_sent(ben)
    await away(ben)
    await (
        ada.call("topic.retract", message_id=file["id"])
        if cause == "admin"
        else put(ada, "avatar", {"ticket": ""})
    )
    await sleep(10)
    await restart(ada)
    assert await sizes(ada) == (0, file["size"])
    await put(ada, "again", file)
    await sleep(10)
    assert await sizes(ada) == (file["size"], 0)
    await ada.call("state.delete", key="again")
    await pass_days(town, ada, 2)
    assert await sizes(ada) == (0, file["size"])
    assert (await ada.call("blob.clear", trash=True))["removed"] == 1
    assert await sizes(ada) == (0, 0)


@in_town
async def test_the_trash_ends_after_its_time(town, monkeypatch):
    monkeypatch.setattr("kukuri_sidecar.rooms.room_files.trash.KEPT_DAYS", 2)
    ada = await founder(town)
    ben = await member(town, ada)
    await put(ben, "avatar", await add(ben))
    assert await is_sent(ben)
    await ben.call("state.delete", key="avatar")
    await away(ben)
    await pass_days(town, ada, 1)
    assert await sizes(ada) == (0, 30_000)
    await pass_days(town, ada, 1)
    assert await sizes(ada) == (0, 0)


@pytest.mark.parametrize("event", ["leaves", "is removed", "is hidden", "mirror ends"])
@in_town
async def test_it_stays_whatever_becomes_of_its_author_or_the_mirror(town, event):
    ada = await founder(town)
    ben = await member(town, ada)
    if event == "mirror ends":
        await ada.call("topic.join", mirror={})
    file = await share(ben)
    assert await is_sent(ben)
    if event == "leaves":
        await ben.call("topic.leave", remove_blobs=True)
    elif event == "mirror ends":
        await ada.call("topic.join", mirror={"max_bytes": 0})
    else:
        await ada.call("group.remove", endpoint_id=ben.who, hide_messages=event == "is hidden")
    await away(ben)
    await pass_days(town, ada, 1)
    assert await sizes(ada) == (file["size"], 0)


@in_town
async def test_the_limits_refuse_new_copies_and_only_the_trash_gives_way(town):
    ada = await founder(town)
    ben = await member(town, ada)
    await limit(ben, spare_bytes=60_000)
    await put(ada, "avatar", await add(ada))
    assert await is_sent(ada)
    second = await share(ada)
    assert not await is_sent(ada, 20), "half of the limit is downloaded in a day"
    await restart(ben)
    assert await is_sent(ada)
    third = await share(ada, 1)
    await restart(ben)
    assert not await is_sent(ada, 20)
    assert await states(ada) == {third["hash"]: "no_room"}
    await ada.call("state.delete", key="avatar")
    assert await is_sent(ada, 20)
    assert await sizes(ben) == (second["size"] + 1, 0)


@in_town
async def test_the_number_of_copies_is_bounded(town, monkeypatch):
    monkeypatch.setattr(spares, "MAX_SPARES", 3)
    ada = await founder(town)
    ben = await member(town, ada)
    for _ in range(4):
        await share(ada, 10)
    assert not await is_sent(ada, 10)
    assert await spare_bytes(ben) == 30


@in_town
async def test_a_move_to_another_device_takes_it_along_as_a_spare_copy(town):
    ada = await founder(town)
    old, new = (town.laptop(DIRECT, router="none") for _ in range(2))
    for laptop in (old, new):
        await start_with_own_key(laptop)
    await old.call("account.create")
    await old.call("topic.join", **await ada.laptop.invite(ada.topic_id))
    await sleep(5)
    file = await share(ada)
    assert await is_sent(ada)
    await away(ada)
    await new.call("account.join", secret=(await old.call("account.link"))["link"])
    await sleep(10)
    await new.call("account.fetch", endpoint_id=old.id)
    usage = await new.call("blob.usage")
    assert (usage["spare_bytes"], usage["files"]) == (file["size"], 0)
    await old.call("topic.leave", topic_id=ada.topic_id)
    await old.call("account.leave")
    assert (await new.call("blob.get", topic_id=ada.topic_id, ticket=file["ticket"]))["received_bytes"] == 0
