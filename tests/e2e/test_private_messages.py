"""A group's private messages, on real processes."""

import shutil

import pytest

from e2e.groups import bring, create, enter, invite, lists, meet, pause, reads, remove_unheard, say
from e2e.hosts import refused, until
from e2e.kept_files import add, becomes, cached, fetch, kept, naming, share
from e2e.private_messages import has_private, person, stores, told, whisper
from e2e.test_restart import killed
from kits.freed_files import SMALL, goes, keeps_only, picture, retract
from peers.sidecar import node
from sim.devices import b64

pytestmark = [pytest.mark.anyio, pytest.mark.virtual]


async def follow(host, topic, **options):
    return await host.call("topic.follow", topic_id=topic, **options)


async def passes(host, opened, wanted):
    """Expect just these entries of a cursor. Those that the history has fetched may come out of turn."""

    async def is_so():
        events = (one for one in host.events if one.get("cursor") == opened["cursor"])
        return sorted((one["kind"], one["message_id"]) for one in events) == sorted(wanted)

    await until(is_so, f"the entries {wanted}")


def as_(kind, *messages):
    return [(kind, one["message_id"]) for one in messages]


async def test_only_the_readers_who_ask_get_a_message_and_its_retraction():
    async with node() as ada, node() as ben, node() as cy:
        topic, hosts = await create(ada), (ada, ben, cy)
        to_ben, to_cy = [(await bring(ada, topic, one))["person"] for one in (ben, cy)]
        await lists(ben, topic, {ada: "owner", ben: "member", cy: "member"})
        for host in hosts:
            await host.call("events.subscribe", types=["topic.entry"])
        plain = {one: await follow(one, topic) for one in hosts}
        asking = {one: await follow(one, topic, with_person=True) for one in hosts}
        with_ben = await follow(cy, topic, with_person=to_ben)
        first = await say(ben, topic, b"first")
        sent = [await whisper(ben, topic, to_cy, text) for text in (b"one", b"two")]
        assert [(one["author_seq"], one["warnings"]) for one in sent] == [(1, []), (2, [])]
        for host in (ben, cy):
            fields = {"payload_b64": b64(b"two"), "to_person": to_cy, "person": to_ben, "own": host is ben}
            await host.wait("topic.entry", cursor=asking[host]["cursor"], stored=True, **fields)
        await stores(ada, topic, 3)
        await has_private(ada, topic)
        await has_private(cy, topic, b"one", b"two", with_person=to_ben)
        for host, count in ((ada, 0), (ben, 2), (cy, 2)):
            assert await host.call("topic.count", topic_id=topic, with_person=True) == {"count": count}
            await reads(host, topic, b"first")
        for by, message, left in ((ben, sent[0], 2), (ada, sent[1], 1)):  # the author, then an admin
            await retract(by, topic, message)
            for host in hosts:
                await stores(host, topic, left)
        last = await say(ben, topic, b"last")
        assert (last["author_session"], last["author_seq"]) == (first["author_session"], 2)
        story = as_("message", *sent) + as_("retraction", *sent)
        for host in hosts:
            note = await whisper(host, topic, await person(host, topic), b"to myself")
            await passes(host, asking[host], story * (host is not ada) + as_("message", note))
            await passes(host, plain[host], as_("message", first, last))
            again = await follow(host, topic, after=plain[host]["position"])
            await passes(host, again, as_("message", first, last))
            assert told(host) == ["topic.message"] * (0 if host is ben else 2)
        end = await whisper(ben, topic, to_cy, b"end")
        await passes(cy, with_ben, story + as_("message", end))


@pytest.mark.long
async def test_it_reaches_somebody_who_is_away_through_a_kill_and_a_keeper(tmp_path):
    folder, copy = tmp_path / "ada", tmp_path / "copy"
    async with node() as ben, node(data_dir=str(tmp_path / "keeper")) as keeper:
        async with node(data_dir=str(folder)) as ada:
            topic = await create(ada)
            to_ben = (await bring(ada, topic, ben))["person"]
            await bring(ada, topic, keeper, "keeper")
            await refused(
                keeper, "mode_mismatch", "group.send_private", topic_id=topic, person=to_ben, payload_b64=""
            )
            for host in (ben, keeper):
                await pause(host, topic)
        shutil.copytree(folder, copy)
        async with killed(folder) as ada:
            await retract(ada, topic, await whisper(ada, topic, to_ben, b"oops"))
            assert (await whisper(ada, topic, to_ben, b"a secret text"))["state"] == "queued"
        async with node(data_dir=str(folder)) as ada:
            await meet(keeper, topic, ada)
            await stores(keeper, topic, 1)
        await meet(ben, topic, keeper)
        await ben.call("events.subscribe", types=["topic.entry"])
        await follow(ben, topic, with_person=True, past=True)
        await ben.wait("topic.entry", payload_b64=b64(b"a secret text"))
        async with node(data_dir=str(copy)) as ada:
            await meet(ada, topic, ben)
            await has_private(ada, topic, b"a secret text", with_person=to_ben)
        assert told(ada) == told(ben) == []
    assert not any(b"a secret text" in one.read_bytes() for one in tmp_path.rglob("*") if one.is_file())


