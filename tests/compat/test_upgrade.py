"""A profile, a backup and a keeper's folder that the last release has just written open whole."""

import json
import sqlite3
from base64 import b64decode
from contextlib import closing
from functools import partial

import pytest

from compat.kit import tells
from disk.kit import kill
from e2e.groups import bring, create, enter, invite, put, reads, roles, say, shows, synced
from e2e.hosts import refused, topic_info, until
from e2e.kept_files import add, fetch, kept, listed, naming, share, share_private, trashes
from e2e.private_messages import has_private, person, whisper
from kits.folder_kit import read_folder, write_folder
from kits.sealing_kit import KEY
from kukuri_sidecar.assembly.servers.enrolled_table import EnrolledTable
from peers import released
from peers.serve import serving
from peers.sidecar import LOOPBACK, command, named, node, sidecar

pytestmark = [pytest.mark.anyio, pytest.mark.long, pytest.mark.last_release]
POST, NOTE, LATER = (b'{"kind":"%b"}' % kind for kind in (b"post", b"note", b"later"))
ALBUM = {"rose.txt": b"a rose", "beds/tulip.txt": b"a tulip"}
SOURCES = ("profile", "backup", "sealed profile", "backup, sealed")


async def meet(host, topic, other):
    await host.join(topic, other.address)
    await host.wait("topic.neighbor_up", topic_id=topic, endpoint_id=other.endpoint_id)
    await synced(host, topic)


async def follow(host, topic, **params):
    await host.call("events.subscribe", types=["topic.entry"])
    return (await host.call("topic.follow", topic_id=topic, **params))["cursor"]


async def found(host, topic, **filters):
    page = await host.call("topic.history", topic_id=topic, **filters)
    return [b64decode(one["payload_b64"]) for one in page["messages"]]


async def is_in_its_group(host):
    return [one["status"] for one in (await host.call("account.get"))["rooms"]] == ["in"]


async def has_rows(profile, table):
    (path,) = profile.glob("history-*.sqlite2")
    with closing(sqlite3.connect(f"{path.as_uri()}?mode=ro", uri=True)) as sql:
        return sql.execute(f"SELECT count(*) FROM {table}").fetchone()[0] > 0  # noqa: S608


@pytest.mark.parametrize("source", SOURCES)
async def test_all_that_it_has_stored_opens(tmp_path, source):
    profile, backup = tmp_path / "profile", {"path": named(tmp_path / "backup")}
    backup |= {"password": "correct horse"} if "sealed" in source else {}
    key = {"storage_key_hex": KEY.hex()} if "sealed" in source else {}
    async with released.node() as ben:
        async with released.node(data_dir=named(profile), **key) as old:
            topic = await create(old)
            await old.join(topic, index=["kind"], free_files=True)
            to_ben, to_us = (await bring(old, topic, ben))["person"], await person(old, topic)
            await say(old, topic, POST)
            await follow(old, topic, past=True)
            position = (await old.wait("topic.entry"))["position"]
            await say(ben, topic, NOTE)
            await whisper(old, topic, to_ben, b"to Ben")
            await whisper(ben, topic, to_us, b"from Ben")
            await has_private(old, topic, b"to Ben", b"from Ben")
            await put(old, topic, rose=b"red", weed=b"green")
            await put(old, topic, weed=None)
            photo, regretted = await share(old, topic, b"a photo"), await add(old, topic, b"regretted")
            album = write_folder(tmp_path / "album", ALBUM)
            folder = await old.call("blob.add", topic_id=topic, path=named(album), copy=True)
            quote = (await say(ben, topic, naming(regretted)))["message_id"]
            await old.wait("topic.message", message_id=quote)
            await ben.call("topic.retract", topic_id=topic, message_id=quote)
            await trashes(old, len(b"regretted"))
            await until(partial(has_rows, profile, "terms"), "saved index")
            recovery = (await old.call("account.create"))["recovery"]
            store = (await old.call("account.get"))["store"]
            await put(old, store, theme=b"dark")
            link = await invite(old, topic)
            history = await found(old, topic)
            members = await roles(old, topic)
            await old.call("profile.backup", files=True, unencrypted="password" not in backup, **backup)

        async with sidecar() as ours:
            if "backup" in source:
                profile = tmp_path / "restored"
                restored = await ours.call("profile.restore", data_dir=named(profile), **backup, **key)
                assert restored["warnings"] == []
            assert (profile / "storage-key.check").exists() == bool(key)
            # Ben must supply nothing.
            await ours.initialize(data_dir=named(profile), config={"offline": True}, **key)
            assert (ours.endpoint_id, await person(ours, topic)) == (old.endpoint_id, to_us)
            assert await roles(ours, topic) == members
            assert await found(ours, topic) == history
            assert (await topic_info(ours, topic))["index"] == ["kind"]
            assert await found(ours, topic, where={"kind": "note"}) == [NOTE]
            await has_private(ours, topic, b"to Ben", b"from Ben", with_person=to_ben)
            await shows(ours, topic, rose=b"red")
            assert await fetch(ours, topic, photo) == b"a photo"
            await ours.call(
                "blob.get", topic_id=topic, ticket=folder["ticket"], path=named(tmp_path / "copy")
            )
            assert read_folder(tmp_path / "copy") == ALBUM
            await trashes(ours, len(b"regretted"))
            assert regretted["hash"] not in await listed(ours)
            await put(ours, topic, again=naming(regretted))
            await trashes(ours, 0)
            assert await fetch(ours, topic, regretted) == b"regretted"

            await follow(ours, topic, after=position, where={"kind": ["post", "note", "later"]})
            await say(ours, topic, LATER)
            entries = [await ours.wait("topic.entry", kind="message") for _ in range(2)]
            assert [b64decode(one["payload_b64"]) for one in entries] == [NOTE, LATER]

            await ours.call("config.set", patch={"offline": False})
            await meet(ours, topic, ben)
            await whisper(ours, topic, to_ben, b"upgraded")
            await has_private(ben, topic, b"to Ben", b"from Ben", b"upgraded")
            async with node() as cy:
                await enter(cy, link, ours.address)
                await reads(cy, topic, LATER, *history)
            await ours.call("account.unlock", recovery=recovery)
            async with node() as laptop:
                await laptop.call("account.join", secret=(await ours.call("account.link"))["link"])
                await until(partial(is_in_its_group, laptop), "the account's group")
                await shows(laptop, store, theme=b"dark")
                await has_private(laptop, topic, b"to Ben", b"from Ben", b"upgraded")


