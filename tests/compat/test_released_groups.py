"""Members with the last release and with ours share a group. Each version takes each part in turn."""

import json
from base64 import b64decode

import pytest

from compat.kit import both_ways, pair, tells
from e2e.groups import bring, create, lists, put, reads, say, shows
from e2e.hosts import refused, until
from e2e.kept_files import fetch, share, share_private
from e2e.private_messages import has_private, person, stores, whisper
from kits import stream_kit
from peers import released
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.long, both_ways]


async def posts(host, topic):
    page = await host.call("topic.history", topic_id=topic, folded=True)
    return [
        (json.loads(b64decode(row["payload_b64"])), [one["emoji"] for one in row.get("reactions", ())])
        for row in page["messages"]
    ]


@pytest.mark.last_release
async def test_they_share_messages_state_and_files_also_privately(first):
    async with pair(first) as (ada, ben), node() as third, released.node() as fourth:
        topic = await create(ada)
        for host in (ben, third, fourth):
            await bring(ada, topic, host)
        for host, name in ((ada, "ada"), (ben, "ben")):
            await say(host, topic, name.encode())
            await put(host, topic, **{name: b"set"})
        for host in (ada, ben, third, fourth):
            await reads(host, topic, b"ada", b"ben")
            await shows(host, topic, ada=b"set", ben=b"set")

        for sender, receiver, text in ((ada, ben, b"psst"), (ben, ada, b"yes?")):
            assert (await whisper(sender, topic, await person(receiver, topic), text))["warnings"] == []
        for host, other in ((ada, ben), (ben, ada)):
            await has_private(host, topic, b"psst", b"yes?", with_person=await person(other, topic))
        for host in (third, fourth):
            await stores(host, topic, 4)
            await has_private(host, topic)

        assert await fetch(ben, topic, await share(ada, topic, b"a photo")) == b"a photo"
        letter = await share_private(ada, topic, await person(ben, topic), b"for Ben")
        assert await fetch(ben, topic, letter) == b"for Ben"


async def test_edits_reactions_and_retractions_arrive(first):
    async def both_show(*wanted):
        async def is_so():
            return await posts(ada, topic) == await posts(ben, topic) == list(wanted)

        await until(is_so, f"the posts {wanted}")

    async with pair(first) as (ada, ben):
        await bring(ada, topic := await create(ada), ben)
        post = {"topic_id": topic, "message_id": (await say(ada, topic, b'{"text":"first"}'))["message_id"]}
        await ben.wait("topic.message", **post)
        for text in ("a typo", "edited"):
            await ada.call("topic.edit", fields={"text": text}, **post)
        await ben.call("topic.react", emoji="+", **post)
        await both_show(({"text": "edited"}, ["+"]))
        await ada.call("topic.retract", **post)
        await both_show()


async def test_one_answers_the_requests_and_streams_of_the_other(first):
    async with pair(first) as (ada, ben), stream_kit.local() as web:
        await bring(ada, topic := await create(ada), ben)
        await ben.call("topic.handle", topic_id=topic, names=["quote"])
        question = {"topic_id": topic, "endpoint_id": ben.endpoint_id, "payload_b64": "aGk="}
        call = await ada.send("topic.request", name="quote", **question)
        asked = await ben.wait("topic.request", name="quote", endpoint_id=ada.endpoint_id, payload_b64="aGk=")
        await ben.call("topic.respond", request_id=asked["request_id"], payload_b64="aG8=")
        assert await ada.answer(call) == {"payload_b64": "aG8="}
        await refused(ada, "no_handler", "topic.request", name="other", **question)

        await ben.call("stream.listen", topic_id=topic, alpn="web", **web.place)
        door = await ada.call("stream.forward", topic_id=topic, alpn="web", peer=ben.endpoint_id)
        await stream_kit.both_ways(*await web.pair(door), bytes(range(251)) * 8_000)


@pytest.mark.last_release
async def test_a_removed_member_reads_nothing_further(first):
    async with pair(first) as (ada, ben), node() as eve, released.node() as mallory:
        topic = await create(ada)
        for host in (ben, eve, mallory):
            await bring(ada, topic, host)
        await say(ada, topic, b"before")
        for host in (eve, mallory):
            await reads(host, topic, b"before")
            await ada.call("group.remove", topic_id=topic, endpoint_id=host.endpoint_id)
            await tells(host, topic, standing="removed")
        await lists(ben, topic, {ada: "owner", ben: "member"})
        for host, text in ((ada, b"Ada"), (ben, b"Ben")):
            await say(host, topic, text)
        for host in (ada, ben):
            await reads(host, topic, b"before", b"Ada", b"Ben")
        for host in (eve, mallory):
            await reads(host, topic, b"before")


@pytest.mark.last_release
async def test_an_applicant_is_approved_and_obeys_the_rulings(first):
    async def is_read_only():
        people = (await ben.call("group.members", topic_id=topic))["people"]
        return [one["devices"] for one in people if one["read_only"]] == [[ben.endpoint_id]]

    async with pair(first) as (ada, ben), node() as spammer:
        await bring(ada, topic := await create(ada), spammer)
        await say(spammer, topic, b"spam")
        await reads(ada, topic, b"spam")
        link = await ada.call("topic.invite", topic_id=topic, approval=True)
        await ben.call("topic.join", invitation=link["invitation"], greeting="I am Ben")
        await tells(ben, topic, request="held")
        (request,) = (await ada.call("group.members", topic_id=topic))["join_requests"]
        assert (request["endpoint_id"], request["greeting"]) == (ben.endpoint_id, "I am Ben")
        await ada.call("group.approve", topic_id=topic, endpoint_id=ben.endpoint_id)
        await tells(ben, topic, standing="active")
        await reads(ben, topic, b"spam")

        await ada.call("group.remove", topic_id=topic, endpoint_id=spammer.endpoint_id, hide_messages=True)
        await reads(ben, topic)
        await ada.call("group.set_read_only", topic_id=topic, endpoint_id=ben.endpoint_id, read_only=True)
        await until(is_read_only, "the ruling")
        await refused(ben, "not_permitted", "topic.publish", topic_id=topic, payload_b64="aGk=")
        await ada.call("group.set_admins_only", topic_id=topic, admins_only=True)
        await tells(ben, topic, admins_only=True)
