"""A move brings the files that the old computer holds, and names those that it can no longer read."""

import json
import os
from asyncio import gather, sleep
from pathlib import Path

import pytest
from blake3 import blake3

from kits.account_kit import group, link, shows, start_direct
from kits.move_kit import add, b64, befriend, diary, fetch, read, say
from kukuri_sidecar.errors import SidecarError, TransferStalled
from kukuri_sidecar.rooms.account.fetching_files import FileFetch
from kukuri_sidecar.rooms.room_files.questions import asking
from kukuri_sidecar.wire.room_files import Status
from sim.town.town import in_town


async def pictures(town, spare_bytes=0):
    """Ben has sent four files and is away. Ada has opened only the last."""
    old, new, topic, secret = await diary(town)
    await old.call("config.set", patch={"limits": {"spare_bytes": spare_bytes}})
    ben, ada = await befriend(town, old, topic)
    await say(ben, topic, await add(ben, topic, b"in a message"))
    await say(ben, topic, await add(ben, topic, b"private", for_person=ada), person=ada)
    value = b64((await add(ben, topic, b"in a value")).encode())
    await ben.call("state.set", topic_id=topic, key="cover", value_b64=value)
    await say(ben, topic, opened := await add(ben, topic, b"opened"))
    await sleep(2)
    await read(old, topic, opened)
    await ben.quit()
    await link(old, new)
    return old, new, topic, secret, opened


@pytest.mark.parametrize("spare_bytes", [0, 1 << 20])
@in_town
async def test_files_that_were_never_opened_do_not_hold_up_a_move(town, spare_bytes):
    old, new, topic, secret, opened = await pictures(town, spare_bytes)
    assert (await fetch(new, old, topic))["unreadable"] == []
    await new.call("account.unlock", recovery=secret)
    assert (await new.call("account.remove", endpoint_id=old.id))["incomplete"] == []
    await old.kill()
    assert await read(new, topic, opened) == b"opened"


@pytest.mark.parametrize("case", ["lost", "cut at its limit"])
@in_town
async def test_a_file_that_no_list_speaks_of_is_not_skipped(town, monkeypatch, case):
    async def stall(*_):
        raise TransferStalled("the line is down")

    if case == "lost":
        monkeypatch.setattr("kukuri_sidecar.rooms.room_files.questions.Answer.read", stall)
    else:
        monkeypatch.setattr("kukuri_sidecar.wire.file_list.MAX_LISTED_FILES", 1)
    old, new, topic, _, opened = await pictures(town)
    await fetch(new, old, topic, "a file")
    await old.kill()
    assert await read(new, topic, opened) == b"opened"


@in_town
async def test_only_the_device_that_has_asked_gets_the_list(town, monkeypatch):
    monkeypatch.setattr("kukuri_sidecar.rooms.account.giving.LIST_S", 20)
    old, new, topic, _ = await diary(town)
    ben, _ = await befriend(town, old, topic)
    await say(old, topic, await add(old, topic, b"photo"))
    await link(old, new)
    await fetch(new, old, topic)
    ((name, _),) = old.sidecar.node.room_files.rooms.answers.lists.values()

    async def ask(laptop):
        node = laptop.sidecar.node
        with laptop._running():
            room = node.topics.require(bytes.fromhex(topic))
            async with asking(
                node.peers, room, old.sidecar.node.endpoint_id, name, wants_data=True
            ) as answer:
                return answer.status

    assert [await ask(ben), await ask(new)] == [Status.UNKNOWN, Status.HELD]
    await sleep(21)
    assert await ask(new) == Status.UNKNOWN


@pytest.mark.parametrize("friend_has_it", [False, True])
@in_town
async def test_a_file_that_cannot_be_read_any_more_is_named(town, friend_has_it):
    old, new, topic, _ = await diary(town)
    ben, _ = await befriend(town, old, topic)
    (path := town.new_folder() / "plan.txt").write_bytes(b"plan")
    await say(
        old,
        topic,
        ticket := (await old.call("blob.add", topic_id=topic, path=str(path), copy=False))["ticket"],
    )
    if friend_has_it:
        await read(ben, topic, ticket)
    path.unlink()
    await link(old, new)
    await sleep(5)
    result = await fetch(new, old, topic, None if friend_has_it else "can no longer read")
    lost = {"topic_id": topic, "ticket": ticket, "name": None, "rest": None}
    assert result["unreadable"] == ([] if friend_has_it else [lost])


