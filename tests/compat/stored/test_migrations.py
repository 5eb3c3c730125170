"""An upgrade mends what a release has left in a special state. README.md describes each archive."""

import json
import shutil
import sqlite3
import stat
from base64 import b64decode
from contextlib import closing

import anyio
import pytest

from compat.stored.archives import assert_answers, host_with, on_virtual_clock, unpack
from e2e.groups import entries, lists, meet, reads, say, shows, synced, texts
from e2e.hosts import until
from e2e.kept_files import cached, fetch, listed, naming, save_over
from e2e.private_messages import has_private
from kits.backup_kit import night, quiet
from kits.freed_files import SMALL, given_up, keeps_only
from kits.public_kit import TOPIC, count
from kukuri_sidecar.rooms.backup.restoring import restore
from peers.sidecar import node
from sim.town.town import in_town


@pytest.fixture
def opened(tmp_path):
    """A function that starts a node on a folder of the unpacked archive."""
    return lambda name="profile", **options: node(data_dir=str(tmp_path / name), **options)


@on_virtual_clock
async def test_a_history_of_0_1_0_is_merged_with_a_newer_one(tmp_path, opened):
    topic = unpack("0.1.0-C-both-histories", tmp_path)["topic"]
    async with opened() as ada:
        assert (await ada.join(topic))["history"]["forever"]
        assert await texts(ada, topic) == [b"in the new file", b"in the old file"]
    assert [one.suffix for one in tmp_path.glob("profile/history-*")] == [".sqlite2"]


@on_virtual_clock
async def test_a_store_of_0_1_0_loses_only_its_garbage(tmp_path, opened):
    hashes, store = unpack("0.1.0-C-downloads", tmp_path)["hashes"], tmp_path / "profile/blobs"
    for crashed in hashes[1:5]:
        (store / f"{crashed}.json").unlink()
    whole = {one.name for one in store.iterdir() if one.name[:64] not in hashes[1:5]}
    (store / "0123456789abcdef.new").write_bytes(b"half a record")
    (store / "photo.jpg").write_bytes(b"not ours")
    async with opened() as ada, node() as ben:
        assert await listed(ada) == {hashes[0], hashes[5]}
        await ben.call("blob.get", hash=hashes[5], peers=[ada.address])
    assert {one.name for one in store.iterdir()} == whole | {"photo.jpg"}
    assert {stat.S_IMODE((store / name).stat().st_mode) for name in whole} == {0o600}


@on_virtual_clock
async def test_what_0_2_0_has_erased_after_a_removal_comes_back(tmp_path, opened):
    topic = unpack("0.2.0-narrow-marks", tmp_path)["topic"]
    async with opened() as ada, opened("ben") as ben:
        await meet(ada, topic, ben)
        await lists(ada, topic, {ada: "owner", ben: "member"})
        await reads(ada, topic, b"late", b"after")
        await shows(ada, topic, a=bytes(50_000), b=b"ben")


@on_virtual_clock
async def test_a_doubt_of_0_2_0_stays_until_an_admin_decides(tmp_path, opened):
    topic = unpack("0.2.0-doubt", tmp_path)["topic"]
    async with opened() as ada, opened("ben") as ben, opened("cem") as cem:
        await meet(ada, topic, ben)
        await synced(ada, topic)
        (doubt,) = (await ada.call("group.members", topic_id=topic))["in_doubt"]
        assert doubt["endpoint_id"] == cem.endpoint_id
        await ada.call("group.confirm", topic_id=topic, endpoint_id=cem.endpoint_id)
        await meet(cem, topic, ada)
        await lists(cem, topic, {ada: "owner", ben: "member", cem: "member"})
        await say(cem, topic, b"back")
        await reads(ada, topic, b"cem", b"back")


