"""What `serve keeper` keeps and refuses, and what `rooms --delete` deletes."""

import os

import pytest

from e2e.groups import bring, create, enter, invite, meet, pause, put, reads, say, shows, synced, texts
from e2e.hosts import holds, join, until
from e2e.kept_files import PICTURE, PRIVATE, PUBLIC, fetch, kept, share
from kukuri_sidecar.assembly.servers.keeper import check_overrides, named
from kukuri_sidecar.assembly.servers.kept_rooms import delete, measure
from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.node.topics.invitation import decode_invitation
from kukuri_sidecar.proto.history.limits import MAX_BYTES, MAX_FOREVER_BYTES
from kukuri_sidecar.wire.ids import TopicId
from sim.town.host import node
from sim.town.keeper import keeper, serve
from sim.town.town import in_town

SECRET, PHOTO = b"the salaries of the staff", PICTURE[:2_000]


async def hand_over(host, topic, *payloads):
    for payload in payloads:
        sent = await host.publish(topic, payload, confirm=True, if_isolated="queue")
        await host.wait("topic.published", message_id=sent["message_id"], state="acked")


async def says(served, text):
    async def has_said():
        return text in served.said

    await until(has_said, text)


@in_town
async def test_a_group_is_kept_with_its_files_by_a_line_that_is_used_and_expired(town):
    profile = town.new_folder()
    async with node(town) as ada, node(town, data_dir=town.new_folder()) as ben:
        await bring(ada, topic := await create(ada), ben)
        await pause(ben, topic)
        line = await invite(ada, topic, role="keeper")
        await pause(ada, topic)
        async with keeper(town, profile, line, files_bytes=1 << 20) as served:
            assert (served.topic_ids, "line 1: not served yet: waiting" in served.said) == ([], True)
            await meet(ada, topic, served)
            await says(served, "line 1: served")
            photo = await share(ada, topic, PHOTO)
            assert await kept(ada, topic, photo) == "kept"
            await ada.call("group.set_role", topic_id=topic, endpoint_id=ben.endpoint_id, role="admin")
            await hand_over(ada, topic, SECRET)
            await served.give()
            assert served.said.count("line 1") == 2
            await ada.wait("topic.neighbor_down", endpoint_id=served.endpoint_id)
        assert (await ada.call("group.members", topic_id=topic))["keepers"] == [served.endpoint_id]
        await pause(ada, topic)
        town.skip_days(8)
        async with keeper(town, profile, line, files_bytes=1 << 20) as served:
            assert (served.topic_ids, served.said) == ([topic], "")
            await meet(ben, topic, served)
            assert SECRET in await ben.wait_messages(topic, 2)
            assert await fetch(ben, topic, photo) == PHOTO
            await meet(ada, topic, served)
            await synced(ada, topic)
            await ada.call("group.remove", topic_id=topic, endpoint_id=served.endpoint_id)
            await says(served, "line 1: not served: this keeper was removed")
        async with keeper(town, profile, line) as served:
            assert (served.topic_ids, served.said.count("was removed")) == ([], 1)
            await served.give(await invite(ada, topic, role="keeper"))
            await says(served, "line 1: served")
    assert holds(profile, SECRET, PHOTO[:23], decode_invitation(line).seed) == []


@in_town
async def test_a_keeper_takes_no_line_with_which_it_could_read_and_says_why(town, caplog):
    async with node(town) as ada, node(town) as other:
        topic = await create(ada)
        expired = await invite(ada, await create(ada), role="keeper", expires_in_ms=1)
        await enter(other, used := await invite(ada, topic, role="keeper"))
        reasons = {
            await invite(ada, topic): "this is a member's invitation",
            await invite(ada, topic, role="device"): "this is a link",
            (await ada.call("group.export", topic_id=topic))["recovery"]: "this is a person's",
            await invite(ada, await join(ada, **PRIVATE)): "this is a member's invitation",
            await invite(ada, await join(ada, topic="lobby", mode="auto")): "a topic in mode auto",
            used[:-9]: "cut short",
        }
        async with keeper(town, town.new_folder(), *reasons, used, expired) as served:
            await says(served, "line 7: not served: another keeper has used")
            assert served.topic_ids == []
    assert "line 8: by this device's" in caplog.text
    for number, (line, reason) in enumerate(reasons.items(), 1):
        assert f"line {number}: {reason}" in served.said
        assert line[20:40] not in served.said
        with pytest.raises(InvalidConfig, match=f"--topic: {reason}"):
            named(line)


@in_town
async def test_the_keeper_follows_its_file_and_a_removed_topic_loses_nothing(town):
    options = {"topics": [PUBLIC["topic"]], "config": {"limits": {"topics": 2}}}
    async with keeper(town, town.new_folder(), **options) as served:
        async with node(town) as ada:
            public = await join(ada, **PUBLIC, bootstrap=[served.address])
            await hand_over(ada, public, b"for everybody")
            first, second = await join(ada, **PRIVATE), await join(ada, **town.new_room())
            for_first, for_second = [await invite(ada, one, role="keeper") for one in (first, second)]
            await served.give(for_first, for_second)
            assert "line 2: the limit of 2 topics is reached" in served.said
            await hand_over(ada, first, SECRET)
            served.file.unlink()
            await says(served, "the file is gone; the topics stay as they are")
            await hand_over(ada, first, b"still served")
            await served.give(for_second)
            assert "topics: 2 served, 1 added, 1 removed" in served.said
            await ada.wait("topic.neighbor_down", topic_id=first)
            await ada.wait("topic.neighbor_up", topic_id=second)
        await served.give(for_first)
        async with node(town) as ben:
            await reads(ben, await join(ben, **PRIVATE, bootstrap=[served.address]), SECRET, b"still served")
            await reads(ben, await join(ben, **PUBLIC, bootstrap=[served.address]), b"for everybody")


