"""Version 0.5.0: its edits, marks and private files open, and its members share a group with ours."""

import json
from base64 import b64decode
from functools import partial

import pytest

from e2e.groups import bring, create, put, roles, say, shows
from e2e.hosts import peer_info, until
from e2e.kept_files import fetch, share_private
from kits.stream_kit import both_ways, local
from peers import released
from peers.sidecar import named, node, sidecar

pytestmark = [pytest.mark.anyio, pytest.mark.long]
old_node = partial(released.node, commit=released.SEVENTH)
POST, NOTE = b'{"kind":"post"}', b'{"kind":"note"}'


async def post(author, topic, reader, payload=POST):
    message = {"topic_id": topic, "message_id": (await say(author, topic, payload))["message_id"]}
    await reader.wait("topic.message", **message)
    return message


async def rows(host, topic, **filters):
    page = await host.call("topic.history", topic_id=topic, folded=True, **filters)
    return [
        (json.loads(b64decode(row["payload_b64"])), [one["emoji"] for one in row.get("reactions", ())])
        for row in reversed(page["messages"])
    ]


async def shows_posts(host, topic, *texts):
    async def is_so():
        wanted = [({"kind": "post", "text": text}, ["+"]) for text in texts]
        return await rows(host, topic, where={"kind": "post"}) == wanted

    await until(is_so, f"edited posts {texts}")


@pytest.mark.parametrize("source", ["profile", "backup"])
async def test_its_edits_marks_and_private_files_open(tmp_path, source):
    profile, backup = named(tmp_path / "profile"), named(tmp_path / "backup")
    async with old_node(data_dir=profile) as old, old_node() as ben:
        topic = await create(old)
        to_ben = (await bring(old, topic, ben))["person"]
        message = await post(old, topic, ben)
        await old.call("topic.edit", fields={"text": "before"}, **message)
        await ben.call("topic.react", emoji="+", **message)
        await shows_posts(old, topic, "before")
        await post(ben, topic, old, b'{"kind":"read"}')
        await old.call("topic.mark_read", topic_id=topic)
        await post(ben, topic, old, NOTE)
        file = await share_private(old, topic, to_ben, b"for Ben")
        members = await roles(old, topic)
        await old.call("profile.backup", path=backup, files=True)

    async with sidecar() as ours:
        if source == "backup":
            profile = named(tmp_path / "restored")
            assert (await ours.call("profile.restore", path=backup, data_dir=profile))["warnings"] == []
        await ours.initialize(data_dir=profile)
        assert await roles(ours, topic) == members
        await shows_posts(ours, topic, "before")
        assert await rows(ours, topic, unread=True) == [({"kind": "note"}, [])]
        assert await fetch(ours, topic, file) == b"for Ben"
        await ours.call("topic.edit", fields={"text": "after"}, **message)
        await shows_posts(ours, topic, "after")


@pytest.mark.parametrize("owner", ["ours", "0.5.0"])
async def test_its_members_and_ours_talk_edit_and_carry_streams_in_one_group(owner):
    async with node() as ours, old_node() as old, local() as web:
        first, second = (ours, old) if owner == "ours" else (old, ours)
        topic = await create(first)
        await bring(first, topic, second)
        for host, other, text in ((ours, old, "ours"), (old, ours, "theirs")):
            message = await post(host, topic, other)
            for version in ("a typo", text):
                await host.call("topic.edit", fields={"text": version}, **message)
            await other.call("topic.react", emoji="+", **message)
            await put(host, topic, **{text: b"1"})
            await host.call("stream.listen", topic_id=topic, alpn=text, **web.place)
            door = await other.call("stream.forward", topic_id=topic, alpn=text, peer=host.endpoint_id)
            await both_ways(*await web.pair(door), bytes(range(251)) * 8_000)
        for host, other in ((ours, old), (old, ours)):
            await shows_posts(host, topic, "ours", "theirs")
            await shows(host, topic, ours=b"1", theirs=b"1")
            assert (await peer_info(host, other.endpoint_id))["faults"] == {}