@pytest.mark.parametrize("is_edited", [False, True])
@in_town
async def test_of_a_folder_with_an_edited_file_the_others_come(town, is_edited):
    old, new, topic, secret = await diary(town)
    (folder := town.new_folder() / "trip").mkdir()
    files = {name: name.encode() * 9000 for name in ("a.txt", "b.txt", "c.txt")}
    for name, data in files.items():
        (folder / name).write_bytes(data)
    await say(
        old,
        topic,
        ticket := (await old.call("blob.add", topic_id=topic, path=str(folder), copy=False))["ticket"],
    )
    if is_edited:
        (folder / "b.txt").write_bytes(files.pop("b.txt")[:5])
    await link(old, new)
    for _ in range(2):
        result = await fetch(new, old, topic, (is_edited and "can no longer read") or None)
    await new.call("account.unlock", recovery=secret)
    assert (await new.call("account.remove", endpoint_id=old.id))["incomplete"] == result["incomplete"]
    await old.kill()
    if is_edited:
        (lost,) = result["unreadable"]
        assert (lost["ticket"], lost["name"]) == (ticket, "trip/b.txt")
        with pytest.raises(SidecarError):
            await new.call("blob.get", topic_id=topic, ticket=ticket, path=str(town.new_folder() / "all"))
        ticket = lost["rest"]["ticket"]
        assert [lost["rest"][key] for key in ("name", "size", "files")] == ["trip", 90_000, 2]
    got = await new.call("blob.get", topic_id=topic, ticket=ticket, path=str(town.new_folder() / "copy"))
    assert {one.name: one.read_bytes() for one in Path(got["path"]).iterdir()} == files  # noqa: ASYNC240


@in_town
async def test_the_rest_of_a_folder_is_not_offered_while_one_of_its_files_fails(town, monkeypatch):
    old, new, topic, _ = await diary(town)
    (folder := town.new_folder() / "trip").mkdir()
    for name in ("a.txt", "b.txt", "c.txt"):
        (folder / name).write_bytes(name.encode())
    await say(
        old, topic, (await old.call("blob.add", topic_id=topic, path=str(folder), copy=False))["ticket"]
    )
    (folder / "b.txt").unlink()
    await link(old, new)
    get, add_folder, folders = FileFetch._get, FileFetch._add_folder, []
    monkeypatch.setattr(FileFetch, "_add_folder", lambda *args: folders.append(args) or add_folder(*args))

    async def stall_on_the_last(self, wanted):
        if wanted.hash == blake3(b"c.txt").digest():
            raise TransferStalled("the line is down")
        return await get(self, wanted)

    with monkeypatch.context() as patch:
        patch.setattr(FileFetch, "_get", stall_on_the_last)
        assert (await fetch(new, old, topic, "the line is down"))["unreadable"] == []
    assert len(folders) == 0
    (lost,) = (await fetch(new, old, topic, "can no longer read"))["unreadable"]
    assert (lost["name"], lost["rest"]["files"], len(folders)) == ("trip/b.txt", 2, 1)


@in_town
async def test_a_restored_file_of_a_folder_comes_only_with_the_same_bytes(town):
    old, new, topic, _ = await diary(town)
    (folder := town.new_folder() / "trip").mkdir()
    (path := folder / "a.txt").write_bytes(b"right")
    await say(
        old,
        topic,
        ticket := (await old.call("blob.add", topic_id=topic, path=str(folder), copy=False))["ticket"],
    )
    await link(old, new)
    for time_s, (data, why) in enumerate([(b"wrong", "can no longer read"), (b"right", None)]):
        path.write_bytes(data)
        os.utime(path, (time_s, time_s))
        await fetch(new, old, topic, why)
    await old.kill()
    await new.call("blob.get", topic_id=topic, ticket=ticket, path=str(copy := town.new_folder() / "copy"))
    assert (copy / "a.txt").read_bytes() == b"right"


