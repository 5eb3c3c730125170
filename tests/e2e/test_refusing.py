"""Refusing and favouring an author of public topics, as a host sees it."""

import errno
import json
import sqlite3
from contextlib import closing
from functools import partial

import anyio
import pytest

from e2e import groups
from e2e.hosts import meet, new_topic, peer_info, refused, until
from e2e.kept_files import listed, share
from kits.public_kit import FOREVER, TOPIC, author, count, posts, put_history
from kukuri_sidecar.node.peers.authors import MAX_REFUSED
from kukuri_sidecar.node.storage.sqlite_file import SqliteFile
from peers.sidecar import RpcError, node, sidecar
from sim.town import host as town_host
from sim.town.town import in_town

pytestmark = pytest.mark.anyio
PEST, HONEST = author(1), author(2)


def refuse(host, who, is_on=True):
    return host.call("peer.set", endpoint_id=who, refused=is_on)


async def counts(host, wanted, *authors, **filters):
    async def is_so():
        return await count(host, *authors, **filters) == wanted

    await until(is_so, f"{wanted} posts")


async def happens(is_so, what):
    async def look():
        return is_so()

    await until(look, what)


def events(host, type_, **fields):
    return [one for one in host.events if one["type"] == type_ and fields.items() <= one.items()]


@pytest.mark.virtual
async def test_a_refusal_erases_posts_and_reactions_and_an_undo_brings_them_back(tmp_path):
    options = FOREVER | {"state": {}}
    async with node(data_dir=str(tmp_path)) as ada, node() as eve:
        await meet(TOPIC, ada, eve, **options)
        await ada.call("events.subscribe", types=["topic.entry"])
        await ada.call("topic.follow", topic_id=TOPIC, folded=True)
        ours = (await ada.publish(TOPIC, b'{"text":"roses"}'))["message_id"]
        await counts(eve, 1)
        spam = (await eve.publish(TOPIC, b'{"text":"cheap watches"}'))["message_id"]
        await eve.call("topic.react", topic_id=TOPIC, message_id=ours, emoji="x")
        name = f"~{eve.endpoint_id}/name"
        await groups.put(eve, TOPIC, **{name: b"Eve", "shared": b"stays"})
        await groups.shows(ada, TOPIC, **{name: b"Eve", "shared": b"stays"})
        await ada.wait("topic.entry", message_id=ours, changed=True)

        assert (await refuse(ada, eve.endpoint_id))["refused"]
        assert (await count(ada), await groups.entries(ada, TOPIC)) == (1, {"shared": b"stays"})
        assert not any(b"cheap watches" in one.read_bytes() for one in tmp_path.glob("history-*"))
        await ada.wait("topic.retracted", message_id=spam, author=eve.endpoint_id)
        await ada.wait("topic.entry", kind="retraction", message_id=spam)
        await ada.wait("topic.entry", message_id=ours, changed=True, reactions=[])
        missed = (await eve.publish(TOPIC, b'{"text":"more watches"}'))["message_id"]
        await anyio.sleep(1)
        assert not events(ada, "topic.message", message_id=missed) + events(
            ada, "topic.entry", message_id=missed
        )

        await refuse(ada, eve.endpoint_id, False)
        for one in (spam, missed):
            await ada.wait("topic.entry", kind="message", message_id=one, late=True)
        await counts(ada, 3, folded=True)
        await groups.shows(ada, TOPIC, **{name: b"Eve", "shared": b"stays"})
        page = await ada.call("topic.history", topic_id=TOPIC, folded=True)
        assert [len(one["reactions"]) for one in page["messages"]] == [0, 0, 1]


@pytest.mark.virtual
async def test_live_posts_are_still_forwarded_and_private_rooms_are_untouched():
    async with node() as ada, node() as ben, node() as eve:
        await ben.join(TOPIC, mode="signed")
        await meet(new_topic(), ada, eve)
        await ada.call("peer.set", endpoint_id=eve.endpoint_id, blocked=True)
        for one in (ada, eve):
            await one.join(TOPIC, ben.address, mode="signed")
            await one.wait("topic.neighbor_up", topic_id=TOPIC, endpoint_id=ben.endpoint_id)
        group = await groups.create(ben)
        await groups.bring(ben, group, eve)
        await groups.say(eve, group, b"before")
        await groups.reads(ben, group, b"before")

        await refuse(ben, eve.endpoint_id)
        await eve.publish(TOPIC, b"through Ben")
        await groups.say(eve, group, b"after")
        assert await ada.wait_messages(TOPIC, 1) == [b"through Ben"]
        await groups.reads(ben, group, b"before", b"after")
        assert ben.messages(TOPIC) == []