@on_virtual_clock
async def test_tickets_that_0_3_0_has_overlooked_keep_their_files(tmp_path, opened):
    files = unpack("0.3.0-overlooked-tickets", tmp_path)["files"]
    async with opened(config=SMALL) as ada, node() as mirror:
        await keeps_only(ada, *files)
        room = {"topic": "album", "mode": "signed", "history": {}, "state": {}}
        await mirror.call("topic.join", **room, mirror={}, bootstrap=[ada.address])
        await cached(mirror, *files)


@on_virtual_clock
async def test_such_a_ticket_counts_also_if_the_first_scan_cannot_decrypt_it(tmp_path, opened):
    file = unpack("0.3.0-overlooked-ticket-in-a-group", tmp_path)["file"]
    identity = tmp_path / "profile/identity.json"
    aside = identity.replace(tmp_path / "aside")
    async with opened(config=SMALL) as ada:
        await keeps_only(ada, file)
    aside.replace(identity)
    async with opened(config=SMALL) as ada:
        await keeps_only(ada, file)


@on_virtual_clock
async def test_a_state_that_0_3_0_has_emptied_comes_back(tmp_path, opened):
    topic = unpack("0.3.0-emptied-state", tmp_path)["topic"]
    async with opened() as ada:
        await shows(ada, topic, **{f"rose{number}": b"red" for number in range(70)})


@on_virtual_clock
async def test_a_private_message_that_0_3_0_could_not_read_is_found_with_its_file(tmp_path, opened):
    given = unpack("0.3.0-unread-private-message", tmp_path)
    async with opened(config=SMALL) as ben:
        await has_private(ben, given["topic"], naming(given["file"]))
        await given_up(ben, given["topic"])
        await keeps_only(ben, given["file"])


@on_virtual_clock
async def test_a_message_of_0_3_0_gets_its_delivery_mark(tmp_path, opened):
    async def marks():
        return [one["delivery"] for one in (await ada.call("topic.history", topic_id=topic))["messages"]]

    given = unpack("0.3.0-no-delivery-marks", tmp_path)
    topic = given["topic"]
    async with opened() as ada, node() as ben:
        assert await marks() == ["queued", "acked"]
        await ben.join(topic, ada.address, mode="signed", history={})
        await ada.wait("topic.published", message_id=given["message"], state="acked")
        assert await marks() == ["acked", "acked"]


@pytest.mark.parametrize("is_same_node", [True, False])
@on_virtual_clock
async def test_a_backup_of_0_3_0_is_replaced_only_by_one_of_its_node(tmp_path, is_same_node):
    unpack("0.3.0", tmp_path)
    theirs = (tmp_path / "backup").read_bytes()
    if not is_same_node:
        shutil.copy(tmp_path / "member/identity.json", tmp_path / "profile")
    kept_as = night(tmp_path / "profile").kept_as
    assert kept_as is None if is_same_node else (tmp_path / kept_as).read_bytes() == theirs


def delete_rows(folder, pattern, table):
    with closing(sqlite3.connect(next(folder.glob(pattern)))) as sql, sql:
        sql.execute(f"DELETE FROM {table}")  # noqa: S608


def damage_index(folder):
    with (folder / "room-files.sqlite").open("r+b") as file:
        file.seek(8_192)
        file.write(bytes(4_096))


HARMS = {
    "state": lambda folder: delete_rows(folder, "state-*.sqlite", "slots"),
    "history": lambda folder: delete_rows(folder, "history-*.sqlite2", "entries"),
    "files": lambda folder: shutil.rmtree(folder / "blobs"),
    "index": damage_index,
}


@pytest.mark.parametrize("harm", [None, *HARMS])
@on_virtual_clock
async def test_a_sound_backup_that_0_4_0_called_damaged_is_believed(tmp_path, harm):
    unpack("0.4.0-backup-called-damaged", tmp_path)
    theirs = (tmp_path / "backup").read_bytes()
    folder = tmp_path / "profile"
    assert restore(tmp_path / "backup", folder, None, quiet) == []
    if harm:
        HARMS[harm](folder)
        assert (tmp_path / night(folder).kept_as).read_bytes() == theirs
    else:
        assert night(folder)[2:] == (False, None)