async def moderation(host, topic):
    """Return what an admin sees of a group's people, rulings, requests and invitations."""
    told = await host.call("group.members", topic_id=topic)
    links = (await host.call("group.invitations", topic_id=topic))["invitations"]
    return {
        "people": {one["devices"][0]: (one["role"], one["read_only"]) for one in told["people"]},
        "admins_only": told["admins_only"],
        "hidden": told["hidden"],
        "requests": [
            (one["endpoint_id"], one["greeting"], one["invitation_id"]) for one in told["join_requests"]
        ],
        "links": {one["invitation_id"]: one["state"] for one in links if one["approval"]},
    }


@pytest.mark.parametrize("source", ["profile", "sealed profile"])
async def test_its_moderated_group_opens_with_the_open_requests(tmp_path, source):
    def start(name):
        return released.node(data_dir=named(tmp_path / name))

    ada = {"data_dir": named(tmp_path / "ada")} | (
        {"storage_key_hex": KEY.hex()} if "sealed" in source else {}
    )
    ids = {}
    async with released.node(**ada) as old:
        topic = await create(old)
        await say(old, topic, POST)
        async with start("ben") as ben, start("spammer") as spammer:
            for host, text in ((ben, NOTE), (spammer, b"spam")):
                await bring(old, topic, host)
                await say(host, topic, text)
            await reads(old, topic, POST, NOTE, b"spam")
        await old.call("group.set_read_only", topic_id=topic, endpoint_id=ben.endpoint_id, read_only=True)
        await old.call("group.remove", topic_id=topic, endpoint_id=spammer.endpoint_id, hide_messages=True)
        await old.call("group.set_admins_only", topic_id=topic, admins_only=True)
        link = await old.call("topic.invite", topic_id=topic, approval=True)
        for name in ("cy", "dee", "eve"):
            async with start(name) as applicant:
                await applicant.call("topic.join", invitation=link["invitation"], greeting=f"I am {name}")
                await tells(applicant, topic, request="held")
            ids[name] = applicant.endpoint_id
        await old.call("group.decline", topic_id=topic, endpoint_id=ids["eve"])
        before = await moderation(old, topic)

    # Everybody else is away, so all comes from the profile.
    async with node(**ada) as ours:
        assert (await moderation(ours, topic)) == before
        assert before["people"] == {old.endpoint_id: ("owner", False), ben.endpoint_id: ("member", True)}
        assert (before["admins_only"], len(before["hidden"])) == (True, 1)
        assert before["requests"] == [
            (ids[one], f"I am {one}", link["invitation_id"]) for one in ("cy", "dee")
        ]
        assert await found(ours, topic) == [NOTE, POST]
        await ours.call("group.approve", topic_id=topic, endpoint_id=ids["cy"])

        # The applicants upgrade too, and still wait without opening the link again.
        for name, standing in (("cy", "active"), ("eve", "declined"), ("dee", "waiting")):
            async with node(data_dir=named(tmp_path / name)) as applicant:
                await applicant.call("topic.join", topic_id=topic, bootstrap=[ours.address])
                await tells(applicant, topic, standing=standing)
                if name == "dee":
                    assert (await moderation(ours, topic))["requests"] == before["requests"][1:]
                    await ours.call("group.approve", topic_id=topic, endpoint_id=ids[name])
                if name != "eve":
                    await tells(applicant, topic, standing="active", admins_only=True)
                    await reads(applicant, topic, POST, NOTE)
                    await refused(
                        applicant, "not_permitted", "topic.publish", topic_id=topic, payload_b64="aGk="
                    )
        await ours.call("group.unhide", topic_id=topic, endpoint_id=spammer.endpoint_id)
        await reads(ours, topic, POST, NOTE, b"spam")