async def test_a_refusal_is_announced_and_keeps_out_direct_messages():
    async with node() as ada, node() as eve:
        await meet(TOPIC, ada, eve, mode="signed")
        await ada.call("topic.handle", topic_id=TOPIC, names=[], messages=True)
        message = {"topic_id": TOPIC, "endpoint_id": ada.endpoint_id, "payload_b64": "aGk="}
        await eve.send("topic.send", **message)
        await ada.call("topic.respond", request_id=(await ada.wait("topic.direct"))["request_id"])
        await refuse(ada, eve.endpoint_id)
        await ada.wait("topic.refused", topic_id=TOPIC, author=eve.endpoint_id)
        with pytest.raises(RpcError, match="member_absent"):
            await eve.call("topic.send", **message)
        assert len(events(ada, "topic.direct")) == 1


async def test_the_lists_take_unknown_ids_and_outlast_restarts_and_backups(tmp_path):
    folder = put_history(tmp_path / "profile", posts(1, 300) + posts(2, 5))
    options = {"config": {"persist_peers": False}}
    async with node(data_dir=folder, **options) as ada:
        await refuse(ada, PEST.upper())
        await ada.call("peer.set", endpoint_id=HONEST, favoured=True)
        await ada.call("profile.backup", path=str(tmp_path / "backup"), unencrypted=True)
    async with sidecar() as host:
        await host.call("profile.restore", path=str(tmp_path / "backup"), data_dir=str(tmp_path / "restored"))
    for one in (folder, str(tmp_path / "restored")):
        async with node(data_dir=one, **options) as ada:
            rows = [await peer_info(ada, who) for who in (PEST, HONEST)]
            assert [(row["refused"], row["favoured"]) for row in rows] == [(True, False), (False, True)]
            await ada.join(TOPIC, **FOREVER)
            await happens(lambda: len(events(ada, "topic.retracted")) == 300, "the erasure")
            await refuse(ada, PEST, False)
            assert (await count(ada), await peer_info(ada, PEST)) == (5, None)


async def test_erasing_makes_room_for_what_a_flood_has_pushed_out(tmp_path):
    flood = [one for key in range(10, 13) for one in posts(key, 60, size=400, first_ms=1_750_000_000_000)]
    folder = put_history(tmp_path, flood + posts(2, 100, size=400))
    async with node(data_dir=folder) as ben, node() as ada:
        await ben.join(TOPIC, **FOREVER)
        await ada.join(TOPIC, ben.address, mode="signed", history={"forever": True, "max_bytes": 64_000})
        await groups.synced(ada, TOPIC)
        assert await count(ada, HONEST) < 50
        for key in range(10, 13):
            await refuse(ada, author(key))
        await counts(ada, 100, HONEST)
        assert await count(ada) == 100


async def test_our_own_id_is_never_refused_also_a_former_one(tmp_path):
    async with node(data_dir=str(tmp_path)) as ada:
        await ada.join(TOPIC, remember=True, **FOREVER)
        await groups.say(ada, TOPIC, b"unsent")
        await refused(ada, "invalid_params", "peer.set", endpoint_id=ada.endpoint_id, refused=True)
        await refuse(ada, PEST)
        await ada.call("identity.rotate")
        await refused(ada, "invalid_params", "peer.set", endpoint_id=ada.endpoint_id, refused=True)
        assert await groups.texts(ada, TOPIC) == [b"unsent"]
        assert [one["endpoint_id"] for one in (await ada.call("peer.list"))["peers"] if one["refused"]] == [
            PEST
        ]


@pytest.mark.virtual
@pytest.mark.parametrize("name", ["refused", "favoured"])
async def test_each_list_has_its_own_bound(tmp_path, name):
    flags = {"refused": False, "favoured": False, name: True}
    authors = [{"author": f"{one:064x}"} | flags for one in range(MAX_REFUSED - 1)]
    full = {"version": 1, "opinions": [], "authors": authors}
    (tmp_path / "opinions.json").write_text(json.dumps(full))
    async with node(data_dir=str(tmp_path)) as ada:
        for _ in range(2):
            await ada.call("peer.set", endpoint_id=PEST, refused=True, favoured=True)
        details = await refused(
            ada, "limit_reached", "peer.set", endpoint_id=HONEST, blocked=True, **{name: True}
        )
        assert (details["limit"], await peer_info(ada, HONEST)) == (f"{name}_authors", None)


@pytest.mark.virtual
async def test_a_damaged_file_keeps_its_intact_authors_and_no_list_replaces_the_blocks(tmp_path):
    file = tmp_path / "opinions.json"
    async with node(data_dir=str(tmp_path)) as ada:
        await ada.call("peer.set", endpoint_id=PEST, refused=True, blocked=True)
    async with node(data_dir=str(tmp_path), config={"persist_peers": False}) as ada:
        await ada.call("peer.set", endpoint_id=HONEST, favoured=True)
    file.write_bytes(file.read_bytes()[:-3])
    async with node(data_dir=str(tmp_path)) as ada:
        rows = [await peer_info(ada, who) for who in (PEST, HONEST)]
    found = [(row["state"], row["refused"], row["favoured"]) for row in rows]
    assert found == [("blocked", True, False), ("disconnected", False, True)]


