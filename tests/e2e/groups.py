"""Makes groups, lets people in, and reads what they hold."""

import base64

from e2e.hosts import until
from sim.devices import b64


async def create(host, name="family"):
    topic = (await host.call("group.create", name=name))["topic_id"]
    await host.call("topic.join", topic_id=topic, presence={})
    return topic


async def invite(host, topic, **options):
    return (await host.call("topic.invite", topic_id=topic, **options))["invitation"]


async def enter(host, invitation, *bootstrap, **options):
    """Join, and return `group.members` once a member has let the host in and they are neighbours."""
    joined = await host.call("topic.join", invitation=invitation, bootstrap=list(bootstrap), **options)
    members = await host.call("group.wait", topic_id=joined["topic_id"], timeout_ms=9_000)
    assert members["standing"] == "active"
    await synced(host, joined["topic_id"])
    return members


async def bring(inviter, topic, host, role="member", **options):
    more = {"presence": {}} if role != "keeper" else {}
    return await enter(host, await invite(inviter, topic, role=role), **more, **options)


async def synced(host, topic):
    result = await host.answer(await host.send("topic.sync", topic_id=topic, timeout_ms=60_000), 90)
    assert result["complete"], result


async def say(host, topic, text):
    return await host.publish(topic, text, if_isolated="queue")


async def texts(host, topic):
    page = await host.call("topic.history", topic_id=topic)
    return sorted(base64.b64decode(one["payload_b64"]) for one in page["messages"])


async def reads(host, topic, *wanted):
    async def is_so():
        return await texts(host, topic) == sorted(wanted)

    await until(is_so, f"the history {wanted}")


async def put(host, topic, **values):
    entries = [{"key": key, "value_b64": value and b64(value)} for key, value in values.items()]
    return await host.call("state.set", topic_id=topic, entries=entries)


async def entries(host, topic):
    page = await host.call("state.list", topic_id=topic)
    return {one["key"]: base64.b64decode(one["value_b64"]) for one in page["entries"]}


async def shows(host, topic, **wanted):
    async def is_so():
        return await entries(host, topic) == wanted

    await until(is_so, f"the state {wanted}")


async def roles(host, topic):
    """Return the role of each device's person."""
    people = (await host.call("group.members", topic_id=topic))["people"]
    return {device: one["role"] for one in people for device in one["devices"]}


async def lists(host, topic, wanted):
    async def is_so():
        return await roles(host, topic) == {one.endpoint_id: role for one, role in wanted.items()}

    await until(is_so, f"the members {[*wanted.values()]}")


async def pause(host, topic):
    await host.call("topic.leave", topic_id=topic, forget=False)


async def remove_unheard(ada, topic, eve):
    await pause(ada, topic)
    await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)


async def meet(host, topic, other):
    await host.call("topic.join", topic_id=topic, bootstrap=[other.address])
