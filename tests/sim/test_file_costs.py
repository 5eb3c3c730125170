"""A start and a backup decrypt no message that they can do without, and still tell the truth about files."""

from asyncio import sleep

import pytest

from kits.named_rows import table
from kukuri_sidecar.rooms.room_files import stakes
from kukuri_sidecar.rooms.room_files.scanner import Scanner
from sim.family import founder, send
from sim.safe_files import add, announce, away, back, is_sent, limit, member, put, share, spare_bytes, states
from sim.town.town import in_town


def counting(patch, owner, name):
    calls, original = [], getattr(owner, name)
    patch.setattr(owner, name, lambda *arguments: calls.append(arguments) or original(*arguments))
    return calls


async def unfetched(device):
    path = device.laptop.town.new_folder() / "backup"
    notes = (await device.laptop.call("profile.backup", path=str(path), unencrypted=True))["notes"]
    return sum(one["values"]["count"] for one in notes if one["code"] == "backup_lacks_unfetched")


@pytest.mark.parametrize("first", ["the host asks", "a neighbour comes"])
@in_town
async def test_a_device_that_is_alone_reads_the_messages_of_its_files_only_when(town, first):
    ada = await founder(town)
    await away(ben := await member(town, ada))
    files = [await share(ada) for _ in range(3)]
    await sleep(5)
    await away(ada)
    with pytest.MonkeyPatch.context() as patch:
        read = counting(patch, stakes, "naming_of")
        await back(ada)
        assert not read
        if first == "the host asks":
            assert await states(ada) == {one["hash"]: "alone" for one in files}
            assert "files" in (await ada.call("topic.leave", dry_run=True))["reasons"]
            assert read
        await back(ben)
        await sleep(60)
    assert await spare_bytes(ben) == sum(one["size"] for one in files)
    assert await is_sent(ada, 0)


@in_town
async def test_the_receipt_of_a_removed_holder_is_void_before_anybody_asks(town):
    ada = await founder(town)
    ben, file = await member(town, ada), await share(ada)
    assert await is_sent(ada)
    await away(ben, ada)
    await back(ada)
    await ada.call("group.remove", endpoint_id=ben.who)
    await sleep(5)
    with ada.laptop._running():
        (room,) = ada.laptop.sidecar.node.room_files.rooms.following.rooms.values()
        assert await room.mentions.run(room.mentions.receipts.holders) == []
    assert await states(ada) == {file["hash"]: "alone"}


@pytest.mark.parametrize("has_file", [False, True])
@in_town
async def test_a_further_backup_decrypts_only_the_new_messages(town, has_file):
    ada = await founder(town)
    for number in range(20):
        await send(ada, number)
    await (share(ada) if has_file else sleep(0))
    assert await unfetched(ada) == 0
    await away(ada)
    await back(ada)
    await send(ada, "new")
    with pytest.MonkeyPatch.context() as patch:
        read = counting(patch, Scanner, "of_row")
        assert await unfetched(ada) == 0
    assert len(read) <= 2


@pytest.mark.parametrize("is_indexed", [False, True])
@table(
    "is_value, change, count",
    {
        "a message": (False, None, 1),
        "a value": (True, None, 1),
        "fetched": (False, "fetch", 0),
        "retracted": (False, "retract", 0),
        "hidden": (False, "hide", 0),
        "replaced": (True, "replace", 0),
        "named twice": (True, "announce", 1),
    },
)
@in_town
async def test_the_files_that_a_backup_lacks(town, is_indexed, is_value, change, count):
    ada = await founder(town)
    ben = await member(town, ada)
    await limit(ada, spare_bytes=0)
    await (share(ada) if is_indexed else sleep(0))  # Only a room with a file here is indexed as it changes.
    assert await unfetched(ada) == 0
    file = await add(ben)
    if change != "fetch":  # Its offer would have the room indexed too.
        await ben.call("blob.remove", hash=file["hash"])
    named = await (put(ben, "photo", file) if is_value else announce(ben, file))
    await sleep(5)
    assert await unfetched(ada) == 1
    await {
        None: lambda: sleep(0),
        "fetch": lambda: ada.call("blob.get", ticket=file["ticket"]),
        "retract": lambda: ben.call("topic.retract", message_id=named["id"]),
        "hide": lambda: ada.call("group.remove", endpoint_id=ben.who, hide_messages=True),
        "replace": lambda: put(ben, "photo", {"ticket": "none"}),
        "announce": lambda: announce(ben, file),
    }[change]()
    await sleep(5)
    assert await unfetched(ada) == count
    if not is_indexed and change != "fetch":
        with ada.laptop._running():
            node = ada.laptop.sidecar.node
            mentions = node.room_files.rooms.following.mentions_of(node.topics.loaded()[0])
            assert await mentions.run(mentions.hashes, False) == [], "nobody would erase these rows"
