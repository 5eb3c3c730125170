"""What a removed member can still read and write, on real processes."""

import json
import signal
import sqlite3
import time
from contextlib import closing
from random import Random

import anyio
import pytest

from e2e import kept_files
from e2e.groups import bring, create, entries, invite, lists, pause, put, reads, say, shows, synced, texts
from e2e.hosts import refused
from e2e.test_restart import killed
from kukuri_sidecar.node.storage import identity
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.rooms.groups.log_file import RECEIPT, SEEN, VERSION, LogFile
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.state import open_item, parse_write
from peers.sidecar import RpcError, node

pytestmark = pytest.mark.anyio


def opened_by(reader, holder, topic):
    """Return all that the keys in one profile open of the log, history and state in another."""
    (entry,) = json.loads((reader / "groups.json").read_text())["topics"]
    keys = GroupKeys(bytes.fromhex(entry["private"]["secret_hex"]), is_keeper=False)
    with closing(Profile.open(reader)) as own, closing(Profile.open(holder)) as other:
        group = Group(keys, identity.choose(None, own)[0], Random(0), time.time_ns)
        for profile in (own, other):
            for content in filter(None, LogFile(profile, f"group-{topic}.log").read()):
                if not content.startswith((RECEIPT, SEEN, VERSION)):
                    group.log.add(content)
    group.keyring.update()
    access, found = GroupAccess(group), []
    with closing(sqlite3.connect(next(holder.glob("history-*.sqlite2")))) as sql:
        found += [access.open(parse_envelope(row)) for (row,) in sql.execute("SELECT envelope FROM entries")]
    with closing(sqlite3.connect(next(holder.glob("state-*.sqlite")))) as sql:
        for write in (parse_write(row) for (row,) in sql.execute("SELECT write FROM entries")):
            found += [(open_item(access, write.envelope, item) or [None])[-1] for item in write.items]
    return sorted(filter(None, found)), found.count(None)


async def resume(host, topic, *others):
    await host.call("topic.join", topic_id=topic, bootstrap=[one.address for one in others])


@pytest.mark.virtual
async def test_a_removed_member_neither_reads_nor_writes_through_the_keeper(tmp_path):
    kept, eves, away = (tmp_path / name for name in ("keeper", "eve", "ben"))
    async with node(data_dir=str(kept)) as keeper:
        async with node() as ada:
            topic = await create(ada)
            await bring(ada, topic, keeper, "keeper")
            async with node(data_dir=str(eves)) as eve, node(data_dir=str(away)) as ben:
                await bring(ada, topic, eve)
                await bring(ada, topic, ben)
                await say(eve, topic, b"before")
                await put(eve, topic, old=b"old value")
                for host in (ada, ben):
                    await reads(host, topic, b"before")
                    await shows(host, topic, old=b"old value")
                for host in (ben, eve):
                    await pause(host, topic)
            assert await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id) == {
                "reasons": [],
                "note": None,
                "notes": [],
            }
            await say(ada, topic, b"after")
            await put(ada, topic, new=b"new value")
            await pause(keeper, topic)
            await resume(keeper, topic, ada)
            await synced(keeper, topic)
        async with node(data_dir=str(away)) as ben:
            await resume(ben, topic, keeper)
            await reads(ben, topic, b"before", b"after")
            await say(ben, topic, b"back")
            async with node(data_dir=str(eves)) as eve:
                await put(eve, topic, old=b"defaced")
                await resume(eve, topic, keeper, ben)
                await eve.wait("group.changed", standing="removed")
                await refused(eve, "removed", "topic.publish", topic_id=topic, payload_b64="")
                assert await texts(eve, topic) == [b"before"]
            await shows(ben, topic, old=b"old value", new=b"new value")
        async with node(data_dir=str(eves)) as eve:
            await refused(eve, "removed", "group.wait", topic_id=topic)
    assert opened_by(eves, kept, topic) == ([b"before", b"old value"], 3)
    assert opened_by(away, kept, topic) == ([b"after", b"back", b"before", b"new value", b"old value"], 0)


@pytest.mark.long
async def test_a_device_that_was_away_asks_the_keeper_before_it_hands_anything_to_the_removed():
    async with node() as ada, node() as keeper, node() as ben, node() as eve:
        topic = await create(ada)
        await bring(ada, topic, keeper, "keeper")
        for host in (ben, eve):
            await bring(ada, topic, host)
        await lists(ben, topic, {ada: "owner", ben: "member", eve: "member"})
        for host in (ben, eve):
            await pause(host, topic)
        await put(ben, topic, secret=b"written meanwhile")
        await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
        await lists(keeper, topic, {ada: "owner", ben: "member"})
        await pause(ada, topic)
        # The keeper does not answer Eve, and is slow to answer Ben.
        await keeper.call("peer.set", endpoint_id=eve.endpoint_id, blocked=True)
        await resume(eve, topic, ben)
        keeper.process.send_signal(signal.SIGSTOP)
        try:
            await resume(ben, topic, eve)
            await anyio.sleep(1)
        finally:
            keeper.process.send_signal(signal.SIGCONT)
        await eve.wait("group.changed", standing="removed")
        assert await entries(eve, topic) == {}
        await resume(ada, topic, keeper)
        await shows(ada, topic, secret=b"written meanwhile")


