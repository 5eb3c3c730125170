"""Sends and reads a group's private messages."""

from base64 import b64decode

from e2e.hosts import until
from sim.devices import b64

TO_ALL = ("topic.message", "topic.restored", "topic.invalid", "topic.gap", "topic.retracted")


async def person(host, topic):
    return (await host.call("group.members", topic_id=topic))["person"]


async def whisper(host, topic, to, text, **options):
    return await host.call("group.send_private", topic_id=topic, person=to, payload_b64=b64(text), **options)


async def has_private(host, topic, *wanted, with_person=True):
    async def is_so():
        texts, before = [], None
        while True:
            page = await host.call("topic.history", topic_id=topic, with_person=with_person, before=before)
            texts += [b64decode(one["payload_b64"]) for one in page["messages"]]
            if (before := page["before"]) is None:
                return sorted(texts) == sorted(wanted)

    await until(is_so, f"{len(wanted)} private messages")


async def stores(host, topic, count):
    async def is_so():
        return (await host.call("topic.sync", topic_id=topic, timeout_ms=0))["messages"] == count

    await until(is_so, f"{count} stored messages")


def told(host):
    """Return the types of the events about messages that a host got without asking."""
    return [one["type"] for one in host.events if one["type"] in TO_ALL]
