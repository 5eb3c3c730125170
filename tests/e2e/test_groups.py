"""Groups on real processes: invitations, every feature of a room, and kills."""

import shutil
from contextlib import AsyncExitStack
from functools import partial

import anyio
import pytest

from e2e import kept_files
from e2e.groups import (
    bring,
    create,
    enter,
    invite,
    lists,
    put,
    reads,
    roles,
    say,
    shows,
    texts,
)
from e2e.hosts import holds, refused, topic_info, until
from e2e.test_restart import killed
from peers.sidecar import ROOT, node
from sim.devices import b64

pytestmark = [pytest.mark.anyio, pytest.mark.virtual]


async def test_a_newcomer_gets_all_of_a_room_and_everything_names_the_person():
    async with node() as ada, node() as ben:
        topic = await create(ada)
        owner = (await ada.call("group.members", topic_id=topic))["person"]
        await say(ada, topic, b"before")
        await put(ada, topic, milk=b"1")
        members = await bring(ada, topic, ben)
        assert (members["role"], members["has_person_key"], members["awaits_keys"]) == ("member", True, False)
        person = members["person"]
        assert (await ada.wait("group.changed"))["changes"] == [
            {"change": "joined", "person": person, "endpoint_id": None, "role": "member"},
            {"change": "device_added", "person": person, "endpoint_id": ben.endpoint_id, "role": None},
        ]
        info = await topic_info(ben, topic)
        assert (info["name"], info["access"], info["standing"]) == ("family", "private", "active")
        assert (await ben.call("topic.history", topic_id=topic))["messages"][0]["person"] == owner
        assert (await ben.call("state.get", topic_id=topic, key="milk"))["person"] == owner
        live = await ben.publish(topic, b"live")
        await ada.wait("topic.message", payload_b64=b64(b"live"), person=person, late=False)
        await ben.call("topic.retract", topic_id=topic, message_id=live["message_id"])
        await ada.wait("topic.retracted", message_id=live["message_id"])
        await ada.wait("topic.member", change="joined", person=person)
        await ada.call("topic.handle", topic_id=topic, names=["ping"])
        asked = await ben.send(
            "topic.request", topic_id=topic, endpoint_id=ada.endpoint_id, name="ping", payload_b64=""
        )
        request = await ada.wait("topic.request", person=person)
        await ada.call("topic.respond", request_id=request["request_id"], payload_b64=b64(b"pong"))
        assert (await ben.answer(asked))["payload_b64"] == b64(b"pong")
        file = await kept_files.add(ada, topic, kept_files.PICTURE)
        assert await kept_files.fetch(ben, topic, file) == kept_files.PICTURE
        await refused(ben, "mode_mismatch", "identity.rotate")


async def test_a_used_an_expired_and_a_withdrawn_invitation_each_have_their_error():
    async with node() as ada, node() as ben, node() as eve:
        topic = await create(ada)
        used = await ada.call("topic.invite", topic_id=topic)
        assert used["expires_at_ms"] == pytest.approx(ada.events[-1]["ts_ms"] + 7 * 86_400_000, abs=60_000)
        await enter(ben, used["invitation"])
        withdrawn = await ada.call("topic.invite", topic_id=topic, uses=5)
        await ada.call("group.withdraw", topic_id=topic, invitation_id=withdrawn["invitation_id"])
        expired = await ada.call("topic.invite", topic_id=topic, expires_in_ms=1)
        await refused(eve, "invitation_expired", "topic.join", invitation=expired["invitation"])
        assert (await eve.call("topic.list"))["topics"] == []
        for kind, made in (
            ("invitation_used", used),
            ("invitation_withdrawn", withdrawn),
            ("invitation_expired", expired),
        ):
            assert (await eve.call("topic.join", invitation=made["invitation"]))["standing"] == "waiting"
            await refused(eve, kind, "group.wait", topic_id=topic)
            await refused(eve, kind, "topic.publish", topic_id=topic, payload_b64="")
        assert await roles(eve, topic) == {}
        listed = (await ben.call("group.invitations", topic_id=topic))["invitations"]
        assert {one["invitation_id"]: (one["state"], one["used_by"]) for one in listed} == {
            used["invitation_id"]: ("used", [ben.endpoint_id]),
            withdrawn["invitation_id"]: ("withdrawn", []),
            expired["invitation_id"]: ("expired", []),
        }
        await bring(ada, topic, eve)
        await refused(ada, "unknown_member", "group.withdraw", topic_id=topic, invitation_id=topic)
        plain = (await ada.call("topic.join", topic="lobby"))["topic_id"]
        await refused(ada, "mode_mismatch", "topic.invite", topic_id=plain, uses=1)
        await refused(ada, "mode_mismatch", "group.members", topic_id=plain)