@pytest.mark.long
async def test_a_refused_call_uses_no_number_and_the_largest_message_arrives():
    async with node() as ada, node() as ben:
        topic, method = await create(ada), "group.send_private"
        to_ben = (await bring(ada, topic, ben))["person"]
        good = {"topic_id": topic, "person": to_ben, "payload_b64": ""}
        await ada.join("ab" * 32)
        for kind, change in (
            ("unknown_topic", {"topic_id": "cd" * 32}),
            ("mode_mismatch", {"topic_id": "ab" * 32}),
            ("invalid_params", {"person": ""}),
            ("invalid_params", {"person": None}),
            ("unknown_member", {"person": ben.endpoint_id}),
            ("message_too_large", {"payload_b64": b64(bytes(256 << 10))}),
        ):
            details = await refused(ada, kind, method, **good | change)
        *fitting, too_large = (bytes(details["limit"] + more) for more in (-1, 0, 1))
        await refused(ada, "message_too_large", method, **good | {"payload_b64": b64(too_large)})
        assert [(await whisper(ada, topic, to_ben, one))["author_seq"] for one in fitting] == [1, 2]
        await has_private(ben, topic, *fitting)
        await ada.call("group.remove", topic_id=topic, endpoint_id=to_ben)
        await refused(ada, "unknown_member", method, **good)
        await has_private(ada, topic, *fitting, with_person=to_ben)


@pytest.mark.long
async def test_the_receiver_is_told_that_a_removed_persons_message_is_late():
    async with node() as ada, node() as dan, node() as eve:
        topic = await create(ada)
        for host in (dan, eve):
            await bring(ada, topic, host)
        await meet(eve, topic, dan)
        await eve.wait("topic.neighbor_up", endpoint_id=dan.endpoint_id)
        await remove_unheard(ada, topic, eve)
        await whisper(eve, topic, await person(ada, topic), b"late")
        await stores(dan, topic, 1)
        await meet(ada, topic, dan)
        await ada.wait("group.late", endpoint_id=eve.endpoint_id, messages=1)
        await has_private(ada, topic, b"late")
        assert told(ada) == told(dan) == []


@pytest.mark.long
async def test_its_file_is_named_on_both_sides_until_it_is_retracted():
    async with node(config=SMALL) as ada, node(config=SMALL) as ben:
        topic = await create(ada)
        await ada.join(topic, free_files=True)
        to_ben = (await bring(ada, topic, ben, free_files=True))["person"]
        file = await share(ada, topic, picture())
        sent = await whisper(ada, topic, to_ben, naming(file), shared_files=True)
        assert ["not private" in one for one in sent["warnings"]] == [True]
        await stores(ben, topic, 2)
        await fetch(ben, topic, file)
        await retract(ada, topic, file)
        for host in (ada, ben):
            await stores(host, topic, 1)
            await keeps_only(host, file)
        await retract(ada, topic, sent)
        for host in (ada, ben):
            await goes(host, file)


async def test_only_the_sender_names_its_file_to_a_keeper(tmp_path):
    async with (
        node() as ada,
        node(data_dir=str(tmp_path / "ben")) as ben,
        node(data_dir=str(tmp_path / "keeper")) as keeper,
    ):
        topic, content = await create(ada), picture()
        to_ben = (await bring(ada, topic, ben, mirror={}))["person"]
        await whisper(ada, topic, to_ben, naming(file := await add(ada, topic, content)), shared_files=True)
        await stores(ben, topic, 1)
        invitation = await invite(ada, topic, role="keeper")
        await cached(ben, public := await share(ada, topic, picture()))
        await pause(ada, topic)
        await enter(keeper, invitation, ben.address, mirror={})
        await becomes(ben, topic, public, "kept")
        assert await kept(ben, topic, file, 0) == "unknown"
        await meet(ada, topic, keeper)
        await becomes(ada, topic, file, "kept")
        await ada.call("blob.clear", topic_id=topic)
        assert await fetch(ben, topic, file, wait=True) == content