@on_virtual_clock
async def test_a_hard_link_that_0_4_0_has_handed_out_is_cut(tmp_path, opened):
    given = unpack("0.4.0-hard-link", tmp_path)
    link = tmp_path / given["link"]
    assert link.stat().st_nlink == 2
    async with opened() as ada:
        await listed(ada)
        save_over(link)
        assert await fetch(ada, None, given["file"], timeout_ms=100) == b"a contract"


@on_virtual_clock
async def test_a_mirror_takes_back_what_0_4_0_has_trashed(tmp_path, opened):
    file = unpack("0.4.0-trashed-album", tmp_path)["file"]
    async with opened() as mirror:
        await cached(mirror, file)


@on_virtual_clock
async def test_a_private_file_that_0_4_0_could_not_fetch_comes_from_its_keeper(tmp_path, opened):
    given = unpack("0.4.0-unread-private-file", tmp_path)
    async with opened() as ben, opened("keeper") as keeper:
        await meet(ben, given["topic"], keeper)
        await synced(ben, given["topic"])
        assert await fetch(ben, given["topic"], given["file"], wait=True) == b"for Ben alone"


@on_virtual_clock
async def test_a_group_of_the_account_that_was_left_under_0_5_0_is_offered(tmp_path, opened):
    unpack("0.5.0-left-group", tmp_path)
    async with opened() as laptop:
        await anyio.sleep(10)
        assert [one["status"] for one in (await laptop.call("account.get"))["rooms"]] == ["offered"]


@on_virtual_clock
async def test_the_edits_and_reactions_of_0_5_0_are_indexed_again(tmp_path, opened):
    topic = unpack("0.5.0-two-spellings", tmp_path)["topic"]
    async with opened() as ada:
        (row,) = (await ada.call("topic.history", topic_id=topic, folded=True))["messages"]
        assert json.loads(b64decode(row["payload_b64"])) == {"text": "b", "n": 1}
        assert [one["count"] for one in row["reactions"]] == [1]


@pytest.mark.parametrize("archive", ["0.8.0-shows-hidden", "0.9.0-shows-hidden"])
@on_virtual_clock
async def test_what_a_release_has_shown_of_a_hidden_person_is_hidden(tmp_path, opened, archive):
    async def has_no_keys():
        return await entries(ben, topic) == {}

    topic = unpack(archive, tmp_path)["topic"]
    async with opened() as ben:
        await reads(ben, topic, b'{"kind":"post"}')
        await until(has_no_keys, "hidden keys")
        assert (await ben.call("topic.count", topic_id=topic, where={"kind": "post"}))["count"] == 1
        assert len((await ben.call("topic.history", topic_id=topic, with_hidden=True))["messages"]) == 2


@in_town
async def test_a_flooded_public_history_of_0_10_0_opens_whole_and_fetches_what_it_gave_up(town, tmp_path):
    def opened(name="profile"):
        return host_with(town, tmp_path / name)

    def permanent():
        with closing(sqlite3.connect(next(tmp_path.glob("profile/history-*.sqlite2")))) as file:
            return set(file.execute("SELECT position FROM entries WHERE rank IS NULL"))

    async def has_the_members_posts():
        return await count(ada, expected["saved"]["member"]) == 10

    expected = unpack("0.10.0-flooded-history", tmp_path, town)
    before = permanent()
    for _ in range(2):
        async with opened() as ada:
            await assert_answers(ada, expected["answers"])
    async with opened() as ada, opened("member") as ben:
        await meet(ben, TOPIC, ada)
        await until(has_the_members_posts, "the posts below the former floor")
    assert len(before) > 100
    assert before <= permanent()
    async with opened() as ada:
        await ada.call("peer.set", endpoint_id=expected["saved"]["flooder"], refused=True)
        assert (await count(ada), await count(ada, ada.endpoint_id)) == (11, 1)