@pytest.mark.long
async def test_a_newcomer_waits_through_a_kill_until_any_member_comes_to_the_keeper(tmp_path):
    async with node(data_dir=str(tmp_path / "keeper")) as keeper:
        async with node() as ada, node(data_dir=str(tmp_path / "ben")) as ben:
            topic = await create(ada, "a known name")
            await say(ada, topic, b"a known text")
            ticket = (await kept_files.add(ada, topic, b"a file"))["ticket"]
            await bring(ada, topic, keeper, "keeper")
            invitation = await invite(ada, topic)
            await bring(ada, topic, ben)
        async with killed(tmp_path / "cem") as cem:
            await cem.call("topic.join", invitation=invitation)
            assert (await cem.call("group.wait", topic_id=topic, timeout_ms=300))["standing"] == "waiting"
            await refused(cem, "not_admitted", "topic.publish", topic_id=topic, payload_b64="")
            await refused(cem, "not_admitted", "state.set", topic_id=topic, key="a", value_b64="")
            for method in ("blob.get", "blob.kept"):
                await refused(cem, "not_admitted", method, topic_id=topic, ticket=ticket)
        async with node(data_dir=str(tmp_path / "cem")) as cem, node(data_dir=str(tmp_path / "ben")):
            assert (await cem.call("group.wait", topic_id=topic))["standing"] == "active"
            await reads(cem, topic, b"a known text")
    assert not holds(tmp_path / "keeper", b"a known text", b"a known name")


@pytest.mark.long
async def test_the_owner_is_restored_from_a_key_that_the_lost_device_has_forgotten(tmp_path):
    async with node() as ben, node() as new:
        async with killed(tmp_path) as old:
            topic = await create(old)
            await bring(old, topic, ben)
            recovery = (await old.call("group.export", topic_id=topic))["recovery"]
            await old.call("group.export", topic_id=topic, forget=True)
        async with node(data_dir=str(tmp_path)) as old:
            await refused(old, "not_permitted", "group.export", topic_id=topic)
        assert (await enter(new, recovery))["role"] == "owner"
        await new.call("group.remove", topic_id=topic, endpoint_id=old.endpoint_id, device_only=True)
        await new.call("group.set_role", topic_id=topic, endpoint_id=ben.endpoint_id, role="admin")
        await lists(ben, topic, {new: "owner", ben: "admin"})


@pytest.mark.long
async def test_ten_come_at_once_by_one_invitation_and_talk_through_a_removal():
    async with AsyncExitStack() as stack:
        ada, *others = [await stack.enter_async_context(node()) for _ in range(11)]
        topic = await create(ada)
        invitation = await invite(ada, topic, uses=10)
        async with anyio.create_task_group() as tasks:
            for host in others:
                tasks.start_soon(partial(enter, host, invitation, presence={}))
        eve, *others = others
        said = []
        for turn in range(6):
            if turn == 3:
                await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
            for host in others:
                said.append(f"{turn} {host.endpoint_id}".encode())
                await say(host, topic, said[-1])
        for host in (ada, *others):
            await reads(host, topic, *said)
            await lists(host, topic, {ada: "owner", **dict.fromkeys(others, "member")})

            async def sees_the_others(host=host):
                return len((await host.call("topic.members", topic_id=topic))["members"]) == len(others)

            await until(sees_the_others, "all members")
            assert [one["faults"] for one in (await host.call("peer.list"))["peers"] if one["faults"]] == []
            assert [event for event in host.events if event["type"] in ("topic.gap", "topic.invalid")] == []


async def test_a_group_of_format_version_1_opens_whole(tmp_path):
    shutil.copytree(ROOT / "tests/compat/stored/group-1", tmp_path, dirs_exist_ok=True)
    async with node(data_dir=str(tmp_path), secret_key_hex=bytes(range(32)).hex()) as ada, node() as ben:
        topic = (await ada.call("topic.list"))["topics"][0]["topic_id"]
        await bring(ada, topic, ben)
        assert await roles(ben, topic) == {ada.endpoint_id: "owner", ben.endpoint_id: "member"}
        assert await texts(ben, topic) == [b"after", b"before"]
        await shows(ben, topic, milk=b"1")