@pytest.mark.parametrize(
    ("wished", "options", "count", "limits"),
    [
        ({"max_messages": 2}, {}, 2, {"max_messages": 2}),
        ({"max_messages": 1}, {"max_messages": 3}, 3, {"max_messages": 3}),
        ({"max_messages": 1}, {"forever": True, "max_bytes": MAX_BYTES + 1}, 4, {"max_bytes": MAX_BYTES + 1}),
        ({"forever": True}, {}, 4, {"forever": True, "max_bytes": 1 << 30}),
        ({"forever": True}, {"max_messages": 3}, 3, {"max_messages": 3}),
        ({"forever": True}, {"hours": 500}, 4, {"hours": 500}),
    ],
)
@in_town
async def test_options_override_the_invitation_and_a_restart_without_them_lowers_no_limit(
    town, wished, options, count, limits
):
    profile, room, said = town.new_folder(), town.new_room(), [b"1", b"2", b"3", b"4"]
    async with node(town) as ada:
        topic = await join(ada, **room, history=wished)
        async with keeper(town, profile, await invite(ada, topic, role="keeper"), **options):
            await hand_over(ada, topic, *said)
        await join(ada, **room, history={"max_messages": 1, "hours": 1}, discard=True)
        lower = await invite(ada, topic, role="keeper")
    async with keeper(town, profile, lower) as served, node(town) as ben:
        await join(ben, **room, history={}, bootstrap=[served.address])
        await synced(ben, topic)
        assert await texts(ben, topic) == said[-count:]
        (listed,) = (await served.laptop.call("topic.list"))["topics"]
        assert listed["history"].items() >= limits.items()


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"forever": True, "hours": 1}, "--hours: .* --max-bytes alone"),
        ({"forever": True, "max_messages": 1}, "--max-messages: .* --max-bytes alone"),
        ({"forever": True, "max_bytes": 0}, "--max-bytes: expected a number >="),
        ({"forever": True, "max_bytes": MAX_FOREVER_BYTES + 1}, f"<= {MAX_FOREVER_BYTES}"),
        ({"max_bytes": MAX_BYTES + 1}, f"<= {MAX_BYTES}; for more, add --forever"),
    ],
)
def test_limits_that_cannot_hold_are_refused(options, reason):
    with pytest.raises(InvalidConfig, match=reason):
        check_overrides(options)


@pytest.mark.parametrize(
    "options", [{"remember": True, "state": None}, {}], ids=["its key", "only its state"]
)
@in_town
async def test_a_members_profile_is_not_taken_for_a_keepers(town, options):
    profile = town.new_folder()
    async with node(town, data_dir=profile) as ada:
        topic = await join(ada, **PRIVATE | options)
        await (say(ada, topic, SECRET) if options else put(ada, topic, key=SECRET))
    before = sorted(profile.iterdir())
    with pytest.raises(InvalidConfig, match="a member's profile"):
        delete(profile, TopicId.from_hex(topic))
    assert sorted(profile.iterdir()) == before
    if options:
        with pytest.raises(InvalidConfig, match="holds a member's key"):
            await serve(ada.laptop, topics=["lobby"])


@in_town
async def test_a_deleted_room_frees_the_quota_and_the_others_lose_nothing(town):
    profile = town.new_folder()
    async with node(town) as ada:
        topics = [await create(ada), await join(ada, **PUBLIC), stays := await join(ada, **PRIVATE)]
        lines, ids = (
            [await invite(ada, one, role="keeper") for one in topics],
            [*map(TopicId.from_hex, topics)],
        )
        async with keeper(town, profile, *lines, files_bytes=65_000):
            for topic in topics:
                await put(ada, topic, key=b"value")
                photo = await share(ada, topic, content := os.urandom(20_000))
                assert await kept(ada, topic, photo) == "kept"
    rooms, _ = measure(profile)
    assert {one: sizes.files_bytes // 1000 for one, sizes in rooms.items()} == dict.fromkeys(ids, 20)
    assert all(one.history_bytes and one.state_bytes for one in rooms.values())
    for one in ids[:2]:
        delete(profile, one)
        assert not list(profile.rglob(f"*{one.hex()[:32]}*"))
    assert not list(profile.glob("blobs/*.data"))
    assert measure(profile) == ({ids[2]: rooms[ids[2]]}, True)
    async with keeper(town, profile, lines[2], files_bytes=65_000) as served, node(town) as ben:
        await join(ben, **PRIVATE, bootstrap=[served.address])
        await shows(ben, stays, key=b"value")
        assert await kept(ben, stays, await share(ben, stays, os.urandom(40_000))) == "kept"
        assert await fetch(ben, stays, photo) == content