@pytest.mark.long
async def test_two_admins_remove_two_people_on_both_sides_of_a_partition(tmp_path):
    paths = {name: tmp_path / name for name in ("keeper", "eve", "max")}
    async with (
        node() as ada,
        node() as ben,
        node(data_dir=str(paths["keeper"])) as keeper,
        node(data_dir=str(paths["eve"])) as eve,
        node(data_dir=str(paths["max"])) as max_,
    ):
        topic = await create(ada)
        await bring(ada, topic, keeper, "keeper")
        for host in (ben, eve, max_):
            await bring(ada, topic, host)
        await ada.call("group.set_role", topic_id=topic, endpoint_id=ben.endpoint_id, role="admin")
        await lists(ben, topic, {ada: "owner", ben: "admin", eve: "member", max_: "member"})
        await pause(ben, topic)
        await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
        note = (await ben.call("group.remove", topic_id=topic, endpoint_id=max_.endpoint_id))["note"]
        assert "no member is online" in note
        await resume(ben, topic, ada)
        for host in (ada, ben):
            await lists(host, topic, {ada: "owner", ben: "admin"})
            await say(host, topic, host.endpoint_id.encode())
        await put(ben, topic, new=b"value")
        for host in (ada, ben):
            await reads(host, topic, ada.endpoint_id.encode(), ben.endpoint_id.encode())
        for host in (eve, max_):
            await host.wait("group.changed", standing="removed")
        await shows(ada, topic, new=b"value")
        await pause(keeper, topic)
        await resume(keeper, topic, ada)
        await synced(keeper, topic)
    for name in ("eve", "max"):
        assert opened_by(paths[name], paths["keeper"], topic) == ([], 3)


@pytest.mark.long
async def test_what_a_member_took_from_the_removed_one_unknowingly_stays_and_spreads(tmp_path):
    async with node() as ada, node() as cem, node() as eve, node() as new:
        topic = await create(ada)
        await bring(ada, topic, cem)
        await bring(ada, topic, eve)
        async with killed(tmp_path) as ben:
            await bring(ada, topic, ben)
            await put(ada, topic, a=b"ada", b=b"ada")
            await say(eve, topic, b"in time")
            for host in (ada, ben):
                await reads(host, topic, b"in time")
            await shows(eve, topic, a=b"ada", b=b"ada")
            for here in (ada, cem):
                for there in (ben, eve):
                    await here.call("peer.set", endpoint_id=there.endpoint_id, blocked=True)
            await resume(ada, topic, cem)
            await synced(ada, topic)
            await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
            await resume(ben, topic, eve)
            await put(ben, topic, c=b"ben", d=b"ben")
            await shows(eve, topic, a=b"ada", b=b"ada", c=b"ben", d=b"ben")
            await put(eve, topic, a=b"eve", c=b"eve", e=b"eve")
            await say(eve, topic, b"too late")
            await reads(ben, topic, b"in time", b"too late")
            await shows(ben, topic, a=b"eve", b=b"ada", c=b"eve", d=b"ben", e=b"eve")
            for here in (ada, cem):
                await here.call("peer.set", endpoint_id=ben.endpoint_id, blocked=False)
            await pause(ben, topic)
            await resume(ben, topic, ada)
            await bring(ada, topic, new)
            for host in (ada, ben, new):
                await reads(host, topic, b"in time", b"too late")
                await shows(host, topic, a=b"eve", b=b"ada", c=b"eve", d=b"ben", e=b"eve")


@pytest.mark.long
async def test_a_removed_member_gets_no_file_answer_or_presence_and_can_be_invited_again():
    async with node() as ada, node() as keeper, node() as eve, node() as ben:
        topic = await create(ada)
        await bring(ada, topic, keeper, "keeper", mirror={"max_bytes": 10 << 20})
        await bring(ada, topic, eve)
        await say(eve, topic, b"first time")
        await reads(ada, topic, b"first time")
        await ada.wait("topic.member", endpoint_id=eve.endpoint_id, change="joined")
        older = await invite(ada, topic)
        await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
        assert (await ada.call("topic.members", topic_id=topic))["members"] == []
        await eve.wait("group.changed", standing="removed")
        assert (await eve.call("topic.join", invitation=older))["standing"] == "removed"
        file = await kept_files.share(ada, topic, kept_files.PICTURE)
        assert await kept_files.kept(ada, topic, file) == "kept"
        with pytest.raises(RpcError, match="unknown_blob"):
            await kept_files.fetch(eve, topic, file)
        details = await refused(
            ada,
            "member_absent",
            "topic.request",
            topic_id=topic,
            endpoint_id=eve.endpoint_id,
            name="a",
            payload_b64="",
        )
        assert details["reason"] == "not_in_topic"
        before = await texts(ada, topic)
        for host in (eve, ben):
            await bring(ada, topic, host)
        await say(eve, topic, b"second time")
        await reads(ben, topic, b"second time", *before)
        await ada.call("blob.remove", hash=file["hash"])
        await pause(ada, topic)
        assert await kept_files.fetch(ben, topic, file) == kept_files.PICTURE