@in_town
async def test_unreadable_files_have_their_shared_names_and_are_counted_over_all_groups(town):
    old, new = await gather(start_direct(town), start_direct(town))
    names = {"plan.txt": "plan.txt", "\ud800" + "n" * 255: "?" + "n" * 254}
    for index, name in enumerate(names):
        topic = await group(old, f"group {index}")
        (path := town.new_folder() / "file").write_bytes(bytes([index]))
        ticket = (await old.call("blob.add", topic_id=topic, path=str(path), copy=False))["ticket"]
        await say(old, topic, json.dumps({"file": {"name": name, "ticket": ticket}}))
        path.unlink()
    await old.call("account.create")
    await link(old, new)
    result = await new.call("account.fetch", endpoint_id=old.id)
    assert {one["name"] for one in result["unreadable"]} == set(names.values())
    assert "(2 in all)" in result["note"]


@in_town
async def test_200_small_files_of_an_absent_friend_take_under_ten_seconds(town):
    old, new = await gather(start_direct(town), start_direct(town))  # The town has a round trip of 40 ms.
    topic = await group(old, "album")
    await old.call("account.create")
    ben, _ = await befriend(town, old, topic)
    tickets = [await add(ben, topic, town.rng.randbytes(1_000)) for _ in range(200)]
    for at in range(0, 200, 10):
        await gather(*(read(old, topic, one) for one in tickets[at : at + 10]))
    await ben.call("blob.clear", topic_id=topic)  # Or he would ask for a receipt for each.
    for at in range(0, 200, 10):
        await say(ben, topic, " ".join(tickets[at : at + 10]))
    await sleep(1)
    await ben.quit()
    await link(old, new)
    await shows(new, album="in")
    began = town.now
    await fetch(new, old, topic)
    assert town.now - began < 10
    assert len(new.sidecar.node.blobs.transfers.store.held) == 200


def damage(path, at=0):
    """Change a byte as a failing disk does, which leaves the size and the date."""
    before, data = path.stat(), bytearray(path.read_bytes())
    data[at] ^= 1
    with path.open("r+b") as file:
        file.write(data)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


@pytest.mark.parametrize("friend_has_it", [False, True])
@pytest.mark.parametrize("at", [0, -1])
@in_town
async def test_a_damaged_file_comes_from_a_friend_or_is_named(town, friend_has_it, at):
    old, new, topic, _ = await diary(town)
    ben, _ = await befriend(town, old, topic)
    ticket = await add(old, topic, data := town.rng.randbytes(40_000))
    await say(old, topic, f"{ticket} {(intact := await add(old, topic, b'intact'))}")
    if friend_has_it:
        await read(ben, topic, ticket)
    damage(old.sidecar.node.blobs.transfers.store.data_file(blake3(data).digest()), at)
    await link(old, new)
    await sleep(5)
    result = await fetch(new, old, topic, None if friend_has_it else "can no longer read")
    assert [one["ticket"] for one in result["unreadable"]] == ([] if friend_has_it else [ticket])
    await gather(old.kill(), ben.kill())
    assert await read(new, topic, intact) == b"intact"
    assert not friend_has_it or await read(new, topic, ticket) == data


@pytest.mark.parametrize("friend_has", ["nothing", "the folder", "the file"])
@in_town
async def test_a_damaged_file_of_a_folder_comes_from_a_friend_or_is_named(town, friend_has):
    old, new, topic, _ = await diary(town)
    ben, _ = await befriend(town, old, topic)
    (folder := town.new_folder() / "trip").mkdir()
    files = {name: name.encode() * 9000 for name in ("a.txt", "b.txt", "c.txt")}
    for name, data in files.items():
        (folder / name).write_bytes(data)
    await say(
        old,
        topic,
        ticket := (await old.call("blob.add", topic_id=topic, path=str(folder), copy=False))["ticket"],
    )
    if friend_has == "the folder":
        await ben.call("blob.get", topic_id=topic, ticket=ticket, path=str(town.new_folder() / "bens"))
    elif friend_has == "the file":
        await add(ben, topic, files["b.txt"])
    damage(folder / "b.txt")
    await link(old, new)
    await sleep(5)
    result = await fetch(new, old, topic, "can no longer read" if friend_has == "nothing" else None)
    await gather(old.kill(), ben.kill())
    if friend_has == "nothing":
        (lost,) = result["unreadable"]
        assert (lost["ticket"], lost["name"]) == (ticket, "trip/b.txt")
        ticket = lost["rest"]["ticket"]
        del files["b.txt"]
    got = await new.call("blob.get", topic_id=topic, ticket=ticket, path=str(town.new_folder() / "copy"))
    assert {one.name: one.read_bytes() for one in Path(got["path"]).iterdir()} == files  # noqa: ASYNC240
