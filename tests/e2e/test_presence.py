"""Who is in a topic, as the hosts of real sidecars see it."""

import signal

import anyio
import pytest

from e2e.hosts import close_stdin, meet, new_topic, nodes, refused, until
from kits.room_secrets import KEY_HEX
from peers.sidecar import node

pytestmark = pytest.mark.anyio


def named(name):
    return {"mode": "signed", "presence": {"state": {"name": name}}}


async def lists(host, topic, names, timeout_s=60):
    async def is_right():
        members = (await host.call("topic.members", topic_id=topic))["members"]
        return sorted(member["state"]["name"] for member in members) == sorted(names)

    await until(is_right, f"members {names}", timeout_s)


def changes(host, member):
    events = (event for event in host.events if event["type"] == "topic.member")
    return [event["change"] for event in events if event["endpoint_id"] == member.endpoint_id]


async def test_a_member_is_connected_until_this_node_pauses():
    topic = new_topic()
    async with nodes(2) as (ada, ben):
        await ada.join(topic, **named("Ada"))
        await ben.join(topic, ada.address, **named("Ben"))
        await ada.wait("topic.member", change="joined", connected=True, path="direct")
        (member,) = (await ada.call("topic.members", topic_id=topic))["members"]
        assert (member["connected"], member["path"]) == (True, "direct")
        await ada.call("topic.leave", topic_id=topic, forget=False)
        await ada.wait("topic.member_path", endpoint_id=ben.endpoint_id, connected=False, path=None)


@pytest.mark.long
async def test_all_see_all_come_change_leave_and_crash():
    topic = new_topic()
    async with nodes(8) as hosts:
        names = {f"さくら {number}": host for number, host in enumerate(hosts)}
        for name, host in names.items():
            await host.join(topic, hosts[0].address, **named(name))
        for name, host in names.items():
            await lists(host, topic, names.keys() - {name})
        *others, renamed, leaving, killed = hosts
        await renamed.call("topic.join", topic_id=topic, presence={"state": {"name": "Ada", "away": True}})
        await close_stdin(leaving)
        for host in others:
            event = await host.wait("topic.member", endpoint_id=renamed.endpoint_id, change="changed")
            assert event["state"] == {"name": "Ada", "away": True}
            await host.wait("topic.member", endpoint_id=leaving.endpoint_id, change="left")
        killed.process.kill()
        for host in others:
            await host.wait("topic.member", 60, endpoint_id=killed.endpoint_id, change="timed_out")
            assert host.messages(topic) == []


@pytest.mark.long
async def test_a_private_topics_members_meet_through_a_keeper_and_after_a_restart(tmp_path):
    async with node() as ada, node() as keeper:
        joined = await ada.call("topic.join", key_hex=KEY_HEX, **named("Ada"))
        topic = joined["topic_id"]
        invitation = await ada.call("topic.invite", topic_id=topic, role="keeper")
        await refused(keeper, "mode_mismatch", "topic.join", **invitation, presence={})
        await keeper.call("topic.join", **invitation)
        async with node(data_dir=str(tmp_path)) as ben:
            await ben.call(
                "topic.join", key_hex=KEY_HEX, bootstrap=[keeper.address], remember=True, **named("Ben")
            )
            await lists(ada, topic, ["Ben"])
        await lists(ada, topic, [])
        async with node(data_dir=str(tmp_path)) as ben:
            await lists(ada, topic, ["Ben"])
            await ben.call("topic.leave", topic_id=topic, forget=False)
            await lists(ada, topic, [])
            await ben.join(topic)
            await lists(ada, topic, ["Ben"])
            await lists(ben, topic, ["Ada"])
        assert not [event for event in keeper.events if event["type"] == "topic.member"]


@pytest.mark.virtual
async def test_presence_is_for_those_who_ask():
    topic = new_topic()
    async with nodes(2) as (ada, ben):
        await refused(ada, "mode_mismatch", "topic.join", topic_id=topic, mode="raw", presence={})
        await refused(ada, "unknown_topic", "topic.members", topic_id=topic)
        await meet(topic, ada, ben, mode="signed")
        await refused(ben, "mode_mismatch", "topic.members", topic_id=topic)
        await refused(ada, "invalid_params", "topic.join", topic_id=topic, **named("x" * 246))
        await ada.join(topic, **named("x" * 245))
        await ada.publish(topic, b"hello")
        await ben.wait_messages(topic, 1)
        assert not [event for host in (ada, ben) for event in host.events if event["type"] == "topic.member"]
        await ben.join(topic, **named("Ben"))
        await lists(ben, topic, ["x" * 245])


@pytest.mark.long
async def test_a_sidecar_that_was_stopped_brings_back_nobody_who_left_meanwhile():
    topic = new_topic()
    async with nodes(4) as (ada, ben, sleeper, leaver):
        names = {"Ada": ada, "Ben": ben, "Sleeper": sleeper, "Leaver": leaver}
        for name, host in names.items():
            await host.join(topic, ada.address, **named(name))
        for name, host in names.items():
            await lists(host, topic, names.keys() - {name})
        sleeper.process.send_signal(signal.SIGSTOP)
        await leaver.join(topic, **named("Last words"))  # These wait in the sleeper's socket.
        await lists(ada, topic, ["Ben", "Sleeper", "Last words"])
        await ada.wait("topic.neighbor_down", 60, endpoint_id=sleeper.endpoint_id)
        await close_stdin(leaver)
        await anyio.sleep(32)
        sleeper.process.send_signal(signal.SIGCONT)
        await lists(ada, topic, ["Ben", "Sleeper"])
        await lists(sleeper, topic, ["Ada", "Ben"])
        assert changes(ada, leaver) == changes(ben, leaver) == ["joined", "changed", "left"]
