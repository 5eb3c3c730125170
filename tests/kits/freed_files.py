"""Fills a small store, to see what a room with `free_files` gives up."""

import os

from e2e.groups import put, reads
from e2e.hosts import until
from e2e.kept_files import add, naming
from peers.sidecar import RpcError

STORE_BYTES = 16_000
SMALL = {"limits": {"blob_store_bytes": STORE_BYTES}}
ROOM = {"topic": "album", "mode": "signed", "history": {}, "state": {}, "free_files": True}


def picture():
    return os.urandom(1_000)


async def held(host, topic=None):
    return {one["hash"] for one in (await host.call("blob.list", topic_id=topic))["blobs"]}


async def goes(host, file, topic=None):
    async def is_gone():
        return file["hash"] not in await held(host, topic)

    await until(is_gone, "freeing")


async def say(host, topic, file):
    return file | await host.publish(topic, naming(file), if_isolated="queue")


async def retract(host, topic, *messages):
    for one in messages:
        await host.call("topic.retract", topic_id=topic, message_id=one["message_id"])


async def given_up(host, topic):
    """Return a file whose entry was deleted."""
    file = await add(host, topic, picture())
    await put(host, topic, old=naming(file))
    await put(host, topic, old=None)
    return file


async def keeps_only(host, *files):
    """Ask for more than is free until that is refused, so that all goes that may go."""

    async def is_so():
        return await held(host) == {one["hash"] for one in files}

    while True:
        usage = await host.call("blob.usage")
        size = STORE_BYTES - usage["stored_bytes"] - usage["trash_bytes"] + 1
        try:
            await host.call("blob.remove", hash=(await add(host, None, bytes(size)))["hash"])
        except RpcError as error:
            assert error.kind == "limit_reached"  # noqa: PT017 - it ends the loop
            break
    await until(is_so, "freeing")  # A file at a path takes no room, and goes a moment after its message.


async def has_trash(host, pictures):
    async def is_so():
        return (await host.call("blob.usage"))["trash_bytes"] // 1_000 == pictures

    await until(is_so, f"{pictures} pictures in the trash")


async def moderated(ada, topic, ben):
    """Return a file of Ben's that is in his trash."""
    file = await say(ben, topic, added := await add(ben, topic, picture()))
    await reads(ada, topic, naming(added))
    await retract(ada, topic, file)
    await has_trash(ben, 1)
    return file