async def test_its_keeper_serves_all_of_an_enrolled_group_after_the_upgrade(tmp_path):
    folder, ben_dir, config = tmp_path / "keeper", named(tmp_path / "ben"), tmp_path / "config.json"
    config.write_text(json.dumps(LOOPBACK))
    options = ["--data-dir", named(folder), "--config", named(config), "--enrol", "--files", "10M"]
    async with (
        serving("keeper", *options, command=released.command()) as old,
        released.node(config={"keepers": [old.line["ticket"]]}) as ada,
    ):
        topic = await create(ada)
        await ada.wait("topic.neighbor_up", topic_id=topic, endpoint_id=old.line["endpoint_id"])
        async with released.node(data_dir=ben_dir) as ben:
            await bring(ada, topic, ben)
        await put(ada, topic, rose=b"red")
        await say(ada, topic, POST)
        photo = await share(ada, topic, b"a photo")
        assert await kept(ada, topic, photo) == "kept"
        await synced(ada, topic)
        history = await found(ada, topic)
    (before,) = EnrolledTable(folder).read("kept")

    # Ada has gone for good, and Ben has missed all that she has written.
    async with node(data_dir=ben_dir) as ben, serving("keeper", *options, command=command()) as ours:
        assert ours.line["endpoint_id"] == old.line["endpoint_id"]
        await ben.call("topic.join", topic_id=topic, bootstrap=[ours.line["ticket"]])
        await reads(ben, topic, POST, history[0])
        assert await found(ben, topic) == history
        await shows(ben, topic, rose=b"red")
        assert await fetch(ben, topic, photo) == b"a photo"
        assert await kept(ben, topic, await share(ben, topic, b"another")) == "kept"
    (after,) = EnrolledTable(folder).read("kept")
    assert (after.group_id.hex(), after.quota_bytes) == (topic, before.quota_bytes)


@pytest.mark.parametrize("is_killed", [False, True])
async def test_its_edits_read_marks_and_private_files_open(tmp_path, is_killed):
    async def folded(host, **filters):
        page = await host.call("topic.history", topic_id=topic, folded=True, **filters)
        return [
            (json.loads(b64decode(row["payload_b64"])), [one["emoji"] for one in row.get("reactions", ())])
            for row in page["messages"]
        ]

    async with released.node(data_dir=named(tmp_path)) as old, released.node() as ben:
        topic = await create(old)
        to_ben = (await bring(old, topic, ben))["person"]
        post = {"topic_id": topic, "message_id": (await say(old, topic, POST))["message_id"]}
        await old.call("topic.edit", fields={"text": "edited"}, **post)
        await old.call("topic.react", emoji="+", **post)
        await old.wait("topic.message", message_id=(await say(ben, topic, LATER))["message_id"])
        await old.call("topic.mark_read", topic_id=topic)
        await old.wait("topic.message", message_id=(await say(ben, topic, NOTE))["message_id"])
        await ben.call("topic.sync", topic_id=topic, sent=True)  # A kill loses what has only just arrived.
        file = await share_private(old, topic, to_ben, b"for Ben")
        if is_killed:
            await kill(old)

    async with node(data_dir=named(tmp_path)) as ours:
        assert await folded(ours, where={"kind": "post"}) == [({"kind": "post", "text": "edited"}, ["+"])]
        assert await folded(ours, unread=True) == [({"kind": "note"}, [])]
        assert await fetch(ours, topic, file) == b"for Ben"