async def test_a_refusal_that_cannot_be_saved_erases_nothing(tmp_path):
    async with node(data_dir=put_history(tmp_path, posts(1, 3))) as ada:
        await ada.join(TOPIC, **FOREVER)
        await refuse(ada, HONEST)
        (tmp_path / "opinions.json").unlink()
        (tmp_path / "opinions.json" / "in the way").mkdir(parents=True)
        await refused(ada, "storage_error", "peer.set", endpoint_id=PEST, refused=True)
        assert (await count(ada), await peer_info(ada, PEST)) == (3, None)


async def test_an_erasure_that_the_disk_holds_up_is_reported_and_finished_later(tmp_path):
    async def is_erased():
        return file.execute("SELECT count(*) FROM entries").fetchall() == [(2,)]

    async with node(data_dir=put_history(tmp_path, posts(1, 3) + posts(2, 2))) as ada:
        await ada.join(TOPIC, **FOREVER)
        with closing(sqlite3.connect(next(tmp_path.glob("history-*.sqlite2")))) as file:
            file.execute("BEGIN IMMEDIATE")
            await refused(ada, "storage_error", "peer.set", endpoint_id=PEST, refused=True)
            assert ((await peer_info(ada, PEST))["refused"], len(await groups.texts(ada, TOPIC))) == (True, 2)
            file.rollback()
            await until(is_erased, "the erasure")


@in_town
async def test_a_refusal_fails_while_the_erased_posts_are_still_on_the_disk(town, monkeypatch):
    def fail(_):
        raise OSError(errno.EIO, "Input/output error")

    put_history(folder := town.new_folder(), posts(1, 3))
    async with town_host.node(town, data_dir=folder) as ada:
        await ada.join(TOPIC, **FOREVER)
        await anyio.sleep(5)
        with monkeypatch.context() as patch:
            patch.setattr(SqliteFile, "checkpoint", fail)
            await refused(ada, "storage_error", "peer.set", endpoint_id=PEST, refused=True)


@pytest.mark.virtual
async def test_a_mirror_gives_up_the_files_of_a_refused_author_until_an_undo(tmp_path):
    async def holds(*files):
        return await listed(ada) == {one["hash"] for one in files}

    async with node(data_dir=str(tmp_path)) as ada, node() as eve, node() as ben:
        await ada.join(TOPIC, mirror={"max_bytes": 1 << 20}, **FOREVER)
        for one in (eve, ben):
            await one.join(TOPIC, ada.address, **FOREVER)
        bad, good = await share(eve, TOPIC, b"an advertisement"), await share(ben, TOPIC, b"a rose")
        await until(partial(holds, bad, good), "both files")
        await refuse(ada, eve.endpoint_id)
        await until(partial(holds, good), "only the honest file")
        await refuse(ada, eve.endpoint_id, False)
        await until(partial(holds, bad, good), "both files again")


@pytest.fixture(scope="module")
def flood():
    return posts(1, 3_000) + posts(2, 50, step_ms=60_000)


@pytest.mark.parametrize(("told", "is_undone"), [(0, False), (600, False), (600, True)])
async def test_a_kill_during_a_refusal_ends_as_if_it_had_finished_or_not_been_made(
    tmp_path, flood, told, is_undone
):
    """With ``is_undone``, the refusal ends before the half-erased history is opened again."""
    folder = put_history(tmp_path, flood)
    async with node(data_dir=folder) as ada:
        await ada.join(TOPIC, **FOREVER)
        assert await count(ada, folded=True) == 3_050
        await ada.send("peer.set", endpoint_id=PEST, refused=True)
        for _ in range(told):
            await ada.wait("topic.retracted")
        ada.process.kill()
        await ada.process.wait()
    with closing(sqlite3.connect(next(tmp_path.glob("history-*.sqlite2")))) as file:
        left = file.execute("SELECT count(*) FROM entries").fetchone()[0]
    assert not told or 50 < left < 3_050, "the kill came in the middle"
    async with node(data_dir=folder) as ada:
        is_refused = await peer_info(ada, PEST) is not None
        assert is_refused or not told
        if is_undone:
            await refuse(ada, PEST, False)
        await ada.join(TOPIC, **FOREVER)
        await ada.call("peer.set", endpoint_id=HONEST, refused=False)  # It waits for all erasures.
        due = 50 if is_refused else 3_050
        assert [await count(ada, HONEST), await count(ada), await count(ada, folded=True)] == [50, due, due]
        assert (await ada.call("metrics.get"))["limits"]["history_forever_bytes"]["used"] == sum(
            map(len, flood[-due:])
        )
